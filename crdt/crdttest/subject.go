package crdttest

import "github.com/coterie-go/coterie"

// state is a pointer to a value of the tested type. The laws use this interface, so that they compile once and not for each type.
type state interface {
	Merge(other state)
	Clone() state
	AppendBinary(b []byte) ([]byte, error)
	UnmarshalBinary(b []byte) error
	zero() state
	assigned() state // a copy by assignment
	pointer() any    // the *T
	// diff returns the part of the state that other lacks, or nil if the type has no digests.
	diff(other state) (state, error)
}

type box[T any, P State[T]] struct{ v T }

func unbox[T any](s state) *T { return s.pointer().(*T) }

func (s *box[T, P]) Merge(other state)                     { P(&s.v).Merge(*unbox[T](other)) }
func (s *box[T, P]) Clone() state                          { return &box[T, P]{P(&s.v).Clone()} }
func (s *box[T, P]) AppendBinary(b []byte) ([]byte, error) { return P(&s.v).AppendBinary(b) }
func (s *box[T, P]) UnmarshalBinary(b []byte) error        { return P(&s.v).UnmarshalBinary(b) }
func (s *box[T, P]) zero() state                           { return new(box[T, P]) }
func (s *box[T, P]) assigned() state                       { return &box[T, P]{s.v} }
func (s *box[T, P]) pointer() any                          { return &s.v }

// differ is implemented by types that can compute the difference to another state from its digest.
type differ[T any] interface {
	AppendDigest(b []byte) ([]byte, error)
	Diff(digest []byte) (T, error)
}

func (s *box[T, P]) diff(other state) (missing state, err error) {
	from, ok := s.pointer().(differ[T])
	if !ok {
		return missing, nil
	}
	digest, err := other.pointer().(differ[T]).AppendDigest(nil)
	if err != nil {
		return nil, err
	}
	v, err := from.Diff(digest)
	return &box[T, P]{v}, err
}

// subject is a Suite over the interface.
type subject struct {
	Suite[state]
	zero func() state
}

func subjectOf[T any, P State[T]](s Suite[T]) subject {
	boxed := Suite[state]{Model: s.Model, Small: s.Small, Value: func(state) any { return nil }}
	if s.Value != nil { // suites without Value and Model have always passed
		boxed.Value = func(of state) any { return s.Value(*unbox[T](of)) }
	}
	for _, op := range s.Ops {
		boxed.Ops = append(boxed.Ops, Op[state]{op.Name, func(at *state, by coterie.NodeID, n int) state {
			return &box[T, P]{op.Do(unbox[T](*at), by, n)}
		}})
	}
	return subject{boxed, new(box[T, P]).zero}
}

func (s subject) replicas() (all [len(replicas)]replica) {
	for i := range all {
		all[i].state = s.zero()
	}
	return all
}
