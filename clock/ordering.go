package clock

import "fmt"

// Ordering is the relation of two events, or two sets of events, in the happened-before order (Lamport, 1978).
// That order is partial, hence the fourth value.
type Ordering int8

// The four results of a comparison. The first three are -1, 0 and +1, like the results of cmp.Compare.
const (
	Before     Ordering = -1 // the first happened before the second
	Equal      Ordering = 0  // both have the same causal history
	After      Ordering = 1  // the second happened before the first
	Concurrent Ordering = 2  // neither happened before the other
)

// String returns "before", "equal", "after" or "concurrent".
func (o Ordering) String() string {
	switch o {
	case Before:
		return "before"
	case Equal:
		return "equal"
	case After:
		return "after"
	case Concurrent:
		return "concurrent"
	}
	return fmt.Sprintf("ordering(%d)", int8(o))
}

// Inverse returns the Ordering of the second to the first.
func (o Ordering) Inverse() Ordering {
	if o == Concurrent {
		return Concurrent
	}
	return -o
}

// ordering returns the Ordering of two sets: less means that the first lacks something of the second, and greater
// means the opposite.
func ordering(less, greater bool) Ordering {
	switch {
	case less && greater:
		return Concurrent
	case less:
		return Before
	case greater:
		return After
	}
	return Equal
}
