package resend

import (
	"sync/atomic"

	"github.com/coterie-go/coterie"
)

// Order tells an rpc.Endpoint whether the response to an inquiry can prove a loss before the fixed timeout.
// A transport permits such early checks by a method Order. The zero value is ready to use. It is safe for concurrent use.
type Order struct{ breaks atomic.Uint64 }

// OrderOf returns the Order of a transport, or nil.
func OrderOf(transport coterie.Transport) *Order {
	if t, ok := coterie.As[interface{ Order() *Order }](transport); ok {
		return t.Order()
	}
	return nil
}

// Permits reports whether a new call may be checked early. It is false for a nil Order.
func (o *Order) Permits() bool { return o != nil }

// Break notes that a long payload is on its way in fragments, which short payloads overtake.
func (o *Order) Break() { o.breaks.Add(1) }

// Breaks returns the number of calls of Break. No fragments have traveled while the number has stayed the same.
func (o *Order) Breaks() uint64 { return o.breaks.Load() }
