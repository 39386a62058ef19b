package twophase

import (
	"context"
	"errors"
	"math"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/txn/internal/coordinator"
)

// Work is lost when its participant restarts, and the participant cannot distinguish the lost work from later work. Run
// therefore asks each participant for its incarnation before the work begins, and Prepare repeats the response. A
// participant in another incarnation votes No. The number of a node's start is its incarnation.
//
// The question is an inquiry about a transaction of epoch 0, which never existed. A node without support for
// incarnations answers "aborted" to it, and thereby shows that it has none.

const (
	noIncarnation      = 0              // the node does not know incarnations
	unknownIncarnation = math.MaxUint64 // the node did not answer in time
)

// incarnationProbe is the transport of a node. It answers questions for the incarnation, and takes the responses, separately from
// the host, because a round of the host may take as long as a sync.
type incarnationProbe struct {
	coterie.Transport
	own     atomic.Uint64 // this node's incarnation; 0 until its journal has it
	resend  time.Duration // until a question is repeated
	timeout time.Duration // until the work begins without a response
	open    *coordinator.Admission
	listed  []coterie.NodeID // Config.Peers

	mu    sync.Mutex // guards the fields below
	peers map[coterie.NodeID]*peer
	gated map[coterie.NodeID]bool // the nodes that have sent a handshake, and so read envelopes
}

// peer is a participant as the greeter knows it. One question at a time is in flight to a participant, and its response
// serves all waiting callers.
type peer struct {
	incarnation uint64        // by the last response
	asked       uint64        // number of the last question
	answered    uint64        // number of the last question that was answered
	wanted      uint64        // number of the last question that a caller waits for
	unsent      error         // the result of sending the last question
	news        chan struct{} // closed at the next response; nil if no goroutine waits
}

func newIncarnationProbe(cfg Config) *incarnationProbe {
	return &incarnationProbe{
		Transport: cfg.Transport, resend: max(cfg.Resend/4, time.Millisecond), timeout: max(cfg.Resend, cfg.PrepareTimeout/10),
		open: coordinator.NewAdmission(cfg.MaxOpen, cfg.PrepareTimeout), listed: cfg.Peers.list(),
		peers: map[coterie.NodeID]*peer{}, gated: map[coterie.NodeID]bool{},
	}
}

// Receive implements coterie.Transport.
func (g *incarnationProbe) Receive(handle func(from coterie.NodeID, payload []byte)) {
	if handle == nil {
		g.Transport.Receive(nil)
		return
	}
	g.Transport.Receive(func(from coterie.NodeID, payload []byte) {
		if greeting.Is(payload) {
			g.noteHandshake(from)
		}
		if !g.take(from, payload) {
			handle(from, payload)
		}
	})
}

// maxHandshakes bounds the names in incarnationProbe.gated. A further node may get its first Prepare only by the repetition.
const maxHandshakes = 1 << 12

func (g *incarnationProbe) noteHandshake(from coterie.NodeID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.gated) < maxHandshakes {
		g.gated[from] = true
	}
}

func (g *incarnationProbe) hasGate(id coterie.NodeID) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.gated[id]
}

// take handles a message about an incarnation, and reports whether it was one.
func (g *incarnationProbe) take(from coterie.NodeID, payload []byte) bool {
	if len(payload) < 2 || payload[0] != format {
		return false
	}
	r := wire.NewReader(payload[2:])
	switch k := kind(payload[1]); k {
	case kindInquire:
		number, ok := questionNumber(r.Bytes(), g.LocalID())
		if !ok {
			return false
		}
		if own := g.own.Load(); own != 0 { // else the question comes again
			_ = g.Send(from, about(kindIncarnation, g.LocalID(), number, own))
		}
		return true
	case kindResponse, kindIncarnation:
		number, ok := questionNumber(r.Bytes(), from)
		if !ok {
			return false
		}
		incarnation := uint64(noIncarnation)
		if k == kindIncarnation {
			incarnation = r.Uvarint()
		}
		if r.Err() == nil {
			g.answered(from, number, incarnation)
		}
		return true
	default:
		return false
	}
}

// about is a message about the incarnation of a node: a question, or the response to it.
func about(k kind, node coterie.NodeID, number, incarnation uint64) []byte {
	var digits [20]byte
	n := strconv.AppendUint(digits[:0], number, 10)
	b := append(make([]byte, 0, 2+3+len(node)+3+len(n)+10), format, byte(k))
	b = wire.AppendUvarint(b, uint64(len(node)+3+len(n)))
	b = append(append(append(b, node...), "/0/"...), n...)
	if k == kindInquire {
		return wire.AppendBool(b, false)
	}
	return wire.AppendUvarint(b, incarnation)
}

// questionNumber returns the number of a question for the incarnation of a node, which stands in the place of an ID.
func questionNumber(id []byte, node coterie.NodeID) (number uint64, ok bool) {
	n := len(node)
	if len(id) < n+4 || string(id[:n]) != string(node) || string(id[n:n+3]) != "/0/" {
		return 0, false
	}
	number, err := strconv.ParseUint(string(id[n+3:]), 10, 64)
	return number, err == nil
}

// answered records a response, and asks the next question if a caller waits for it.
func (g *incarnationProbe) answered(from coterie.NodeID, number, incarnation uint64) {
	g.mu.Lock()
	p := g.peers[from]
	if p == nil || number != p.asked || number == p.answered {
		g.mu.Unlock()
		return
	}
	p.answered, p.incarnation = number, incarnation
	g.open.Heard(false, from)
	if p.news != nil {
		close(p.news)
		p.news = nil
	}
	next := p.wanted > p.asked
	if next {
		p.asked++
		number = p.asked
	}
	g.mu.Unlock()
	if next {
		g.question(from, number)
	}
}

func (g *incarnationProbe) question(to coterie.NodeID, number uint64) {
	err := g.Send(to, about(kindInquire, to, number, 0))
	g.mu.Lock()
	defer g.mu.Unlock()
	g.peers[to].unsent = err
}

// nobodyKnows takes the result of a Send. A listed node may be about to get its address.
func (g *incarnationProbe) nobodyKnows(n coterie.NodeID, err error) bool {
	return errors.Is(err, transport.ErrUnknownPeer) && !slices.Contains(g.listed, n)
}

// ask sets the work of each member to its current incarnation. For a member that does not answer in time it is the last
// known one. If other calls are in progress, ask yields before it sends, so that calls that are ready to run share the
// questions. It returns a member that has never answered and has no address, or "".
func (g *incarnationProbe) ask(ctx context.Context, members []member, crowded bool) (unknown coterie.NodeID) {
	// Until the responses are there, member.work is the number of the question that the member must answer.
	self := g.LocalID()
	g.mu.Lock()
	for i := range members {
		if m := &members[i]; m.node != self {
			m.work = g.want(m.node)
		}
	}
	if crowded {
		g.mu.Unlock()
		runtime.Gosched()
		g.mu.Lock()
	}
	defer g.mu.Unlock()
	for _, m := range members {
		if p := g.peers[m.node]; m.node != self && p.asked == p.answered && p.asked < m.work {
			p.asked++
			g.mu.Unlock()
			g.question(m.node, m.work)
			g.mu.Lock()
		}
	}
	end := time.Now().Add(g.timeout)
	for i := range members {
		m := &members[i]
		if m.node == self {
			m.work = g.own.Load()
			continue
		}
		m.work = g.await(ctx, m.node, m.work, end)
		if m.work == unknownIncarnation && errors.Is(g.peers[m.node].unsent, transport.ErrUnknownPeer) {
			return m.node
		}
	}
	return ""
}

// want returns the number of the next question to a node, and notes that a caller waits for it. A response that is on
// its way does not count, because it may be older than a restart. The caller holds mu.
func (g *incarnationProbe) want(n coterie.NodeID) uint64 {
	p := g.peers[n]
	if p == nil {
		p = &peer{incarnation: unknownIncarnation}
		g.peers[n] = p
	}
	p.wanted = p.asked + 1
	g.open.Await(false, n)
	return p.wanted
}

// await waits for the response to a question, and repeats the one in flight. The caller holds mu, which await releases
// while it waits.
func (g *incarnationProbe) await(ctx context.Context, n coterie.NodeID, number uint64, end time.Time) uint64 {
	p := g.peers[n]
	if asked := p.asked; p.unsent != nil { // the node may have got an address since
		g.mu.Unlock()
		g.question(n, asked)
		g.mu.Lock()
	}
	for p.answered < number && !g.nobodyKnows(n, p.unsent) {
		left := time.Until(end)
		if left <= 0 || ctx.Err() != nil {
			break
		}
		if p.news == nil {
			p.news = make(chan struct{})
		}
		news, asked := p.news, p.asked
		g.mu.Unlock()
		timer := time.NewTimer(min(left, g.resend))
		select {
		case <-news:
		case <-ctx.Done():
		case <-timer.C:
			g.question(n, asked)
		}
		timer.Stop()
		g.mu.Lock()
	}
	return p.incarnation
}
