package main

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"

	"github.com/coterie-go/coterie"
)

// The errors of the bank. After each of them the state is unchanged.
var (
	ErrInvalid   = errors.New("invalid request")
	ErrNoAccount = errors.New("no such account")
	ErrFunds     = errors.New("not enough money")
	ErrOverflow  = errors.New("the balance would overflow")
	ErrFrozen    = errors.New("the account is frozen")
)

var bankSpec = &Spec[Bank]{Errors: []error{ErrInvalid, ErrNoAccount, ErrFunds, ErrOverflow, ErrFrozen}}

// The commands and queries, each with the version of the program that added it.
var (
	Deposit    = Command(bankSpec, "deposit", 1, (*Bank).deposit)
	Transfer   = Command(bankSpec, "transfer", 1, (*Bank).transfer)
	Balance    = Query(bankSpec, "balance", 1, (*Bank).balance)
	Freeze     = Command(bankSpec, "freeze", 2, (*Bank).freeze)
	ListFrozen = Query(bankSpec, "list-frozen", 2, (*Bank).listFrozen)
)

// Bank is the replicated state.
type Bank struct {
	Balances map[string]int64 `json:",omitzero"` // in cents, by account
	Frozen   map[string]bool  `json:",omitzero"` // the accounts that cannot pay; since version 2
}

// Payment is the argument of Deposit.
type Payment struct {
	To    string
	Cents int64
}

// Move is the argument of Transfer.
type Move struct {
	From, To string
	Cents    int64
}

var accountName = regexp.MustCompile(`^[a-z0-9]{1,32}$`)

// deposit returns the new balance. The first payment opens an account.
func (b *Bank) deposit(_ coterie.Entry, p Payment) (int64, error) {
	switch {
	case !accountName.MatchString(p.To):
		return 0, fmt.Errorf("%w: the account %.40q does not match %v", ErrInvalid, p.To, accountName)
	case p.Cents <= 0:
		return 0, fmt.Errorf("%w: cents is %d, and must be positive", ErrInvalid, p.Cents)
	case p.Cents > math.MaxInt64-b.Balances[p.To]:
		return 0, fmt.Errorf("%s: %w", p.To, ErrOverflow)
	}
	if b.Balances == nil {
		b.Balances = map[string]int64{}
	}
	b.Balances[p.To] += p.Cents
	return b.Balances[p.To], nil
}

// transfer returns the payer's new balance.
func (b *Bank) transfer(entry coterie.Entry, m Move) (int64, error) {
	balance, err := b.balance(m.From)
	switch {
	case err != nil:
		return 0, err
	case b.Frozen[m.From]: // no account is frozen before the switch to version 2, so older entries keep their effect
		return 0, fmt.Errorf("%s: %w", m.From, ErrFrozen)
	case m.Cents > balance:
		return 0, fmt.Errorf("%s has %d cents: %w", m.From, balance, ErrFunds)
	}
	if _, err := b.deposit(entry, Payment{To: m.To, Cents: m.Cents}); err != nil {
		return 0, err
	}
	b.Balances[m.From] -= m.Cents
	return b.Balances[m.From], nil
}

// freeze returns the account's balance.
func (b *Bank) freeze(_ coterie.Entry, account string) (int64, error) {
	balance, err := b.balance(account)
	if err != nil {
		return 0, err
	}
	if b.Frozen == nil {
		b.Frozen = map[string]bool{}
	}
	b.Frozen[account] = true
	return balance, nil
}

func (b *Bank) balance(account string) (int64, error) {
	balance, ok := b.Balances[account]
	if !ok {
		return 0, fmt.Errorf("%.40q: %w", account, ErrNoAccount)
	}
	return balance, nil
}

func (b *Bank) listFrozen(struct{}) ([]string, error) {
	accounts := slices.AppendSeq([]string{}, maps.Keys(b.Frozen)) // nil would be null in JSON
	slices.Sort(accounts)
	return accounts, nil
}
