package embed

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/denial"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/rpc"
)

// Nodes call these methods of each other, on channelPeers. Requests and responses are JSON, so a later version can add fields.
const (
	methodReport  = "report"  // question, answered by a report
	methodChange  = "change"  // question with a change
	methodCompact = "compact" // question; the node takes a snapshot
	methodReady   = "ready"   // question, answered by the error of Node.Ready as a text, or ""
)

// question is the request of a node to another node.
type question struct {
	Address string // the address of the caller, for the response to a node that is not a member
	Change  change
}

// report is the state of a node.
type report struct {
	Empty      bool             // the node has no log
	Found      bool             // Config.Found
	Peers      []coterie.NodeID // the names in Config.Peers, sorted
	Cluster    uint64           // the identity of its cluster; 0 if it knows none
	Members    []coterie.NodeID // the members of its cluster
	Applied    uint64
	Problem    string // why the node cannot serve, as far as it knows that without a read
	Comparison comparison
	Rules      int // the newest rules that it knows; release 7 reads it when it bootstraps a cluster
	Warnings   []string
	Version    string // see Member.Version
}

// foreign reports whether the node belongs to another cluster than the given one.
func (r report) foreign(cluster uint64) bool {
	return r.Cluster != 0 && cluster != 0 && r.Cluster != cluster
}

// peers carries the calls between nodes.
type peers struct {
	server   *rpc.Server
	endpoint *rpc.Endpoint
	book     transport.PeerLocator // nil if the transport has no addresses
	address  string                // the address of this node
	denials  notice.Callers

	mu        sync.Mutex
	strangers map[coterie.NodeID]time.Time // nodes whose address comes from a question, and the time of their last question
}

// The address of a stranger stays for strangerTime after its last question.
const (
	strangerTime = time.Minute
	maxStrangers = 64
)

func (n *Node) servePeers() *peers {
	channel := n.mux.Channel(channelPeers)
	p := &peers{book: transport.Locator(channel), address: n.cfg.Peers[n.cfg.ID], strangers: map[coterie.NodeID]time.Time{}}
	p.server, _ = rpc.NewServer(rpc.ServerConfig{ID: n.cfg.ID, MaxMessage: 1 << 20, MaxCalls: 64, Log: n.cfg.Log}) // the config is valid
	rpc.Handle(p.server, methodReport, func(ctx context.Context, q question) (report, error) {
		r, err := n.report(ctx)
		known := r.Members // Raft withdraws the address of a removed node, also if Config.Peers has it
		if r.Empty {
			known = r.Peers
		}
		if from := rpc.Peer(ctx); !slices.Contains(known, from) && n.cfg.Guard == nil {
			p.meet(from, q.Address)
		}
		return r, err
	})
	rpc.Handle(p.server, methodChange, func(ctx context.Context, q question) (string, error) {
		if _, member := n.raft.Metrics().Members.Find(rpc.Peer(ctx)); member || n.cfg.Guard == nil {
			p.meet(rpc.Peer(ctx), q.Address) // the change may remove the caller
		}
		return "", encodeError(n.changeFor(ctx, rpc.Peer(ctx), q.Change))
	})
	rpc.Handle(p.server, methodCompact, func(ctx context.Context, _ question) (string, error) {
		if _, member := n.raft.Metrics().Members.Find(rpc.Peer(ctx)); !member {
			return "", n.denyCompaction(ctx, &p.denials)
		}
		return "", n.compactOwn(ctx)
	})
	rpc.Handle(p.server, methodReady, func(ctx context.Context, _ question) (string, error) {
		defer rpc.Waiting(ctx)() // the reads of a lagging node must not take the places of its reports
		return textOf(n.Ready(ctx)), nil
	})
	p.endpoint = rpc.NewEndpoint(channel, p.server)
	return p
}

func (n *Node) denyCompaction(ctx context.Context, denials *notice.Callers) error {
	const reason = "only a member may ask for a compaction"
	from := string(rpc.Peer(ctx))
	if suppressed, due := denials.Due(from, methodCompact, ""); due {
		n.cfg.Log.WarnContext(ctx, "embed: call of a node rejected", "caller", denial.Quote(from), "reason", reason, "suppressed", suppressed)
	}
	return fmt.Errorf("%w: %s", rpc.ErrForbidden, reason)
}

func (n *Node) report(ctx context.Context) (report, error) {
	m, err := n.look(ctx)
	// A lone peer can ask nobody, so it believes any leader. Among several peers that leader could be an initial member that has crashed.
	found := len(n.cfg.Peers) == 1 && (m.Leader != "" || m.DiskLost)
	r := report{
		Empty: m.LastIndex == 0 && !found, Found: n.cfg.Found, Peers: slices.Sorted(maps.Keys(n.cfg.Peers)),
		Cluster: m.Members.Identity, Applied: n.raft.Status().Applied, Rules: secondRules, Warnings: n.warnings(n.measure()),
		Version: ownVersion(),
	}
	for _, member := range m.Members.Members {
		r.Members = append(r.Members, member.ID)
	}
	if problem := n.problem(ctx); problem != nil {
		r.Problem = problem.Error()
	}
	if c := n.compared.Load(); c != nil {
		r.Comparison = *c
	}
	return r, err
}

func (p *peers) meet(id coterie.NodeID, address string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, known := p.strangers[id]; p.book != nil && checkAddress(address) == nil && (known || len(p.strangers) < maxStrangers) {
		p.strangers[id] = time.Now()
		_ = p.book.LocatePeer(id, []string{address}, false) // the transport is closed
	}
}

func (p *peers) forgetStrangers() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, last := range p.strangers {
		if time.Since(last) > strangerTime {
			delete(p.strangers, id)
			_ = p.book.LocatePeer(id, nil, false)
		}
	}
}

func (p *peers) Close() error { return errors.Join(p.endpoint.Close(), p.server.Close()) }

func ask[Answer any](ctx context.Context, n *Node, to coterie.NodeID, method string, c change) (response Answer, err error) {
	// The server ends an AtLeastOnce call after one try of 500 ms. So methodReady needs AtMostOnce too, although it changes nothing.
	semantics := rpc.AtLeastOnce
	if method != methodReport {
		semantics = rpc.AtMostOnce
	}
	client, err := rpc.NewClient(rpc.ClientConfig{
		Endpoint: n.peers.endpoint, ID: n.cfg.ID, Peer: to, Options: rpc.Options{Semantics: semantics}, Log: n.cfg.Log,
	})
	if err != nil {
		return response, err
	}
	defer func() { _ = client.Close() }()
	response, err = rpc.Call[question, Answer](ctx, client, method, question{n.peers.address, c})
	return response, decodeError(err)
}

// survey asks nodes for their reports, this node too. A node that does not answer within two election timeouts is missing from
// the result.
func (n *Node) survey(ctx context.Context, ids []coterie.NodeID) map[coterie.NodeID]report {
	return gather(ids, func(id coterie.NodeID) (report, error) { return n.reportOf(ctx, id) })
}

// gather makes the calls at once, and drops each call that fails.
func gather(ids []coterie.NodeID, call func(coterie.NodeID) (report, error)) map[coterie.NodeID]report {
	var mu sync.Mutex
	var all sync.WaitGroup
	reports := map[coterie.NodeID]report{}
	for _, id := range ids {
		all.Go(func() {
			r, err := call(id)
			if mu.Lock(); err == nil {
				reports[id] = r
			}
			mu.Unlock()
		})
	}
	all.Wait()
	return reports
}

// reportOf waits up to two election timeouts for the report of a node, which may be this node.
func (n *Node) reportOf(ctx context.Context, id coterie.NodeID) (report, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*n.cfg.ElectionTimeout)
	defer cancel()
	if id == n.cfg.ID {
		return n.report(ctx)
	}
	return ask[report](ctx, n, id, methodReport, change{})
}

// travelling are the errors that get a code by their index. New errors go to the end.
var travelling = []error{raft.ErrInvalidChange, raft.ErrBusy, raft.ErrNotCaughtUp, raft.ErrTransferFailed}

func encodeError(err error) error {
	if i := slices.IndexFunc(travelling, func(known error) bool { return errors.Is(err, known) }); i >= 0 {
		return &rpc.Error{Code: rpc.FirstAppCode + rpc.Code(i), Message: err.Error()}
	}
	return err
}

func decodeError(err error) error {
	if i := int(rpc.CodeOf(err)) - int(rpc.FirstAppCode); i >= 0 && i < len(travelling) {
		return fmt.Errorf("%w%.0w", err, travelling[i]) // the text has the cause already
	}
	return err
}
