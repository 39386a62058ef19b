package kv

import "time"

// Metrics describes the Store of one replica, as far as that replica has applied the log. The counters begin with [New], and count
// replayed entries too.
type Metrics struct {
	Status
	MaxBytes      int64   `help:"The limit on the bytes of the store that is in force."`
	Fill          float64 `help:"The share of the limit that is used. At 1 a write that needs space fails."`
	HistoryBytes  int64   `help:"Bytes of the changes that watches and old revisions can still read."`
	Commands      uint64  `help:"Commands that this replica has applied."`
	Refused       uint64  `help:"Commands that ended with an error and changed nothing."`
	Full          uint64  `help:"Commands that were rejected because the store was full."`
	ExpiredLeases uint64  `help:"Leases that ended because nobody renewed them."`

	LeaseGrace time.Duration `help:"The grace of the leases after an outage that is in force."`
}

// Metrics returns a snapshot. Unlike [Client.Status] it asks no other node, so it also answers without a leader.
func (s *Store) Metrics() Metrics {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.counters
	m.Status = Status{Revision: s.revision, Oldest: s.oldest(), Keys: s.root.len(), Bytes: s.root.size(), Leases: len(s.leases.byID)}
	m.MaxBytes, m.HistoryBytes = s.bounds.maxBytes, s.history.bytes
	m.LeaseGrace = s.grace
	m.Fill = float64(m.Bytes) / float64(m.MaxBytes)
	return m
}
