package consensus

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/resend"
)

// On a saturated link a response takes longer than ClientConfig.TryTimeout. If the Client gave up the attempt, the copy would
// wait behind the original, and be given up too. So an attempt gets more time in two cases: many bytes are in flight, or earlier
// attempts have timed out. A probe then watches the replica, so that a failover takes no longer than without the extension.
//
// The length of a response cannot be foreseen. So neither a timeout nor a failed probe ends an attempt while bytes arrive; see callopt.Grace.

// load is the state from which the Client derives the timeout of an attempt.
type load struct {
	bytes     int // the requests in flight, and the results that they may get
	result    int // the length of recent results of reads
	doublings int // rises after a timeout, and falls after a quick response
}

// maxDoublings bounds the time that an attempt can lose on a dead connection to a healthy replica.
const maxDoublings = 4

func (c *Client) timeoutAfter(doublings int) time.Duration {
	return backoff.Policy{First: c.cfg.TryTimeout, Longest: time.Hour + c.cfg.TryTimeout}.Exact(doublings)
}

func (c *Client) withGrace(ctx context.Context) context.Context {
	grace := &callopt.Grace{Caller: ctx, Silence: c.cfg.TryTimeout, Stalled: &c.stalled}
	return grace.Context()
}

// attempt is ask with a timeout that follows the load.
func (c *Client) attempt(ctx context.Context, node coterie.NodeID, a ask) ([]byte, error) {
	ctx = c.withGrace(ctx)
	switch {
	case a.probed:
		return c.askProbed(ctx, node, a)
	case a.timeout > 0, a.verb == verbStatus:
		return c.ask(ctx, node, a)
	}
	// The wait for a token says nothing about the link. The probe uses the same token, so it does not wait either.
	ctx, err := c.withToken(ctx)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	bytes := len(a.body)
	if a.verb == verbRead {
		bytes += c.load.result
	}
	c.load.bytes += bytes
	before := c.load
	c.mu.Unlock()
	// Other clients may share the link. Over rpc a long timeout costs nothing, because the probe checks the attempt's own connection.
	if c.rpc[node] != nil && !resend.IsShort(before.bytes) {
		before.doublings = maxDoublings
	}
	a.timeout = c.timeoutAfter(before.doublings) - c.cfg.TryTimeout + resend.LongestTransfer(before.bytes)
	send := c.ask
	if a.timeout > 0 {
		send = c.askProbed
	}
	began := time.Now()
	response, err := send(ctx, node, a)
	took := time.Since(began)

	c.mu.Lock()
	defer c.mu.Unlock()
	c.load.bytes -= bytes
	if err == nil {
		c.choice.noteServed(node, a.cluster)
	}
	if a.verb == verbRead && err == nil {
		c.load.result = max(len(response), c.load.result/2)
	}
	if p := c.probes[probeKey{node: node}]; p != nil && !resend.IsShort(len(response)) {
		p.queued.Store(true)
	}
	switch {
	case took >= c.cfg.TryTimeout+a.timeout:
		c.load.doublings = max(c.load.doublings, min(before.doublings+1, maxDoublings))
	case err == nil && took < c.timeoutAfter(c.load.doublings)/4:
		c.load.doublings = max(c.load.doublings-1, 0)
	}
	return response, err
}

// errHung ends the waiting calls at a replica that has failed its probe.
var errHung = fmt.Errorf("%w: no response to a health probe", errUnreachable)

// probeKey keeps the two kinds of probes apart. The probe of waiting reads may be a read, which a saturated link delays.
type probeKey struct {
	node  coterie.NodeID
	reads bool
}

// probe checks one replica for all calls of a Client that wait there. Such a call cannot tell a hung replica from a
// quiet or busy one. The first call starts the probe, and the last call stops it.
type probe struct {
	alive   context.Context // ends when the replica has failed, or the last call has left
	end     context.CancelFunc
	done    chan struct{}            // closed when the goroutine has ended
	waiting map[context.Context]bool // the calls; guarded by Client.mu
	queued  atomic.Bool              // a long result has come, and the response to the probe may wait behind others
}

// askProbed is ask for a call that may wait. It gives up when the node fails its probe.
func (c *Client) askProbed(ctx context.Context, node coterie.NodeID, a ask) ([]byte, error) {
	during, cancel := context.WithCancel(ctx)
	defer cancel()
	key := probeKey{node, a.probed}
	p := c.joinProbe(during, key)
	defer c.leaveProbe(during, key, p)
	defer context.AfterFunc(p.alive, cancel)()
	response, err := c.ask(during, node, a)
	switch {
	case !errors.Is(err, context.Canceled) || p.alive.Err() == nil || ctx.Err() != nil:
		return response, err
	// errHung alone says that nothing was done. The caller would repeat a command that may be applied.
	case a.verb != verbRead && errors.Is(err, coterie.ErrUnknownOutcome):
		return nil, fmt.Errorf("consensus: %s fails its health probe: %w", node, coterie.ErrUnknownOutcome)
	}
	return nil, fmt.Errorf("consensus: %s is %w", node, errHung)
}

func (c *Client) joinProbe(ctx context.Context, key probeKey) *probe {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.probes[key]
	if p == nil || p.alive.Err() != nil {
		p = &probe{done: make(chan struct{}), waiting: map[context.Context]bool{}}
		p.alive, p.end = context.WithCancel(context.Background())
		c.probes[key] = p
		go c.runProbe(key, p, callopt.ProbeOf(ctx))
	}
	p.waiting[ctx] = true
	return p
}

func (c *Client) leaveProbe(ctx context.Context, key probeKey, p *probe) {
	c.mu.Lock()
	delete(p.waiting, ctx)
	last := len(p.waiting) == 0
	if last && c.probes[key] == p {
		delete(c.probes, key)
	}
	c.mu.Unlock()
	if last {
		p.end()
		<-p.done
	}
}

// probeContext has the token of a call that still waits. The token of the first call may have ended.
func (c *Client) probeContext(p *probe) context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	for call := range p.waiting {
		if token, set := callopt.TokenOf(call); set {
			return callopt.WithToken(p.alive, token)
		}
		break
	}
	return p.alive
}

// runProbe asks the node until it fails. The pause and the wait for the response together take one TryTimeout.
//
// A read also finds a stuck disk or state machine. A status finds only a silent process, but needs no query: an invented
// query could crash the user's state machine.
func (c *Client) runProbe(key probeKey, p *probe, query []byte) {
	defer close(p.done)
	defer p.end()
	a := ask{verb: verbStatus}
	if query != nil && key.reads {
		a = ask{verb: verbRead, body: query}
	}
	pause := c.cfg.TryTimeout / 4
	var standing standing
	for {
		select {
		case <-time.After(pause):
		case <-p.alive.Done():
			return
		}
		limited, cancel := context.WithTimeout(c.withGrace(c.probeContext(p)), c.cfg.TryTimeout-pause)
		p.queued.Store(false)
		response, err := c.ask(limited, key.node, a)
		failed := unanswered(err) && !p.queued.Load()
		if own := (coterie.Status{}); err == nil && !key.reads && json.Unmarshal(response, &own) == nil {
			failed = standing.leftBehind(own, c.otherStatuses(limited, key.node))
		}
		cancel()
		if failed {
			return
		}
	}
}

// standing follows the statuses of a probed replica. A replica that is cut off from its peers, or has a stuck disk, still gives
// its status. Only the statuses of the others show that the cluster has gone on without it.
type standing struct {
	applied uint64 // at the last probe
	others  uint64 // the highest Applied of the other replicas at the last probe
}

// leftBehind takes the statuses of one probe. It reports whether the others follow a later leader, or whether the replica has
// applied nothing since they were ahead of it.
func (s *standing) leftBehind(own coterie.Status, others []coterie.Status) bool {
	behind := own.Applied == s.applied && own.Applied < s.others
	*s = standing{applied: own.Applied}
	for _, other := range others {
		s.others = max(s.others, other.Applied)
		led := other.Leader != "" && other.Leader != own.ID
		behind = behind || led && (other.Term > own.Term || own.Leader == "")
	}
	return behind
}

// otherStatuses asks all replicas but one. A replica that does not respond soon has the zero Status.
func (c *Client) otherStatuses(ctx context.Context, except coterie.NodeID) []coterie.Status {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.TryTimeout/4)
	defer cancel()
	ctx = callopt.WithoutGrace(ctx) // a transfer from another replica must not delay the verdict
	statuses := make([]coterie.Status, len(c.nodes))
	var all sync.WaitGroup
	for i, node := range c.nodes {
		if node == except {
			continue
		}
		all.Go(func() { statuses[i], _ = c.statusOf(ctx, node) })
	}
	all.Wait()
	return statuses
}
