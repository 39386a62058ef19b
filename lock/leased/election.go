package leased

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/url"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/lock"
)

// Leadership is the result of an election that this process has won. It lasts until Resign, or until the channel from
// [lock.Lease.Lost] is closed. The process must then stop acting as leader. [lock.Lease.Token] fences the leader's
// writes.
type Leadership struct {
	*lock.Lease
	Value []byte // the value given to Campaign
}

// Resign ends the leadership, and makes the next candidate the leader. It returns the error from [lock.Lease.Release].
func (l *Leadership) Resign(ctx context.Context) error { return l.Release(ctx) }

// Leader describes the leader of an election, as reported by Observe.
type Leader struct {
	Value []byte // the value that the leader passed to Campaign
	Token uint64 // the leader's fencing token; 0 if there is no leader
}

// Campaign waits until this candidate is the leader. Candidates win in order of arrival. Other processes get the value,
// for example an address, from [Client.Observe]. Elections and locks have separate namespaces.
func (c *Client) Campaign(ctx context.Context, name string, value []byte) (*Leadership, error) {
	q, err := c.electorate(name)
	if err != nil {
		return nil, err
	}
	lease, err := c.acquire(ctx, q, value)
	if err != nil {
		return nil, err
	}
	return &Leadership{Lease: lease, Value: value}, nil
}

func (c *Client) electorate(name string) (*queue, error) {
	q, err := c.queue(name, lock.Options{})
	if err != nil {
		return nil, err
	}
	directory := c.cfg.Prefix + "/" + url.PathEscape(name) + "/" // no lock has such a directory: its name is not empty
	q.put, q.rivals, q.ahead, q.others = directory, kv.Prefix(directory), []string{directory}, nil
	return q, nil
}

// Observe yields the current leader of an election and each later one, until ctx is done. It then yields the context's
// error. It may skip a short-lived leader. Tokens increase, unless the store has lost its data: Observe then continues
// with the leader in the new store.
func (c *Client) Observe(ctx context.Context, name string) iter.Seq2[Leader, error] {
	return func(yield func(Leader, error) bool) {
		q, err := c.electorate(name)
		if err != nil {
			yield(Leader{}, err)
			return
		}
		var told *Leader
		for {
			res, revision, err := c.kv.Range(ctx, kv.Get{Span: q.rivals, Limit: 1})
			if is := leaderOf(res.KVs); err == nil && (told == nil || is.Token != told.Token || !bytes.Equal(is.Value, told.Value)) {
				told = new(leaderOf(res.KVs)) // a copy, because the caller owns the other value
				if !yield(is, nil) {
					return
				}
			}
			if err == nil {
				err = c.changed(ctx, q, revision, res.KVs)
			}
			if err != nil {
				yield(Leader{}, fmt.Errorf("leased: observe %s: %w", name, err))
				return
			}
		}
	}
}

// leaderOf describes the first candidate, if there is one.
func leaderOf(first []kv.KV) Leader {
	if len(first) == 0 {
		return Leader{}
	}
	return Leader{Value: bytes.Clone(first[0].Value), Token: first[0].Create}
}

// changed waits until the first candidate of a revision may have changed.
func (c *Client) changed(ctx context.Context, q *queue, revision uint64, first []kv.KV) error {
	span := q.rivals
	if len(first) > 0 {
		span.To = kv.Key(first[0].Key).To
	}
	for _, err := range c.kv.WatchAfter(ctx, span, revision, first) {
		if errors.Is(err, kv.ErrCompacted) {
			return nil // something has changed since, or the store was replaced
		}
		return err
	}
	return nil
}
