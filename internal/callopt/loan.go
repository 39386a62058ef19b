package callopt

import "context"

// SmallResponseBytes is the size from which the keys and values of a response are subject to a [Loan].
const SmallResponseBytes = 32 << 10

// Loan lets a kv.Client read large responses from the memory of a store in its own process, without a copy. The query still
// passes the replica, which checks the caller's rights and makes the read linearizable.
//
// A kv.Watchable obeys a Loan on behalf of a remote client. That client gets its usual response, which is encoded after Admit.
type Loan struct {
	Store any // the *kv.Store of the client's replica; only a kv.Client needs it
	// Admit is called before each large response is read. It may block. Its error ends the call.
	Admit func() error
}

type loanKey struct{}

// Lend applies a Loan to Range and Watch of package kv.
func Lend(ctx context.Context, loan *Loan) context.Context {
	return context.WithValue(ctx, loanKey{}, loan)
}

// TakeLoan returns the Loan of [Lend] or nil, and a context without it. A user's guard gets that context, and may read another store.
func TakeLoan(ctx context.Context) (context.Context, *Loan) {
	loan, _ := ctx.Value(loanKey{}).(*Loan)
	if loan != nil {
		ctx = Lend(ctx, nil)
	}
	return ctx, loan
}

// Responder is the call of an rpc handler.
type Responder interface {
	// AfterSent marks the response as large. Such responses share their equal parts in memory. The connection calls f when it has
	// written the response, or has ended.
	// A response that takes another way never causes the call. Only the handler's goroutine may call AfterSent.
	AfterSent(f func())
}

// ResponderKey is the context key of a Responder.
type ResponderKey struct{}
