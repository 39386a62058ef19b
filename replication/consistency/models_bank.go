package consistency

import (
	"fmt"
	"slices"
)

// BankIn is a client's request to a bank: it reads all balances or, with Amount above 0, makes a transfer.
type BankIn struct {
	From   int   `json:"from,omitempty"` // account, counted from 0
	To     int   `json:"to,omitempty"`
	Amount int64 `json:"amount,omitempty"`
}

// BankOut is the response of a bank.
type BankOut struct {
	OK       bool    `json:"ok,omitempty"`       // whether the transfer was covered and done
	Balances []int64 `json:"balances,omitempty"` // the balances of all accounts, if they were asked for
}

// Bank is a bank whose accounts start with the given balances; a transfer that is not covered is rejected.
func Bank(balances ...int64) Model[[]int64, BankIn, BankOut] {
	balances = slices.Clone(balances)
	return builtIn(Model[[]int64, BankIn, BankOut]{
		Name:     "bank",
		Init:     func() []int64 { return balances },
		Equal:    slices.Equal[[]int64],
		Hash:     hashList[int64](),
		ReadOnly: func(in BankIn, out *BankOut) bool { return in.Amount <= 0 || out != nil && !out.OK },
		Describe: func(in BankIn, out *BankOut) string {
			switch {
			case in.Amount <= 0 && out == nil:
				return "balances"
			case in.Amount <= 0:
				return fmt.Sprintf("balances = %v", out.Balances)
			case out != nil && !out.OK:
				return fmt.Sprintf("transfer %d from %d to %d refused", in.Amount, in.From, in.To)
			}
			return fmt.Sprintf("transfer %d from %d to %d", in.Amount, in.From, in.To)
		},
		Step: func(state []int64, in BankIn, out *BankOut) ([]int64, bool) {
			if in.Amount <= 0 {
				return state, out == nil || slices.Equal(out.Balances, state)
			}
			covered := in.From >= 0 && in.From < len(state) && in.To >= 0 && in.To < len(state) &&
				state[in.From] >= in.Amount
			if !covered {
				return state, out == nil || !out.OK
			}
			next := slices.Clone(state)
			next[in.From] -= in.Amount
			next[in.To] += in.Amount
			return next, out == nil || out.OK
		},
	})
}
