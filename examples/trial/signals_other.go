//go:build !unix

package trial

import "os"

var freeze, thaw os.Signal // this system has no such signals
