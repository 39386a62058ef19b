package ot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/coterie-go/coterie"
)

// Propose is [Server.Submit] through a replica of a Server. A retry is safe after each error, also at another node.
func Propose(ctx context.Context, replica coterie.Replica, e Edit) (rev uint64, err error) {
	a, err := call(ctx, replica.Propose, e)
	return a.Rev, err
}

// Fetch is [Server.Since] as a linearizable read of a replica.
func Fetch(ctx context.Context, replica coterie.Replica, rev uint64) ([]Edit, error) {
	a, err := call(ctx, replica.Read, rev)
	return a.Edits, err
}

// Load is [Server.Doc] as a linearizable read of a replica.
func Load(ctx context.Context, replica coterie.Replica) (Doc, error) {
	a, err := call(ctx, replica.Read, nil)
	return a.Doc, err
}

// response is the content of a result or a snapshot.
type response struct {
	Doc
	Edits []Edit          `json:"edits,omitzero"`
	Err   *rejectionError `json:"error,omitzero"`
}

// rejectionError carries an error through a replica.
type rejectionError struct {
	Text  string `json:"text"`
	Kinds []int  `json:"kinds"` // indexes of errorKinds
}

var errorKinds = []error{ErrInvalid, ErrBehind, coterie.ErrUnknownOutcome, coterie.ErrTooLarge, coterie.ErrOverloaded}

func (e *rejectionError) Error() string { return e.Text }
func (e *rejectionError) Is(err error) bool {
	return slices.Contains(e.Kinds, slices.Index(errorKinds, err))
}

func (a response) with(err error) []byte {
	if err != nil {
		a.Err = &rejectionError{Text: err.Error()}
		for i, kind := range errorKinds {
			if errors.Is(err, kind) {
				a.Err.Kinds = append(a.Err.Kinds, i)
			}
		}
	}
	b, _ := encode(a) // only an invalid Op fails, and the history has none
	return b
}

func call(ctx context.Context, send func(context.Context, []byte) ([]byte, error), request any) (a response, err error) {
	b, err := encode(request)
	if err != nil {
		return a, err
	}
	if b, err = send(ctx, b); err != nil {
		return a, err
	}
	if err = decode(b, "answer", &a); a.Err != nil {
		err = a.Err
	}
	return a, err
}

// CheckCommand keeps malformed commands and newer formats out of the log.
func (*Server) CheckCommand(command []byte) error {
	if string(command) == upgradeCommand {
		return nil
	}
	return decode(command, "command", new(uncheckedEdit))
}

// MachineKind lets a node reject the data of another state machine.
func (*Server) MachineKind() string { return "ot" }

// Apply implements [coterie.StateMachine], for [Propose].
func (s *Server) Apply(entry coterie.Entry) []byte {
	rev, err := s.apply(entry.Command)
	return response{Doc: Doc{Rev: rev}}.with(err)
}

func (s *Server) apply(command []byte) (rev uint64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var e Edit
	var current uint64
	switch {
	case string(command) == upgradeCommand:
		s.upgrade()
		return s.rev, nil
	case s.upgraded:
		current = sum(s.text)
		err = decode(command, "command", &e)
	default:
		err = decode(command, "command", (*uncheckedEdit)(&e))
	}
	if err != nil {
		return 0, ErrInvalid // the texts of encoding/json may differ between replicas
	}
	return s.submit(e, current)
}

// Query implements [coterie.StateMachine], for [Fetch] and [Load].
func (s *Server) Query(query []byte) ([]byte, error) {
	var rev *uint64
	if err := decode(query, "query", &rev); err != nil {
		return nil, err
	}
	if rev == nil {
		return encode(s.Doc())
	}
	edits, err := s.Since(*rev)
	return response{Edits: edits}.with(err), nil
}

// Snapshot implements [coterie.StateMachine]. A snapshot holds the text and the history.
func (s *Server) Snapshot() (func(io.Writer) error, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := response{Doc: Doc{s.rev, string(s.text)}, Edits: append([]Edit{}, s.history...)}
	upgraded := s.upgraded
	return func(w io.Writer) error {
		b := a.with(nil)
		if upgraded {
			b[0] = upgradedFormat
		}
		_, err := w.Write(b)
		return err
	}, nil
}

// Restore implements [coterie.StateMachine]. An error changes nothing.
func (s *Server) Restore(r io.Reader) error {
	var a response
	b, err := io.ReadAll(r)
	if err = cmp.Or(err, decodeUpTo(upgradedFormat, b, "snapshot", &a)); err != nil {
		return err
	}
	valid := utf8.Valid(b) && a.Edits != nil && len(a.Text) <= MaxTextBytes
	for i, e := range a.Edits {
		valid = valid && e.Rev < a.Rev && a.Rev-e.Rev == uint64(len(a.Edits)-i)
	}
	if !valid {
		return fmt.Errorf("%w: the text or the history of the snapshot is damaged", ErrInvalid)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.upgraded = b[0] == upgradedFormat
	s.reset(a.Doc, a.Edits)
	return nil
}

// Empty reports whether a backup may replace the state.
func (s *Server) Empty() bool { return s.Doc().Rev == 0 }

// Restored follows the Restore of a backup. It raises the revision by gap, so that all earlier clients get [ErrBehind].
func (s *Server) Restored(_ time.Time, gap uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reset(Doc{s.rev + gap, string(s.text)}, nil)
}

func (s *Server) reset(doc Doc, history []Edit) {
	s.history, s.historyBytes = nil, 0
	s.advance(doc.Rev, []byte(doc.Text), history...)
}
