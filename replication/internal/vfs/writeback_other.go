//go:build !linux || arm

package vfs

// WriteBack leaves all the work to Sync, because package syscall has no sync_file_range here.
func (osFile) WriteBack(_, _ int64) error { return nil }
