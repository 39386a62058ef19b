//go:build !unix

package connlimit

import "math"

// descriptorLimit sets no bound, because sockets and files share no small limit on these systems.
func descriptorLimit() int { return math.MaxInt32 }
