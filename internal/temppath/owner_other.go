//go:build !unix

package temppath

import "io/fs"

// owned is always true, because each user of Windows has a separate directory for temporary files.
func owned(fs.FileInfo) bool { return true }
