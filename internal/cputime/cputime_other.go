//go:build !unix && !windows

package cputime

import "time"

// used is 0 on systems without a call that reports it.
func used() time.Duration { return 0 }
