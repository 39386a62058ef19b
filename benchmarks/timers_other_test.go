//go:build !linux

package benchmarks

import "testing"

// wakeForTimers is needed only on Linux.
func wakeForTimers(*testing.B) {}
