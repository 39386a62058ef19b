package catalog

import (
	"cmp"
	"fmt"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/wire"
)

// The keys below Config.Prefix. Each value that is not empty begins with the format byte.
const (
	format = 1

	instancesKey = "instances/" // + service + "\x00" + id: a record
	removedKey   = "removed/"   // + service + "\x00" + id: empty; its revision ends all earlier registrations of the id
	originKey    = "origin/"    // + service + "\x00" + id: the origin of a registration that began in another store
	identityKey  = "identity"   // the identity of the store
	linksKey     = "links/"     // empty; written with each change of a link
	aliasKey     = "alias/"     // after linksKey, + name: the target name
	delegateKey  = "delegate/"  // after linksKey, + subtree: the name of a cluster
	workersKey   = "workers/"   // + number: empty, under the worker's lease
	boundsKey    = "bounds/"    // + number: a clock.Timestamp above all ids of that number
)

// record is the stored value of one registration.
type record struct {
	token    uint64 // random; identifies the registration
	rank     uint64 // the revision of the registration's first write; stored as 0 by that write; see also carriedRank
	instance []byte // empty in a tombstone
}

func (r record) isTombstone() bool { return len(r.instance) == 0 }

func (r record) tombstone() record { return record{token: r.token, rank: r.rank} }

func (r record) encode() []byte {
	return wire.AppendBytes(wire.AppendUvarint(wire.AppendUint64([]byte{format}, r.token), r.rank), r.instance)
}

func decodeRecord(stored kv.KV) (record, error) {
	body, err := bodyOf(stored.Value)
	r := wire.NewReader(body)
	decoded := record{token: r.Uint64(), rank: cmp.Or(r.Uvarint(), stored.Mod), instance: r.Bytes()}
	if err := cmp.Or(err, r.Done()); err != nil {
		return record{}, err
	}
	// After a store has gone back to an older copy, a rank from before must not beat the registrations that follow.
	decoded.rank = min(decoded.rank, stored.Mod)
	return decoded, nil
}

func encodeLink(target string) []byte { return append([]byte{format}, target...) }

// bodyOf returns a value without its format byte.
func bodyOf(value []byte) ([]byte, error) {
	r := wire.NewReader(value)
	if _, err := r.Format(format, "catalog value"); err != nil {
		return nil, err
	}
	if r.Err() != nil {
		return nil, fmt.Errorf("catalog: value without a format: %w", wire.ErrMalformed)
	}
	return r.Rest(), nil
}
