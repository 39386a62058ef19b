package sqltxn

import (
	"encoding/hex"
	"slices"
	"sync"

	"github.com/coterie-go/coterie/txn"
)

const maxReceipts = 1 << 18 // for each database

// receipt stands for a row that a committed transaction has inserted. The row must exist until its epoch expires.
type receipt struct {
	id    [16]byte
	table uint64
	epoch int64
}

func newReceipt(id txn.ID, table uint64, epoch int64) receipt {
	r := receipt{table: table, epoch: epoch}
	_, _ = hex.Decode(r.id[:], []byte(id)) // randomID has made it
	return r
}

func (r receipt) rowID() string { return hex.EncodeToString(r.id[:]) }

// mustHave reports whether the table must have the row of a receipt, or a prepared branch with it.
func (h header) mustHave(r receipt) bool { return r.table == h.identity && r.epoch > h.expired() }

// receipts has the newest receipts of one database. It is safe for concurrent use, and its zero value is ready to use.
//
// It keeps expired receipts too. Suppose that a replica lags by a minute, and is promoted. Its epoch is a minute old as well,
// so it must have the rows that the previous primary has already deleted.
type receipts struct {
	mu  sync.Mutex
	all []receipt // the oldest first
}

func (s *receipts) add(r receipt) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.all) == maxReceipts {
		s.all = s.all[1:]
	}
	s.all = append(s.all, r)
}

func (s *receipts) isEmpty() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.all) == 0
}

// find returns a copy of the wanted receipts.
func (s *receipts) find(wanted func(receipt) bool) (found []receipt) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.all {
		if wanted(r) {
			found = append(found, r)
		}
	}
	return found
}

// drop returns the number of receipts that it has removed.
func (s *receipts) drop(unwanted func(receipt) bool) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := len(s.all)
	s.all = slices.DeleteFunc(s.all, unwanted)
	return before - len(s.all)
}

// keepReceipts lets the audit check the rows of committed branches.
func keepReceipts(branches []*session) {
	for _, s := range branches {
		if s.db.audited && s.hasRow {
			s.db.receipts.add(newReceipt(s.xid.id, s.xid.table, s.rowEpoch))
		}
	}
}
