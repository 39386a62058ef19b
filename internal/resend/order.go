package resend

import "sync/atomic"

// Order counts the moments at which a transport may let short payloads overtake a long one. The response to a probe proves
// no loss then. A transport embeds an *Order to permit an rpc.Endpoint to look for losses early. It is safe for concurrent use.
type Order struct{ breaks atomic.Uint64 }

func (o *Order) order() *Order { return o }

// OrderOf returns the Order that a transport embeds, or nil.
func OrderOf(transport any) *Order {
	if t, ok := transport.(interface{ order() *Order }); ok {
		return t.order()
	}
	return nil
}

// Break notes that a long payload is on its way in fragments.
func (o *Order) Break() { o.breaks.Add(1) }

// Breaks returns the number of calls of Break. Payloads have kept their order while the number has stayed the same.
func (o *Order) Breaks() uint64 { return o.breaks.Load() }
