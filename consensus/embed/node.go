package embed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/connlimit"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/resend"
	"github.com/coterie-go/coterie/replication/sealed"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/metrics"
	"github.com/coterie-go/coterie/transport/rpc"
	"github.com/coterie-go/coterie/transport/tcp"
)

// The channels of a node. The number of a named channel has its highest bit set.
const (
	channelRaft = iota
	channelPeers
)

// maxCommandBytes has space for a transaction and a batch of a megabyte each.
const maxCommandBytes = 2 << 20

// Node is one node of a cluster that holds keys and queues. Its methods are safe for concurrent use.
type Node struct {
	stores
	cfg Config
	// givenTimeout is Config.ElectionTimeout before withDefaults has lowered it. Raft chooses its heartbeat by that value.
	givenTimeout time.Duration

	machine *machine
	raft    *raft.Node
	mux     *transport.Mux
	link    *tcp.Transport // nil without a port
	server  *rpc.Server
	peers   *peers
	metrics metrics.Set
	notices notice.Limiter
	keeper  keeper
	own     []io.Closer // closed from the last to the first

	journal   *sealed.Journal // nil without Config.Keys
	snapshots *sealed.Snapshots

	lostLog   error                  // see checkLostLog
	damage    atomic.Pointer[string] // the warning of the last verification
	forming   atomic.Pointer[error]  // why this node has no cluster yet
	compared  atomic.Pointer[comparison]
	waiting   atomic.Int64 // watches and long polls over HTTP
	bodies    bodyRoom
	responses *responseRoom // listings, watch events, and the reads of Go clients
	results   *responseRoom // transactions, takes and peeks
	events    eventCache
	reads     readCheck
	traffic   traffic

	running  context.Context // ends when Shutdown begins
	stop     context.CancelFunc
	mu       sync.RWMutex   // orders stop and enter
	requests sync.WaitGroup // over HTTP
	loops    sync.WaitGroup // the goroutines of the node
	stopped  func() error   // shuts down once
}

// Start starts a node, or restarts one from its directory. It does not wait for other nodes: calls wait until there is a leader,
// and [Node.Ready] says why there is none. Call Shutdown when you are done.
func Start(cfg Config) (*Node, error) {
	n := &Node{cfg: cfg.withDefaults(), bodies: newBodyRoom(), responses: newResponseRoom(), results: newResponseRoom()}
	n.cfg.Peers, n.stopped = maps.Clone(n.cfg.Peers), sync.OnceValue(n.shutdown)
	n.givenTimeout = cmp.Or(cfg.ElectionTimeout, n.cfg.ElectionTimeout)
	n.running, n.stop = context.WithCancel(context.Background())
	if cfg.Listener != nil {
		n.own = append(n.own, cfg.Listener)
	}
	n.forming.Store(new(n.unanswered(n.others()))) // before open, because a peer can ask for it from then on
	err := cfg.validate()
	if err == nil {
		err = n.open()
	}
	if err != nil {
		n.stop()
		return nil, errors.Join(err, n.closeOwn())
	}
	n.loops.Go(n.form)
	n.loops.Go(n.maintain)
	n.loops.Go(n.verifyDaily)
	if c := &n.cfg; c.CertFile != "" {
		files := transport.WatchConfig{CertFile: c.CertFile, KeyFile: c.KeyFile, RootsFile: c.RootsFile, Interval: c.ElectionTimeout, Log: c.Log}
		n.loops.Go(func() { _ = transport.WatchIdentity(n.running, c.TLS, files) }) // it ends with Shutdown
	}
	return n, nil
}

func (n *Node) open() (err error) {
	cfg := &n.cfg
	if cfg.CertFile != "" {
		cfg.TLS, err = cfg.loadIdentity()
	}
	if err == nil {
		n.machine, err = newMachine(*cfg)
	}
	if err != nil {
		return err
	}
	n.metrics.Log = cfg.Log
	rc := n.raftConfig()
	if rc.Transport != nil {
		return errors.New("embed: Config.Raft sets a Transport, which has no effect; set Config.Transport instead")
	}
	var intercept []rpc.Interceptor
	if cfg.Guard != nil {
		intercept = append(intercept, n.intercept)
	}
	n.server, err = rpc.NewServer(rpc.ServerConfig{
		ID: cfg.ID, TLS: cfg.TLS, Insecure: cfg.Insecure, Log: cfg.Log,
		MaxMessage: 2 * max(rc.MaxCommandBytes, maxCommandBytes), Intercept: intercept,
	})
	if err != nil {
		return err
	}
	port, err := n.openNetwork(max(rc.MaxCommandBytes, rc.MaxMessageBytes, rc.SnapshotChunkBytes))
	if err == nil && cfg.LogBytes != 0 {
		err = n.openJournal(&rc)
	}
	if err == nil && cfg.Keys != nil {
		err = n.seal(&rc)
	}
	if err == nil {
		rc.Transport = n.mux.Channel(channelRaft)
		n.raft, err = raft.Start(rc)
	}
	if err != nil {
		return errors.Join(advise(err), n.server.Close())
	}
	n.own = append(n.own, n.server, n.raft.Driver) // Shutdown has handed over the leadership before
	if members := n.raft.Metrics().Members; len(members.Members) > 1 && n.alone() {
		return fmt.Errorf("embed: Config.Peers is empty, but %s belongs to the cluster of %v; give the addresses", cfg.Dir, members)
	}
	if n.lostLog = n.checkLostLog(rc); n.lostLog != nil && len(cfg.Peers) == 1 && cfg.Found {
		return n.lostLog
	}
	var whole consensus.Waiter = newRouter(n.raft, n.machine, n.responses)
	if cfg.Guard != nil {
		whole, err = newGate(whole, cfg.Guard, n.machine), metrics.Add(&n.metrics, "access", nil, cfg.Guard.Metrics)
	}
	n.stores = newStores(whole, &n.keeper)
	n.peers = n.servePeers()
	n.own = append(n.own, n.peers)
	if consensus.Serve(n.server, served{whole}); port != nil {
		n.loops.Go(func() { _ = n.server.Serve(port.clients) }) // it ends with Shutdown
	}
	return errors.Join(err,
		metrics.Add(&n.metrics, "raft", nil, n.raft.Metrics), metrics.Add(&n.metrics, "driver", nil, n.raft.DriverMetrics),
		metrics.Add(&n.metrics, "kv", nil, n.machine.keys.Metrics), metrics.Add(&n.metrics, "mq", nil, n.machine.queues.Metrics),
		metrics.Add(&n.metrics, "rpc", nil, n.server.Metrics), metrics.Add(&n.metrics, "mux", nil, n.mux.Metrics),
		metrics.Add(&n.metrics, "embed", nil, n.Metrics), metrics.Add(&n.metrics, "embed_http", nil, n.traffic.snapshot),
		metrics.Add(&n.metrics, "embed_tls", nil, n.tlsMetrics), metrics.Runtime(&n.metrics))
}

// advise adds the next step to an error about the directory.
func advise(err error) error {
	_, corrupt := errors.AsType[*wal.CorruptionError](err)
	switch owner, foreign := errors.AsType[*wal.OwnerError](err); {
	case foreign:
		return fmt.Errorf("%w; give this node its own Config.Dir, or keep %q as its Config.ID", err, owner.Owner)
	case errors.Is(err, wal.ErrLocked):
		return fmt.Errorf("%w; stop the other process, or give this node its own Config.Dir", err)
	case corrupt, errors.Is(err, consensus.ErrCorruptSnapshot), errors.Is(err, consensus.ErrLogMissing):
		return fmt.Errorf("%w; check the disk and its mount; move the directory away if most nodes are healthy, and else recover or restore; "+
			`a single node can only restore, see "Repair a single node" in docs/operations.md`, err)
	}
	return err
}

// raftConfig always sets Join, so that the Raft node bootstraps no cluster before form permits it.
func (n *Node) raftConfig() raft.Config {
	rc := raft.Config{
		ID: n.cfg.ID, Voters: n.cfg.Peers, Join: true, Dir: n.cfg.Dir, StateMachine: n.machine, Log: n.cfg.Log,
		ElectionTimeout: n.givenTimeout, MaxCommandBytes: maxCommandBytes,
		MaxLogBytes: int(n.cfg.LogBytes), TrailingBytes: int(n.cfg.LogBytes / 4), Driver: consensus.Config{SnapshotBytes: n.cfg.LogBytes},
	}
	if n.cfg.Listener != nil { // the Raft node opens no port, but compares this address with its log
		rc.Listen = n.cfg.Listener.Addr().String()
	} else if n.cfg.Transport == nil {
		rc.Listen = n.cfg.Listen
	}
	if n.cfg.Raft != nil {
		n.cfg.Raft(&rc)
	}
	next := rc.Driver.Event
	rc.Driver.Event = func(now time.Time, event any) {
		if n.noteComparison(event); next != nil {
			next(now, event)
		}
	}
	return rc
}

// alone reports whether no other node can reach this node.
func (n *Node) alone() bool {
	return n.cfg.Transport == nil && n.cfg.Listener == nil && n.cfg.Listen == ""
}

// openNetwork makes the Mux. The port is nil if the node opens none.
func (n *Node) openNetwork(longest int) (p *port, err error) {
	cfg := &n.cfg
	if cfg.Transport != nil {
		n.mux = transport.NewMux(cfg.Transport)
		n.own = append(n.own, closer(func() { cfg.Transport.Receive(nil) }))
		return nil, nil
	}
	if n.alone() {
		n.mux = transport.NewMux(transport.NewNetwork(transport.NetworkConfig{}).Join(cfg.ID))
		n.own = append(n.own, n.mux)
		return nil, nil
	}
	listener := cfg.Listener
	if listener == nil {
		if listener, err = new(net.ListenConfig).Listen(n.running, "tcp", cfg.Listen); err != nil {
			return nil, fmt.Errorf("embed: %w; correct Config.Listen, or this node's address in Config.Peers", err)
		}
	}
	p = newPort(listener, connlimit.Process(), cfg.Log)
	n.own = []io.Closer{p}
	payload := max(8<<20, 2*longest+1<<20)
	link, err := tcp.Start(tcp.Config{
		ID: cfg.ID, Listener: p.peers, Dial: dialPeer, TLS: cfg.TLS, Insecure: cfg.Insecure, AcceptUnknown: cfg.Guard == nil, Log: cfg.Log,
		MaxPayload: payload, QueueBytes: 2 * payload, DialledIdleTimeout: resend.ConnectionTimeout(cfg.ElectionTimeout),
	})
	if err != nil {
		return nil, err
	}
	n.link, n.mux = link, transport.NewMux(link)
	n.own = append(n.own, n.mux)
	return p, metrics.Add(&n.metrics, "tcp", nil, link.Metrics)
}

type closer func()

func (f closer) Close() error { f(); return nil }

// maintain forgets strangers, and gives the log the address of a node that began without a port.
func (n *Node) maintain() {
	cfg, period := &n.cfg, 10*n.cfg.ElectionTimeout
	for backoff.Sleep(n.running, period) == nil {
		n.peers.forgetStrangers()
		if me, ok := n.raft.Metrics().Members.Find(cfg.ID); ok && me.Address == "" && cfg.Peers[cfg.ID] != "" {
			ctx, cancel := context.WithTimeout(n.running, period)
			_ = n.Move(ctx, cfg.ID, cfg.Peers[cfg.ID]) // the next round tries again
			cancel()
		}
	}
}

// Server returns the rpc server on the node's port. Add your own methods by rpc.Handle. An rpc.Client reaches them at the node's
// address in Config.Peers. Config.Guard checks them too.
func (n *Node) Server() *rpc.Server { return n.server }

// Channel opens a transport to the channel of the same name on the other members, for another protocol such as the fleet cache.
// It panics if the channel is open already.
func (n *Node) Channel(name string) coterie.Transport {
	return n.mux.Channel(xxhash.Sum64String(name) | 1<<63)
}

// TLS returns Config.TLS, or the identity from Config.CertFile. It is nil without both.
func (n *Node) TLS() *transport.Identity { return n.cfg.TLS }

// MetricsSet returns the set that /metrics serves. Add your own sources to it.
func (n *Node) MetricsSet() *metrics.Set { return &n.metrics }

// Done is closed when the node has stopped, by Shutdown or by a fault such as a failed disk. Shutdown then returns the fault.
func (n *Node) Done() <-chan struct{} { return n.raft.Done() }

// Ready returns nil if the node can serve: it has answered a linearizable read, and its disk counts for majorities. Otherwise
// the error has the reason, such as the peers that have not answered. It takes at most two election timeouts.
// It does not wait for a node that is still starting, so poll it.
func (n *Node) Ready(ctx context.Context) error {
	caller := ctx
	ctx, cancel := context.WithTimeout(ctx, 2*n.cfg.ElectionTimeout)
	defer cancel()
	if err := n.problem(ctx); err != nil {
		return err
	}
	_, err := n.keys.Status(ctx)
	if caller.Err() == nil { // an impatient caller proves nothing
		n.reads.note(err)
	}
	if err != nil {
		err = cmp.Or(n.problem(context.WithoutCancel(ctx)), fmt.Errorf("embed: a read failed: %w; check the other members; %s", err, recovery))
	}
	return withContextError(caller, err)
}

// problem returns the reason why the node cannot serve, as far as the node knows it without a message.
func (n *Node) problem(ctx context.Context) error {
	m, err := n.look(ctx)
	_, member := m.Members.Find(n.cfg.ID)
	switch {
	case n.running.Err() != nil:
		return errStopping
	case err != nil:
		return cmp.Or(n.raft.Err(), err)
	case m.LastIndex == 0:
		return *n.forming.Load()
	case m.Removed:
		return fmt.Errorf("embed: %s: %w", m.Problem, raft.ErrRemoved)
	case m.DiskLost:
		return errors.New("embed: this node began with an empty or older disk, and is catching up; " + needsLeader)
	case !member && !m.Members.Joint():
		return fmt.Errorf("embed: this node is not a member of the cluster of %v; add it again, or stop it", m.Members)
	case m.Leader == "":
		return fmt.Errorf("embed: no leader is known: %s; check that a majority of %v runs with its data, and that this node is still a member; "+
			"recover only if that majority is lost for good", m.Problem, m.Members)
	}
	return nil
}

// look returns the current state of the Raft node. Node.Metrics of raft would return an old state while the disk hangs.
func (n *Node) look(ctx context.Context) (m raft.Metrics, err error) {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.ElectionTimeout)
	defer cancel()
	if err = n.raft.Do(ctx, func(_ time.Time, core *raft.Core) { m = core.Metrics() }); err != nil {
		return raft.Metrics{}, fmt.Errorf("embed: the Raft node does not answer; check its disk: %w", err)
	}
	return m, nil
}
