package consistency

import (
	"fmt"

	"github.com/coterie-go/coterie/internal/enum"
)

// MutexKind is the kind of a [MutexIn].
type MutexKind uint8

// The kinds of MutexIn.
const (
	MutexAcquire MutexKind = iota // answers OK and a token if the lock was got
	MutexRelease                  // gives back the lock held with Token; answers OK if it was still held
	MutexFence                    // shows Token to a resource; answers OK if it was let in
)

// String returns a name such as "acquire".
func (m MutexKind) String() string { return enum.Name(m, "acquire", "release", "fence") }

// MutexIn is a client's request to a lock, or to a resource that the lock guards.
type MutexIn struct {
	Kind  MutexKind `json:"kind"`
	Token uint64    `json:"token,omitempty"`
}

// MutexOut is the response to a [MutexIn].
type MutexOut struct {
	OK    bool   `json:"ok,omitempty"`
	Token uint64 `json:"token,omitempty"` // the token of an Acquire that is OK
}

// MutexState is the state of a Mutex.
type MutexState struct {
	Held  bool
	Token uint64 // the holder's token; 0 if that is not known
	Last  uint64 // the highest token given out
	Seen  uint64 // the highest token the resource let in
}

// Mutex is a lock with fencing tokens, which has one holder at a time. Each holder gets a token higher than all earlier
// tokens. The guarded resource rejects a token lower than the highest that it has seen. An Acquire that is not OK has
// no meaning for the model: it may have waited too long.
func Mutex() Model[MutexState, MutexIn, MutexOut] { return mutex("mutex", false) }

// LeasedMutex is a [Mutex] whose holder may lose the lock at any time, because its lease ends. Only the order of tokens
// and the resource's fence hold.
func LeasedMutex() Model[MutexState, MutexIn, MutexOut] { return mutex("leased mutex", true) }

func mutex(name string, leased bool) Model[MutexState, MutexIn, MutexOut] {
	return builtIn(Model[MutexState, MutexIn, MutexOut]{
		Name:  name,
		Init:  func() MutexState { return MutexState{} },
		Equal: func(a, b MutexState) bool { return a == b },
		ReadOnly: func(in MutexIn, out *MutexOut) bool {
			return in.Kind == MutexAcquire && out != nil && !out.OK
		},
		Describe: func(in MutexIn, out *MutexOut) string {
			verb := [...]string{"acquire", "release", "fence"}[min(in.Kind, MutexFence)]
			switch {
			case out != nil && !out.OK:
				return fmt.Sprintf("%s %d refused", verb, in.Token)
			case out != nil && in.Kind == MutexAcquire:
				return fmt.Sprintf("%s = %d", verb, out.Token)
			case in.Kind == MutexAcquire:
				return verb
			}
			return fmt.Sprintf("%s %d", verb, in.Token)
		},
		Step: func(s MutexState, in MutexIn, out *MutexOut) (MutexState, bool) {
			switch in.Kind {
			case MutexAcquire:
				return acquire(s, out, leased)
			case MutexRelease:
				return release(s, in.Token, out, leased)
			case MutexFence:
				ok := in.Token >= s.Seen
				s.Seen = max(s.Seen, in.Token)
				return s, out == nil || out.OK == ok
			}
			return s, false
		},
	})
}

func acquire(s MutexState, out *MutexOut, leased bool) (MutexState, bool) {
	switch {
	case out != nil && !out.OK:
		return s, true
	case s.Held && !leased:
		return s, out == nil // an Acquire of unknown outcome counts as rejected
	case out == nil:
		s.Held, s.Token = true, 0 // with some token that nobody was told
		return s, true
	}
	ok := out.Token > s.Last
	s.Held, s.Token, s.Last = true, out.Token, max(s.Last, out.Token)
	return s, ok
}

func release(s MutexState, token uint64, out *MutexOut, leased bool) (MutexState, bool) {
	switch held := s.Held && s.Token == token; {
	case held && (out == nil || out.OK):
		s.Held, s.Token = false, 0
		return s, true
	case held:
		return s, leased
	}
	return s, out == nil || !out.OK
}
