package resend

import "sync/atomic"

// Order tells an rpc.Endpoint whether the response to an inquiry can prove a loss before the fixed timeout.
// A transport embeds an *Order to permit such early checks. The zero value is ready to use. It is safe for concurrent use.
type Order struct{ breaks atomic.Uint64 }

func (o *Order) order() *Order { return o }

// OrderOf returns the Order that a transport embeds, or nil.
func OrderOf(transport any) *Order {
	if t, ok := transport.(interface{ order() *Order }); ok {
		return t.order()
	}
	return nil
}

// Permits reports whether a new call may be checked early. It is false for a nil Order.
func (o *Order) Permits() bool { return o != nil }

// Break notes that a long payload is on its way in fragments, which short payloads overtake.
func (o *Order) Break() { o.breaks.Add(1) }

// Breaks returns the number of calls of Break. No fragments have traveled while the number has stayed the same.
func (o *Order) Breaks() uint64 { return o.breaks.Load() }
