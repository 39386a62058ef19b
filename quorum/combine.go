package quorum

import (
	"context"

	"github.com/coterie-go/coterie"
)

// Newest makes the call and returns the greatest value of the first quorum. If every write reached a quorum that
// intersects this one, the result is the last value written or a value that is being written. Two reads in a row may
// still return a new value and then an old one; ReadRepair prevents that.
//
// The function compare must be a total order, as of timestamps. With a partial order, as of version vectors, Newest returns
// one of the concurrent values and drops the others. Merge such values instead; see the example "Siblings" of [Call].
func Newest[T any](r Responses[T], compare func(a, b T) int) (T, error) {
	var newest T
	found := false
	for _, res := range r.All() {
		if res.Err == nil && (!found || compare(res.Value, newest) > 0) {
			newest, found = res.Value, true
		}
	}
	if err := r.Err(); err != nil {
		var zero T
		return zero, err
	}
	return newest, nil
}

// MajorityValue makes the call and returns the value on which a quorum of nodes agree. If the values of the first
// quorum differ, it waits for more responses. It returns a *NoQuorumError when no value can reach a quorum any more.
func MajorityValue[T comparable](r Responses[T]) (T, error) {
	c := r.call
	var value T
	if c == nil {
		return value, errNoCall
	}
	votes := make(map[T]Set)
	silent, won := c.named(), false
	// winnable reports whether some value has a quorum if the given nodes also vote for it.
	winnable := func(more Set) bool {
		for _, voters := range votes {
			if c.sys.root.opens(voters | more) {
				return true
			}
		}
		return c.sys.root.opens(more)
	}
	c.enough = func() bool { return winnable(c.under) }
	c.run(func(id coterie.NodeID, res Result[T]) bool {
		i := c.sys.index(id)
		silent = silent.Without(i)
		if res.Err == nil {
			votes[res.Value] = votes[res.Value].With(i)
			if c.sys.root.opens(votes[res.Value]) {
				value, won = res.Value, true
				return false
			}
		}
		return winnable(silent)
	})
	if c.err == nil && !won {
		c.err = c.noQuorum()
	}
	return value, c.err
}

// ReadRepair makes the call and returns the greatest value of the first quorum, as Newest does. Before it returns, a
// write quorum must hold the value. If too few nodes are known to hold it, ReadRepair calls repair for
// the other nodes. This guarantees that no later read returns an older value (Attiya, Bar-Noy and Dolev 1995). Without
// repair a later read can do so (CASSANDRA-12126). The function compare must return 0 only for equal values, and repair
// must not replace a newer value. As for [Newest], the order must be total, or concurrent values are dropped.
//
// If repair fails on too many nodes, ReadRepair returns the value and a *NoQuorumError. The value was read, but later
// reads may not find it.
func ReadRepair[T any](ctx context.Context, r Responses[T], writes System, compare func(a, b T) int,
	repair func(context.Context, coterie.NodeID, T) error,
) (T, error) {
	values := make(map[coterie.NodeID]T)
	var newest T
	for id, res := range r.All() {
		if res.Err != nil {
			continue
		}
		if len(values) == 0 || compare(res.Value, newest) > 0 {
			newest = res.Value
		}
		values[id] = res.Value
	}
	if err := r.Err(); err != nil {
		var zero T
		return zero, err
	}
	if err := writes.Err(); err != nil {
		return newest, err
	}
	held := NewTally(writes, 0)
	for id, v := range values {
		if compare(v, newest) == 0 {
			held.Add(id, true)
		}
	}
	if held.Outcome() == Won {
		return newest, nil
	}
	c := Call(ctx, writes, nil, func(ctx context.Context, id coterie.NodeID) (struct{}, error) {
		return struct{}{}, repair(ctx, id, newest)
	}).call
	c.held = held.yes
	c.run(func(id coterie.NodeID, res Result[struct{}]) bool { return held.Add(id, res.Err == nil) == Pending })
	if c.err == nil && held.Outcome() != Won {
		c.err = c.noQuorum()
	}
	return newest, c.err
}
