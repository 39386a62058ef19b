package tcp

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/transport/internal/diagnose"
)

// errRejected is returned when the peer rejects this node.
var errRejected = errors.New("rejected by the peer")

// peer is the sending side of this node to another: a queue, and the goroutine that connects and writes.
type peer struct {
	t       *Transport
	id      coterie.NodeID
	queue   *queue
	running atomic.Bool // the goroutine runs
	// unwanted is set when LocatePeer has left only the owner's address. The next failure then drops the queue, because a
	// removed node would otherwise be dialled forever.
	unwanted atomic.Bool

	ctx  context.Context // ends with the peer, or the Transport
	stop context.CancelFunc
	rush chan struct{}         // has an element when a pause before the next attempt should end; of capacity 1
	most atomic.Uint64         // bytes of a payload that the peer takes; 0 if that is not known
	full atomic.Pointer[error] // why the peer rejected the last connection, if it has too many; nil else

	lost     time.Time // since when no connection could be made, zero while there is one; used by the peer's goroutine
	broke    bool      // the last connection has broken; used by the peer's goroutine
	failures int       // pauses since the last lasting connection; used by the peer's goroutine
	reported uint64    // the queue's count of dropped frames that needs no further warning; used by the peer's goroutine

	expiry *time.Timer // withdraws contacted; guarded by t.mu

	mu        sync.Mutex         // guards the fields below
	address   string             // the candidate that is dialled
	owners    string             // the address from Config.Peers or SetPeer; may be empty
	located   []string           // the addresses from LocatePeer
	contacted string             // the address from a recent first contact; may be empty
	leave     context.CancelFunc // ends the current connection or attempt
	departed  time.Time          // the time from SetDeparted; zero without the mark
	hurried   bool               // hurry was called since the last dial began
	alarm     *time.Timer        // starts the goroutine after a rest; nil if there is no rest
}

func newPeer(t *Transport, id coterie.NodeID, address string) *peer {
	p := &peer{t: t, id: id, queue: newQueue(t.cfg.QueueBytes), address: address, owners: address, rush: make(chan struct{}, 1)}
	p.ctx, p.stop = context.WithCancel(t.ctx)
	return p
}

// move sets the owner's address, and changes to it.
func (p *peer) move(address string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.owners = address
	p.use(address)
}

// locate replaces the addresses from LocatePeer. It reports whether the peer still has an address.
func (p *peer) locate(addresses []string, moved bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.located = addresses
	p.unwanted.Store(len(addresses) == 0)
	return p.choose(moved && len(addresses) > 0)
}

// choose changes to the first candidate if the peer has moved, or if the current address was withdrawn. It reports
// whether there is a candidate. The caller holds p.mu.
func (p *peer) choose(moved bool) bool {
	all := p.candidates()
	if len(all) > 0 && (moved || !slices.Contains(all, p.address)) {
		p.use(all[0])
	}
	return len(all) > 0
}

// candidates returns all addresses of the peer. The caller holds p.mu.
func (p *peer) candidates() []string {
	all := slices.Clip(p.located)
	for _, address := range [...]string{p.owners, p.contacted} {
		if address != "" && !slices.Contains(all, address) {
			all = append(all, address)
		}
	}
	return all
}

// skip changes from an address that has failed to the next candidate. It returns the number of candidates.
func (p *peer) skip(failed string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := p.candidates()
	if i := slices.Index(all, failed); i >= 0 && p.address == failed {
		p.address = all[(i+1)%len(all)]
	}
	return len(all)
}

// use makes the peer leave the connection to its old address. The caller holds p.mu.
func (p *peer) use(address string) {
	if p.address == address {
		return
	}
	p.address = address
	if p.leave != nil {
		p.leave()
	}
	p.hurry()
}

// hurry ends a pause between attempts to connect, or a rest. The caller holds p.mu.
func (p *peer) hurry() {
	p.hurried = true
	if p.alarm != nil {
		p.alarm.Reset(0)
	}
	select {
	case p.rush <- struct{}{}:
	default:
	}
}

// attempt returns the data for the next attempt: a context that move ends, and the current address.
func (p *peer) attempt() (context.Context, context.CancelFunc, string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	ctx, cancel := context.WithCancel(p.ctx)
	p.leave = cancel
	p.hurried = false
	p.stopAlarm()
	return ctx, cancel, p.address
}

// run connects, writes, and connects again when that fails. It ends when there is no connection and no dial is due.
func (p *peer) run() {
	defer p.t.wg.Done()
	for {
		tried := p.queue.pushed()
		p.tryCandidates()
		if p.park(tried) {
			return
		}
	}
}

// tryCandidates dials each address once, uses a connection until it breaks, and then pauses.
func (p *peer) tryCandidates() {
	for skipped := 1; p.ctx.Err() == nil && !p.queue.empty(); skipped++ {
		ctx, cancel, address := p.attempt()
		began := time.Now()
		connected, err := p.connectAndWrite(ctx, address)
		moved := ctx.Err() != nil
		cancel()
		p.logDropped()
		if moved || time.Since(began) > p.t.cfg.MaxBackoff {
			p.failures = 0 // only a connection that lasts resets the count
		}
		if moved {
			return
		}
		if !connected {
			p.logFailure(address, err)
		}
		if !connected && skipped < p.skip(address) {
			continue
		}
		if p.unwanted.Swap(false) {
			p.queue.dropAll()
			p.reported = p.queue.droppedFrames() // nobody wants these payloads any more
		}
		p.pause(p.failures)
		p.failures++
		return
	}
}

// pause waits before the next attempt. The pause grows with each failure. It has jitter, so that the peers of a
// restarted node do not all come back in the same instant.
func (p *peer) pause(failures int) {
	timer := time.NewTimer(backoff.Policy{First: p.t.cfg.MinBackoff, Longest: p.t.cfg.MaxBackoff}.Pause(failures))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-p.rush:
	case <-p.ctx.Done():
	}
}

// connectAndWrite makes a connection and writes to it until it breaks or ctx is done.
func (p *peer) connectAndWrite(ctx context.Context, address string) (connected bool, err error) {
	t := p.t
	out, err := p.connect(ctx, address)
	p.full.Store(nil)
	p.most.Store(0)
	if err != nil {
		if full := err; errors.Is(full, coterie.ErrOverloaded) {
			p.full.Store(&full)
		}
		return false, err
	}
	p.logConnected(address)
	for out != nil {
		out, err = p.exchange(ctx, out)
	}
	if ctx.Err() == nil {
		p.broke = true
		t.counters.broken.Add(1)
		t.counters.countStream(err)
		t.cfg.Log.Info("tcp: peer lost", "node", t.cfg.ID, "peer", p.id, "address", address, "error", err)
	}
	return true, err
}

func (p *peer) logConnected(address string) {
	what := "tcp: peer connected"
	if p.broke || !p.lost.IsZero() {
		what = "tcp: peer found again"
	}
	p.lost, p.broke = time.Time{}, false
	p.t.cfg.Log.Info(what, "node", p.t.cfg.ID, "peer", p.id, "address", address)
}

// logDropped warns, rarely, if the queue has overflowed. The peer's goroutine calls it, because a slow log must not block Send.
func (p *peer) logDropped() {
	dropped := p.queue.droppedFrames()
	if dropped > p.reported && p.t.warnDropped(p.id, dropped-p.reported) {
		p.reported = dropped
	}
}

// warnDropped logs that a queue has overflowed, unless it has done so lately for this peer. It reports whether it has logged.
func (t *Transport) warnDropped(to coterie.NodeID, payloads uint64) bool {
	due := t.drops.Due(string(to))
	if due {
		t.cfg.Log.Warn("tcp: payloads dropped, because the queue for a slow or absent peer is full; see Config.QueueBytes",
			"node", t.cfg.ID, "peer", to, "payloads", payloads, "limit", t.cfg.QueueBytes)
	}
	return due
}

// absentPauses is how long a peer may be out of reach without a warning, in units of Config.MaxBackoff: a minute by default.
// Nodes restart, and do not start at the same moment.
const absentPauses = 60

// logFailure warns, rarely, of a peer that rejects this node, that is not a node, or that stays out of reach.
func (p *peer) logFailure(address string, err error) {
	if p.lost.IsZero() {
		p.lost = time.Now()
	}
	level := slog.LevelDebug
	lasts := isMistake(err) || time.Since(p.lost) >= absentPauses*valid.Clamp(p.t.cfg.MaxBackoff, absentPauses)
	p.mu.Lock()
	expected := p.rest() > 0 // a peer that departed long ago is no news
	p.mu.Unlock()
	if lasts && !expected && p.t.notices.Due("reach "+string(p.id)) {
		level = slog.LevelWarn
	}
	p.t.cfg.Log.Log(p.t.ctx, level, "tcp: peer cannot be reached", "node", p.t.cfg.ID, "peer", p.id, "address", address,
		"since", p.lost, "error", err)
}

// isMistake reports whether the error of a dial will not pass by itself.
func isMistake(err error) bool { return errors.Is(err, errRejected) || diagnose.Certain(err) }
