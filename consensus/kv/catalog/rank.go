package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/wire"
)

// Of two registrations of one id, the later one wins. Their order is the revision of their first write, but a revision counts
// only in its own store. So a store has an identity, which the first registration writes, and which a backup keeps.
//
// A registration that began in another store is carried over. Its record has carriedRank, and so loses to each registration
// that began here. A second key has its origin, which orders it among the other carried ones.
const carriedRank = 1

// identity names a store: format | the time of its making | a random number. So the identity of a later store sorts later,
// unless a clock was wrong by the whole lifetime of a store.
type identity string

func newIdentity(now time.Time, random uint64) identity {
	return identity(wire.AppendUint64(wire.AppendUint64([]byte{format}, uint64(now.UnixNano())), random))
}

// store is the store that answers now.
type store struct {
	identity identity
	since    uint64 // the revision that wrote the identity
}

// identify reads the identity of the store, and gives the store one if it has none.
func (p place) identify(ctx context.Context) (store, error) {
	key := p.identityKey()
	stored, err := p.get(ctx, key)
	if err != nil || stored.Version > 0 {
		return store{identity(stored.Value), stored.Mod}, err
	}
	made := newIdentity(time.Now(), rand.Uint64())
	result, err := p.client().Txn(ctx, kv.Txn{
		If: []kv.Compare{kv.Absent(key)}, Then: []kv.Op{kv.Put{Key: key, Value: []byte(made)}}, Else: []kv.Op{kv.Get{Span: kv.Key(key)}},
	})
	switch {
	case errors.Is(err, kv.ErrInvalid): // the store's Validate rejects the key, so ranks are compared as if all stores were one
		return store{}, nil
	case err != nil:
		return store{}, fmt.Errorf("catalog: write %q: %w", key, err)
	case result.Succeeded:
		return store{made, result.Revision}, nil
	}
	stored = firstKey(result.Results[0])
	return store{identity(stored.Value), stored.Mod}, nil
}

// origin says where and when a registration began.
type origin struct {
	token uint64 // the registration's token
	store identity
	rank  uint64 // the revision of the first write; 0 until that write has succeeded
}

func (o origin) after(other origin) bool {
	return cmp.Or(cmp.Compare(o.store, other.store), cmp.Compare(o.rank, other.rank)) > 0
}

func (o origin) encode() []byte {
	return wire.AppendString(wire.AppendUvarint(wire.AppendUint64([]byte{format}, o.token), o.rank), string(o.store))
}

func decodeOrigin(value []byte) (origin, error) {
	body, err := bodyOf(value)
	r := wire.NewReader(body)
	o := origin{token: r.Uint64(), rank: r.Uvarint(), store: identity(r.String())}
	return o, cmp.Or(err, r.Done())
}

// rankIn returns the rank of the registration's record in a store.
func (o origin) rankIn(s store) uint64 {
	if s.identity != o.store {
		return carriedRank
	}
	return o.rank
}

// yields reports whether the stored record of the id belongs to a later registration.
func (e *entry) yields(ctx context.Context, s store, stored kv.KV, holder record) (bool, error) {
	rank := e.rankBeside(s, stored)
	switch {
	case holder.token == e.token:
		return false, nil
	case holder.rank != carriedRank || rank != carriedRank:
		return holder.rank > rank, nil
	}
	noted, err := e.at.get(ctx, e.at.originKey(e.id))
	if err != nil {
		return false, err
	}
	other, malformed := decodeOrigin(noted.Value)
	return malformed == nil && other.token == holder.token && other.after(e.origin), nil
}
