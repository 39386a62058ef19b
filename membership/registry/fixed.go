package registry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
)

// Fixed is a [Registry] whose instances never change.
type Fixed struct {
	tables map[string]*Table // by service
	empty  *Table
}

// NewFixed returns a registry of the given instances. It rejects invalid instances, repeated ids, and a Check.
// It drops the Check of an instance from [Registration.Instance].
func NewFixed(instances ...Instance) (*Fixed, error) {
	f := &Fixed{tables: make(map[string]*Table), empty: tableOf()}
	for _, given := range instances {
		in, err := given.prepared(maxAttributeBytes)
		if err != nil {
			return nil, err
		}
		table := cmp.Or(f.tables[in.Service], new(Table))
		switch {
		case in.Check != nil && !in.Check.inherited:
			return nil, fmt.Errorf("%w instance %q: a fixed list runs no Check", ErrInvalid, in.ID)
		case table.instances[in.ID] != nil:
			return nil, fmt.Errorf("%w instance %q: the id is repeated", ErrInvalid, in.ID)
		}
		in.Check = nil
		table.Apply(Update{Put: []Instance{in}})
		f.tables[in.Service] = table
	}
	return f, nil
}

// Register returns errors.ErrUnsupported.
func (f *Fixed) Register(context.Context, Instance) (*Registration, error) {
	return nil, fmt.Errorf("registry: a fixed list is read-only: %w", errors.ErrUnsupported)
}

// Find implements [Registry].
func (f *Fixed) Find(ctx context.Context, q Query) ([]Instance, error) {
	return cmp.Or(f.tables[q.Service], f.empty).Find(ctx, q)
}

// Watch implements [Registry].
func (f *Fixed) Watch(ctx context.Context, q Query) iter.Seq2[List, error] {
	return cmp.Or(f.tables[q.Service], f.empty).Watch(ctx, q)
}
