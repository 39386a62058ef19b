//go:build unix

package connlimit

import (
	"math"
	"syscall"
)

// descriptorLimit returns the soft limit. The Go runtime has raised it to the hard limit at the start of the process.
func descriptorLimit() int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return math.MaxInt32
	}
	return int(min(limit.Cur, math.MaxInt32))
}
