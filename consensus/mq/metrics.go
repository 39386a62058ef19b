package mq

import "time"

// Metrics describes the Store of one replica, as far as that replica has applied the log.
type Metrics struct {
	Bytes     int64   `help:"Bytes that count against the limit of the store."`
	MaxBytes  int64   `help:"The limit on the bytes of the store that is in force."`
	Fill      float64 `help:"The share of the limit that is used. At 1 a publish fails."`
	Producers int     `help:"Producers whose messages the store deduplicates."`

	Queues map[string]Info    `metric:"label=queue"` // without Info.Declaration
	Logs   map[string]Backlog `metric:"label=log"`
	Groups map[string]Backlog `metric:"label=group"`
}

// Backlog describes the records that a log holds, or that a group has not handled yet.
type Backlog struct {
	Depth     int           `help:"Records that the log holds, or that the group has not handled yet."`
	OldestAge time.Duration `help:"Age of the oldest record that counts for the depth."`
}

// Metrics returns a snapshot. Unlike [Client.Inspect] it asks no other node, so it also answers without a leader. It takes time
// for each queue and partition, but not for their messages.
func (s *Store) Metrics() Metrics {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := Metrics{
		Bytes: s.state.used(), MaxBytes: s.state.limits.MaxBytes, Producers: s.state.producers.len,
		Queues: map[string]Info{}, Logs: map[string]Backlog{}, Groups: map[string]Backlog{},
	}
	m.Fill = float64(m.Bytes) / float64(m.MaxBytes)
	for name, r := range s.state.resources {
		info, oldest := r.inspect()
		info.OldestAge = age(oldest, s.state.now)
		switch r.(type) {
		case *queue:
			info.Declaration = nil // it would share its patterns with the state
			m.Queues[name] = info
		case *eventLog:
			m.Logs[name] = Backlog{info.Depth, info.OldestAge}
		case *group:
			m.Groups[name] = Backlog{info.Depth, info.OldestAge}
		}
	}
	return m
}

// age returns the age of a message, or 0 if its time is 0. The log's clock may be ahead of this clock. A message from before
// its leap still has a true time.
func age(published, logNow uint64) time.Duration {
	if published == 0 {
		return 0
	}
	own, logged := time.Since(time.Unix(0, int64(published))), time.Duration(logNow-published)
	if own >= 0 && logged-own > longestGap {
		return own
	}
	return max(0, own, logged)
}
