package leaderless

import (
	"fmt"
	"slices"

	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/internal/position"
)

// dependency is a state of a key that a session has seen, and that some read quorum may still miss. The position of
// a session is a list of dependencies, oldest first.
type dependency struct {
	key  string
	seen siblings // with empty values
}

const (
	positionFormat   = 1
	maxPositionBytes = 2048 // so that a token fits a cookie
)

func dependOn(key string, set siblings) dependency {
	var room few
	list := set.parts(&room)
	for i := range list {
		list[i].values = make([]byte, list[i].count)
	}
	return dependency{key, list.appendTo(nil)}
}

func encodePosition(list []dependency) []byte {
	if len(list) == 0 {
		return nil
	}
	b := []byte{positionFormat}
	for _, d := range list {
		b = appendSet(wire.AppendString(b, d.key), d.seen)
	}
	return b
}

// decodePosition returns the dependency on one key, and the dependencies on all other keys.
func decodePosition(b []byte, key string) (own dependency, others []dependency, err error) {
	if own.key = key; len(b) == 0 {
		return own, nil, nil
	}
	r := wire.NewReader(b)
	_, _ = r.Format(positionFormat, "leaderless position") // r keeps the error
	for r.Len() > 0 {
		if others = append(others, dependency{r.String(), readSet(&r)}); len(others) > 1 && len(b) > maxPositionBytes {
			r.Fail("position of %d bytes", len(b))
		}
	}
	if err := r.Err(); err != nil {
		return own, nil, fmt.Errorf("%w: %w", position.ErrToken, err)
	}
	if i := slices.IndexFunc(others, func(d dependency) bool { return d.key == key }); i >= 0 {
		own = others[i]
		others = slices.Delete(others, i, i+1)
	}
	return own, others, nil
}

// traced is the event that ends a successful operation of a session, instead of Got or Done.
type traced struct {
	id      uint64
	values  [][]byte   // the values of a read
	set     siblings   // the set that was read or written
	replies []siblings // the replicas' responses to a read
}

func (c *Core) trace(o *op) *traced {
	if o.kind != opGet {
		return &traced{id: o.id, set: o.set}
	}
	t := &traced{id: o.id, set: o.merged(), replies: make([]siblings, 0, len(o.replies))}
	t.values = c.values(o.key, t.set)
	for i := range o.replies {
		if r := &o.replies[i]; o.counts(r) {
			t.replies = append(t.replies, r.set)
		}
	}
	return t
}

// copies returns how many replies include a set.
func (t *traced) copies(set siblings) (n int) {
	for _, reply := range t.replies {
		if lacks, _ := reply.against(set); !lacks {
			n++
		}
	}
	return n
}
