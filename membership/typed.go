package membership

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
)

// Codec turns metadata into bytes and back. Both functions must be safe for concurrent use.
type Codec[T any] struct {
	Encode func(T) ([]byte, error)
	Decode func([]byte) (T, error)
}

// JSON returns a Codec that encodes metadata with [encoding/json].
func JSON[T any]() Codec[T] {
	return Codec[T]{
		Encode: func(v T) ([]byte, error) { return json.Marshal(v) },
		Decode: func(b []byte) (v T, err error) {
			err = json.Unmarshal(b, &v)
			return v, err
		},
	}
}

// Group is the interface of a membership protocol's node; the Node of package swim implements it.
type Group interface {
	// Members returns the current members, including this node, sorted by ID.
	Members() []Member[[]byte]
	// Events returns an iterator over the current members and all later changes; see Feed.Events.
	Events() iter.Seq[Event[[]byte]]
	// Update replaces this node's metadata.
	Update(ctx context.Context, meta []byte) error
}

// Typed is a Group whose members' metadata are values of T. It is as safe for concurrent use as the Group.
type Typed[T any] struct {
	group Group
	codec Codec[T]
}

// As returns a view of a group whose metadata has the type T.
func As[T any](group Group, codec Codec[T]) Typed[T] { return Typed[T]{group, codec} }

// Members returns the current members, sorted by ID. A member whose metadata cannot be decoded has an Err.
func (t Typed[T]) Members() []Member[T] {
	raw := t.group.Members()
	members := make([]Member[T], len(raw))
	for i, m := range raw {
		members[i] = t.decode(m)
	}
	return members
}

// Events returns the events of the group with decoded metadata; see [Feed.Events].
func (t Typed[T]) Events() iter.Seq[Event[T]] {
	return func(yield func(Event[T]) bool) {
		for e := range t.group.Events() {
			if !yield(Event[T]{e.Kind, t.decode(e.Member)}) {
				return
			}
		}
	}
}

// Update replaces this node's metadata. It returns an encoding error, or the error from the group.
func (t Typed[T]) Update(ctx context.Context, meta T) error {
	b, err := t.codec.Encode(meta)
	if err != nil {
		return fmt.Errorf("membership: encode metadata: %w", err)
	}
	return t.group.Update(ctx, b)
}

func (t Typed[T]) decode(m Member[[]byte]) Member[T] {
	typed := Member[T]{
		ID: m.ID, Address: m.Address, State: m.State,
		Incarnation: m.Incarnation, Life: m.Life, Since: m.Since, Err: m.Err,
	}
	if m.Err == nil {
		var err error
		if typed.Meta, err = t.codec.Decode(m.Meta); err != nil {
			typed.Err = fmt.Errorf("membership: decode metadata of %s: %w", m.ID, err)
		}
	}
	return typed
}
