package ot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/errkind"
)

// The limits of a Server are constants, because all replicas must agree on them.
const (
	MaxTextBytes    = 1 << 20 // the text, in UTF-8
	MaxHistoryBytes = 2 << 20 // the memory of the history: some 18,000 keystrokes

	maxWorkBytes = 256 << 20 // the sum of an edit's costs over its transformations; it bounds the time of Submit
	maxEditBytes = MaxHistoryBytes * 3 / 4
	maxPageBytes = 1 << 20
)

var (
	// ErrInvalid is returned for malformed input, an edit past the end of the text, or a future revision. Nothing has changed.
	ErrInvalid = errors.New("ot: invalid input")
	// ErrBehind is returned for a revision that the history has dropped, or at which client and server have different texts.
	// Load the whole text, and call [Client.Reload].
	ErrBehind = errors.New("ot: behind the history")
	// ErrGap is returned by [Client.Receive] when an earlier edit is missing. Fetch the edits since [Client.Rev].
	ErrGap = errors.New("ot: edits are missing")
	// ErrConflict is returned by [Client.Reload] when a place of the unsent edit is changed or ambiguous. Show Draft.Text to the user.
	ErrConflict = errors.New("ot: others have changed the same place; check the merged text")

	errFields = fmt.Errorf(`%w: an edit needs "rev", "op", and an "id" of 1 to 64 printable ASCII characters`, ErrInvalid)
)

// Edit is the message between client and server, in both directions.
type Edit struct {
	ID  string `json:"id"`  // random for each edit, and equal in its retries; 1 to 64 printable ASCII characters
	Rev uint64 `json:"rev"` // the revision of the text that Op changes
	Op  Op     `json:"op"`

	// BaseSum identifies the text that Op changes: 1 plus the CRC-32 (IEEE) of its UTF-8. With 0, nobody checks the text.
	BaseSum uint64 `json:"baseSum,omitzero"`
}

func validID(id string) bool {
	return id != "" && len(id) <= 64 && !strings.ContainsFunc(id, func(r rune) bool { return r < ' ' || r > '~' })
}

// size estimates the bytes of e in memory, equally on all platforms.
func (e *Edit) size() int {
	n := 64 + len(e.ID)
	for _, p := range e.Op.parts {
		n += 32 + len(p.text)
	}
	return n
}

// inserted returns the number of insertions in o, and their bytes.
func (o Op) inserted() (n, size int) {
	for _, p := range o.parts {
		if p.kind == insert {
			n, size = n+1, size+len(p.text)
		}
	}
	return n, size
}

// Doc is the whole text at one revision. Each edit raises the revision by 1.
type Doc struct {
	Rev  uint64 `json:"rev"`
	Text string `json:"text"`
}

// Server orders the edits of one text. The zero value has an empty text at revision 0. It is safe for concurrent use.
type Server struct {
	mu           sync.Mutex
	rev          uint64
	text, spare  []byte // an edit builds the next text in spare
	history      []Edit // the newest edits as they were applied; the last edit leads to rev
	historyBytes int
	upgraded     bool          // Apply checks and records sums
	changed      chan struct{} // closed at the next change; nil until a call waits
}

// Submit transforms e, on the [Left] side, over all edits since e.Rev, and applies it. It returns the resulting revision.
// A retry returns the same revision. If the Server is replicated, you must use [Propose] instead. An error changes nothing:
//   - [ErrInvalid], also if another edit since e.Rev has the same ID.
//   - [ErrBehind], with [coterie.ErrUnknownOutcome], because an earlier copy of e may have been applied.
//   - [coterie.ErrTooLarge]: the text or the edit is over its limit. [Client.Reload] gives the edit up.
//   - [coterie.ErrOverloaded]: a large edit is far behind. Let the client receive the newer edits, and retry.
func (s *Server) Submit(e Edit) (rev uint64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.submit(e, sum(s.text))
}

// submit takes the sum of the current text, or 0 to record no sum.
func (s *Server) submit(e Edit, current uint64) (rev uint64, err error) {
	if !validID(e.ID) {
		return 0, errFields
	}
	newer, err := s.since(e.Rev)
	if len(newer) > 0 {
		err = e.checkBase(newer[0].BaseSum)
	} else if err == nil {
		err = e.checkBase(current)
	}
	if errors.Is(err, ErrBehind) {
		return 0, fmt.Errorf("%w; %w for earlier copies of edit %s", errkind.HideRejection(err), coterie.ErrUnknownOutcome, e.ID)
	} else if err != nil {
		return 0, err
	}
	work, before := 0, 0
	for _, h := range newer { // an applied copy of e must be here: its sender had not seen it at e.Rev
		n, free := e.Op.inserted()
		if n < before { // a transformation reads inserted texts only to join them
			free = 0
		}
		work, before = work+e.size()-free, n
		switch {
		case h.ID == e.ID && h.Op.at == e.Op.at && slices.Equal(h.Op.parts, e.Op.parts):
			return h.Rev + 1, nil
		case h.ID == e.ID:
			return 0, fmt.Errorf("%w: another edit has the id %s; draw a random id for each edit", ErrInvalid, e.ID) // Apply returns this text
		case work > maxWorkBytes:
			return 0, fmt.Errorf("ot: %w: an edit of %d bytes is %d revisions behind; receive them first", coterie.ErrOverloaded, e.size(), len(newer))
		}
		e.Op = e.Op.Transform(h.Op, Left)
	}
	text, err := e.Op.Append(s.spare[:0], s.text)
	if err = cmp.Or(err, e.fits(len(s.text), len(text))); err != nil {
		return 0, err
	}
	e.BaseSum = current
	e.Rev, s.spare = s.rev, s.text
	s.advance(e.Rev+1, text, e)
	return s.rev, nil
}

// fits checks the limits for the bytes of the text before and after e. A client's text may be over the limit, and may shrink.
func (e *Edit) fits(before, after int) error {
	if after > max(MaxTextBytes, before) || e.size() > maxEditBytes {
		return fmt.Errorf("ot: %w: the text has %d of %d bytes, the edit %d of %d", coterie.ErrTooLarge, after, MaxTextBytes, e.size(), maxEditBytes)
	}
	return nil
}

// advance sets the text, records the edits that led to it, and wakes the waiting calls.
func (s *Server) advance(rev uint64, text []byte, edits ...Edit) {
	for _, e := range edits {
		e.ID, e.Op.parts = strings.Clone(e.ID), slices.Clone(e.Op.parts) // a substring would pin its whole string
		for i, p := range e.Op.parts {
			e.Op.parts[i].text = strings.Clone(p.text)
		}
		s.history, s.historyBytes = append(s.history, e), s.historyBytes+e.size()
	}
	for s.historyBytes > MaxHistoryBytes {
		s.historyBytes -= s.history[0].size()
		s.history[0], s.history = Edit{}, s.history[1:]
	}
	if s.changed != nil {
		close(s.changed)
	}
	s.rev, s.text, s.changed = rev, text, nil
}

func (s *Server) since(rev uint64) ([]Edit, error) {
	oldest := s.rev - uint64(len(s.history))
	switch {
	case rev > s.rev:
		return nil, fmt.Errorf("%w: revision %d is after the newest revision, %d", ErrInvalid, rev, s.rev)
	case rev < oldest:
		return nil, fmt.Errorf("%w: revision %d is before the oldest revision, %d; load the whole text", ErrBehind, rev, oldest)
	}
	return s.history[rev-oldest:], nil
}

// Since returns the edits that follow a revision, in order, or [ErrBehind] or [ErrInvalid]. It stops after about 1 MiB.
func (s *Server) Since(rev uint64) ([]Edit, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	edits, err := s.since(rev)
	n := 0
	for size := 0; n < len(edits) && size < maxPageBytes; n++ {
		size += edits[n].size()
	}
	return append([]Edit{}, edits[:n]...), err
}

// Wait is Since, but waits until this Server is past rev or ctx is done. A replica may therefore lag behind the client.
// A replica that is cut off gets no edits: give ctx a deadline, and then call [Fetch].
func (s *Server) Wait(ctx context.Context, rev uint64) ([]Edit, error) {
	for {
		s.mu.Lock()
		if s.changed == nil {
			s.changed = make(chan struct{})
		}
		changed, newest := s.changed, s.rev
		s.mu.Unlock()
		if newest > rev {
			return s.Since(rev)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// Doc returns a copy of the whole text, as far as this Server has applied the edits.
func (s *Server) Doc() Doc {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Doc{s.rev, string(s.text)}
}

// Metrics describes one Server.
type Metrics struct {
	Revision     uint64 `metric:"gauge" help:"The revision of the text."`
	TextBytes    int    `help:"Bytes of the text."`
	HistoryEdits int    `help:"Edits that a client can lag behind."`
	HistoryBytes int    `help:"Bytes of the edits in the history."`
}

// Metrics returns a snapshot.
func (s *Server) Metrics() Metrics {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Metrics{s.rev, len(s.text), len(s.history), s.historyBytes}
}
