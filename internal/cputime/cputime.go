// Package cputime reads the processor time of this process. Unlike wall time, it does not grow while other processes have
// the processor. So a test can bound work that has no counter, also on a busy machine.
package cputime

import "time"

// Used returns the user and system time of all threads so far. It is 0 on systems other than Unix and Windows.
func Used() time.Duration { return used() }

// Since returns the processor time since an earlier result of [Used].
func Since(before time.Duration) time.Duration { return used() - before }
