package callopt

import "context"

// SmallResponseBytes is the size from which the keys and values of a response are subject to a [Loan].
const SmallResponseBytes = 32 << 10

// Loan lets a kv.Client read large responses from the memory of a store in its own process, without a copy. The query still
// passes the replica, which checks the caller's rights and makes the read linearizable.
//
// A watch with a Loan gets its events in batches. A batch ends with the event that fills SmallResponseBytes.
type Loan struct {
	Store any // the *kv.Store of the client's replica
	// Admit is called before each large response is read. It may block. Its error ends the call.
	Admit func() error
}

type loanKey struct{}

// Lend applies a Loan to Range and Watch of package kv.
func Lend(ctx context.Context, loan *Loan) context.Context {
	return context.WithValue(ctx, loanKey{}, loan)
}

// LoanOf returns the Loan of [Lend], or nil.
func LoanOf(ctx context.Context) *Loan {
	loan, _ := ctx.Value(loanKey{}).(*Loan)
	return loan
}
