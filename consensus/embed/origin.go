package embed

import (
	"context"
	"errors"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/callopt"
)

// origin says how a payload is made from the keys. A reader on a slow link looks stalled between two bursts, and so its payload may
// be evicted. The origin lets that reader go on.
type origin struct {
	store *kv.Store
	get   kv.Get // it has a Revision
	form  encodingForm
}

// share returns the payload of the keys that the get has returned.
func (o *origin) share(room *responseRoom, kvs []kv.KV) *payload {
	return room.share(o.fingerprint(kvs), func() []byte {
		switch o.form {
		case formBytes:
			return kvs[0].Value
		case formEvent:
			return marshal(toKV(kvs[0]))
		default:
			return marshal(convert(kvs, toKV))
		}
	})
}

func (o *origin) fingerprint(kvs []kv.KV) fingerprint {
	if o.form == formBytes {
		return fingerprintOf(formBytes, kv.KV{Value: kvs[0].Value})
	}
	return fingerprintOf(o.form, kvs...)
}

// reload waits for room, and makes an evicted payload again. It returns nil if the store no longer has the same content.
func (o *origin) reload(c *call, evicted fingerprint) *payload {
	defer c.leaveResponseRoom()
	// The timeout of a request does not cover the sending of its response.
	ctx := callopt.Lend(c.r.Context(), &callopt.Loan{Store: o.store, Admit: func() error { return c.takeTurn(c.r.Context()) }})
	keys, _ := kv.NewClient(kv.ClientConfig{Replica: localReplica{store: o.store}}) // the config is valid
	get := o.get
	res, _, err := keys.Range(ctx, get)
	if errors.Is(err, kv.ErrCompacted) { // the keys may be unchanged since then
		get.Revision = 0
		res, _, err = keys.Range(ctx, get)
	}
	if err != nil || len(res.KVs) == 0 || o.fingerprint(res.KVs) != evicted {
		return nil
	}
	return o.share(c.responses, res.KVs)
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
