package embed

import (
	"context"
	"errors"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/callopt"
)

// origin makes a payload, and so lets its reader go on after an eviction. It calls admit first. It returns nil if admit fails, or
// if the store no longer has the content.
type origin func(admit func() error) *payload

// eventOrigin keeps the event, whose value is the store's own memory.
func (r *responseRoom) eventOrigin(k kv.KV) origin {
	return func(admit func() error) *payload {
		if admit() != nil {
			return nil
		}
		return r.share(fingerprintOf(formEvent, k), func() []byte { return marshal(toKV(k)) })
	}
}

func (r *responseRoom) shareList(key fingerprint, kvs []kv.KV) *payload {
	return r.share(key, func() []byte { return marshal(convert(kvs, toKV)) })
}

// listOrigin reads the store again, because a page of small keys takes as much memory as its JSON. The get has a Revision.
func (r *responseRoom) listOrigin(ctx context.Context, store *kv.Store, get kv.Get, key fingerprint) origin {
	return func(admit func() error) *payload {
		ctx, get := callopt.Lend(ctx, &callopt.Loan{Store: store, Admit: admit}), get
		keys, _ := kv.NewClient(kv.ClientConfig{Replica: localReplica{store: store}}) // the config is valid
		res, _, err := keys.Range(ctx, get)
		if errors.Is(err, kv.ErrCompacted) { // the keys may be unchanged since then
			get.Revision = 0
			res, _, err = keys.Range(ctx, get)
		}
		if err != nil || fingerprintOf(formList, res.KVs...) != key {
			return nil
		}
		return r.shareList(key, res.KVs)
	}
}

// localReplica answers the queries of a client from the state of this node, without a message to other nodes.
type localReplica struct {
	coterie.Replica // nil; the clients call only the methods below
	store           coterie.StateMachine
}

func (l localReplica) Read(_ context.Context, query []byte) ([]byte, error) {
	return l.store.Query(query)
}

func (localReplica) Propose(context.Context, []byte) ([]byte, error) {
	return nil, errors.ErrUnsupported
}
