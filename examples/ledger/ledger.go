package main

import (
	"cmp"
	"crypto/ed25519"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"strconv"
	"strings"

	"github.com/coterie-go/coterie"
)

const (
	supply      = 1_000_000
	maxAccounts = 1_000_000
	rejected    = "refused: "
)

var accountName = regexp.MustCompile(`^[0-9a-f]{64}$`)

type transfer struct {
	from, to, signature string
	amount, sequence    uint64
}

func parseTransfer(text []byte) (t transfer, err error) {
	words := strings.Fields(string(text))
	if len(words) != 5 || !accountName.MatchString(words[0]) || !accountName.MatchString(words[1]) {
		return t, errors.New("write FROM TO AMOUNT SEQUENCE SIGNATURE; an account is 64 hexadecimal digits in lower case")
	}
	if t.amount, err = strconv.ParseUint(words[2], 10, 64); err != nil || t.amount == 0 {
		return t, errors.New("the amount is no positive whole number")
	}
	if t.sequence, err = strconv.ParseUint(words[3], 10, 64); err != nil {
		return t, errors.New("the sequence number is no positive whole number")
	}
	key, _ := hex.DecodeString(words[0]) // the pattern has checked it
	signature, err := hex.DecodeString(words[4])
	if err != nil || !ed25519.Verify(key, []byte(strings.Join(words[:4], " ")), signature) {
		return t, errors.New("the signature is wrong")
	}
	t.from, t.to, t.signature = hex.EncodeToString(key), strings.Clone(words[1]), hex.EncodeToString(signature)
	return t, nil
}

type account struct {
	Balance, Sequence uint64
	Signature         string
}

// ledger is the state machine. Each replica checks each transfer itself, because a Byzantine node can propose anything.
type ledger struct {
	bank     string
	accounts map[string]account
}

func newLedger(bank string) *ledger {
	return &ledger{bank, map[string]account{bank: {Balance: supply}}}
}

func (l *ledger) Apply(e coterie.Entry) []byte {
	t, err := parseTransfer(e.Command)
	from := l.accounts[t.from]
	switch _, exists := l.accounts[t.to]; {
	case err != nil:
		return fmt.Append(nil, rejected, err)
	case t.sequence != from.Sequence+1:
		return fmt.Append(nil, rejected, "the next sequence number is ", from.Sequence+1)
	case t.amount > from.Balance:
		return fmt.Append(nil, rejected, "the amount is over the balance of ", from.Balance)
	case !exists && len(l.accounts) >= maxAccounts:
		return fmt.Append(nil, rejected, "the ledger has its limit of ", maxAccounts, " accounts")
	}
	l.accounts[t.from] = account{from.Balance - t.amount, t.sequence, t.signature}
	to := l.accounts[t.to]
	to.Balance += t.amount
	l.accounts[t.to] = to
	return []byte("done")
}

func (l *ledger) Query(name []byte) ([]byte, error) {
	if !accountName.Match(name) {
		return []byte(rejected + "an account is 64 hexadecimal digits in lower case"), nil
	}
	a := l.accounts[string(name)]
	return fmt.Appendf(nil, "%d %d %s", a.Balance, a.Sequence, cmp.Or(a.Signature, "-")), nil
}

// Snapshot writes equal bytes on all replicas, because JSON sorts the keys.
func (l *ledger) Snapshot() (func(io.Writer) error, error) {
	frozen := maps.Clone(l.accounts)
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(frozen) }, nil
}

func (l *ledger) Restore(r io.Reader) error {
	clear(l.accounts)
	return json.NewDecoder(r).Decode(&l.accounts)
}

// Settings makes a node with another bank refuse to work.
func (l *ledger) Settings() map[string]string { return map[string]string{"bank.pub": l.bank} }
