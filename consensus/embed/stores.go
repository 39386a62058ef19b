package embed

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/cleanup"
	"github.com/coterie-go/coterie/internal/exposure"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport"
)

// ErrCondition is returned by Commit when a condition of a kv.Txn without Else does not hold. Nothing was changed.
var ErrCondition = errors.New("embed: a condition of the transaction does not hold")

// stores has the calls that a Node and a Client share.
type stores struct {
	keys                    *kv.Client
	queues                  *mq.Client
	replica, custom, commit *view
}

func newStores(whole consensus.Waiter, keeper *keeper) stores {
	of := func(kind byte) *view {
		v := &view{Waiter: whole, kind: kind, keeper: keeper}
		v.once = consensus.NewProposer(v)
		return v
	}
	s := stores{replica: of(kindKeys), custom: of(kindCustom), commit: of(kindCommit)}
	s.keys, _ = kv.NewClient(kv.ClientConfig{Replica: s.replica}) // these fail only without a Replica
	s.queues, _ = mq.NewClient(mq.ClientConfig{Replica: of(kindQueues)})
	return s
}

// KV returns the client of the keys. Do not close it.
func (s *stores) KV() *kv.Client { return s.keys }

// Queues returns the client of the queues, logs and groups. Do not close it.
func (s *stores) Queues() *mq.Client { return s.queues }

// Replica returns the keys as a replica of a kv.Store, for packages such as lock/leased. Its Close does nothing.
func (s *stores) Replica() coterie.Replica { return s.replica }

// StateMachine returns the replica of Config.StateMachine. Its Propose works on any node, and is applied exactly once. Its Close
// does nothing.
func (s *stores) StateMachine() coterie.Replica { return s.custom }

// Result is the result of a Commit.
type Result struct {
	kv.TxnResult
	mq.Receipt
}

// Commit applies a transaction and a batch in one entry of the log: both happen, or neither. It retries until ctx is done, and is
// applied exactly once. After any error but coterie.ErrUnknownOutcome nothing was changed.
//
// If a condition does not hold, the batch is dropped, and the error is ErrCondition. A transaction with Else runs these
// operations instead, and has no error then: look at Result.Succeeded.
//
// The batch is checked first, so a full queue or a stale delivery is the error even if a condition does not hold. A message
// that the queues drop as a duplicate does not stop the transaction: use a condition to make a Commit safe to repeat.
func (s *stores) Commit(ctx context.Context, txn kv.Txn, batch mq.Batch) (res Result, err error) {
	hasElse := len(txn.Else) > 0 // a later use of txn would keep its values in memory while the command waits
	first, err := txn.Command()
	var second []byte
	if err == nil && batch.Len() > 0 {
		second, err = batch.Command()
	}
	if err != nil {
		return res, err
	}
	response, err := s.commit.Propose(ctx, append(wire.AppendBytes(make([]byte, 0, len(first)+len(second)+4), first), second...))
	if err != nil {
		return res, err
	}
	r := wire.NewReader(response)
	if first = r.Bytes(); second != nil {
		if res.Receipt, err = mq.ReadReceipt(r.Rest()); err != nil {
			return Result{}, err
		}
	}
	if res.TxnResult, err = kv.ReadTxnResult(first); err == nil && !res.Succeeded && !hasElse {
		err = ErrCondition
	}
	return res, err
}

// endSessions saves the cluster the wait for the end of the sessions. The context must be final: see cleanup.Final.
func (s *stores) endSessions(ctx context.Context) {
	_ = s.keys.Close(ctx) // a session that stays open expires
	for _, v := range []*view{s.replica, s.custom, s.commit} {
		_ = v.once.Close(ctx)
	}
	_ = s.queues.Close(ctx)
}

// view is the replica of one kind of command. It puts the kind before each command and query.
type view struct {
	consensus.Waiter
	kind   byte
	once   *consensus.Proposer
	keeper *keeper // nil in a Client
}

func (v *view) wrap(b []byte) []byte { return append(append(make([]byte, 0, 1+len(b)), v.kind), b...) }

func (v *view) Propose(ctx context.Context, command []byte) ([]byte, error) {
	if callopt.Forwards(ctx) { // the renewal of a lease must not wait in a session
		return v.Waiter.Propose(ctx, v.wrap(command))
	}
	return v.once.Propose(ctx, command)
}

func (v *view) ProposeAs(ctx context.Context, tag consensus.Tag, command []byte) ([]byte, error) {
	header := onceHeader(ctx)
	if header == nil {
		return v.Waiter.ProposeAs(ctx, tag, v.wrap(command))
	}
	response, err := v.Waiter.ProposeAs(ctx, tag, slices.Concat(header, []byte{v.kind}, command))
	if err != nil {
		return nil, err
	}
	return readOnce(response)
}

func (v *view) Read(ctx context.Context, query []byte) ([]byte, error) {
	return aroundQuery(ctx, func() ([]byte, error) { return v.Waiter.Read(ctx, v.wrap(query)) })
}

func (v *view) Wait(ctx context.Context, query []byte, timeout time.Duration) ([]byte, error) {
	if probe := callopt.ProbeOf(ctx); probe != nil {
		ctx = callopt.Probe(ctx, v.wrap(probe))
	}
	return aroundQuery(ctx, func() ([]byte, error) { return v.Waiter.Wait(ctx, v.wrap(query), timeout) })
}

func (*view) Close() error { return nil }

// KeepLease implements kv.LeaseKeeper.
func (v *view) KeepLease(id uint64, lose func()) (forget func(), err error) {
	if v.keeper == nil {
		return func() {}, nil
	}
	return v.keeper.keep(id, lose)
}

// ClientConfig says where the nodes are.
type ClientConfig struct {
	Peers map[coterie.NodeID]string // required; entries of Config.Peers; the Client asks only these nodes, so list all
	ID    coterie.NodeID            // the name in the client's certificate; required with TLS
	TLS   *transport.Identity       // required if the nodes have one, and beyond the loopback

	// Insecure permits nodes beyond the loopback without TLS. Data and tokens then travel unencrypted, and the node is not verified.
	Insecure bool

	Token func(ctx context.Context) (string, error) // for nodes with a Guard; see consensus.ClientConfig.Token

	Log *slog.Logger // gets news of the connections; default slog.Default from Warn up
}

// Client gives the keys and queues of a cluster to a process without a node. Its methods are safe for concurrent use.
type Client struct {
	stores
	cluster *consensus.Client
}

// Dial returns when one node answers, or with an error when ctx is done. The Client follows the leader by itself. Close it.
func Dial(ctx context.Context, cfg ClientConfig) (*Client, error) {
	cluster, err := consensus.Dial(ctx, consensus.ClientConfig{
		Addrs: cfg.Peers, ID: cfg.ID, Identity: cfg.TLS, Insecure: cfg.Insecure, Token: cfg.Token, Log: cfg.Log,
	})
	if exposed, ok := errors.AsType[exposure.RemedyError](err); ok { // its own text names the fields of package consensus
		return nil, fmt.Errorf("embed: ClientConfig.Peers: %w", exposed.Cause)
	}
	if err != nil {
		return nil, fmt.Errorf("embed: dial the nodes of ClientConfig.Peers: %w", err)
	}
	return &Client{newStores(cluster, nil), cluster}, nil
}

// Close ends the sessions and the connections, within about a second. Leases stay until their TTL has passed.
func (c *Client) Close() error {
	ctx, cancel := cleanup.Detach(context.Background(), farewell)
	defer cancel()
	c.endSessions(ctx)
	return c.cluster.Close()
}
