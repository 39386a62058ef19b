package dht

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

const (
	sends       = 8    // how often a request goes out
	maxMet      = 32   // the nodes that are remembered beside the table
	maxLookups  = 256  // the open lookups of the user
	maxRequests = 1024 // the requests of one lookup; also the open requests at which probes stop
)

// rules is the part in which the protocols differ.
type rules interface {
	maxContacts() int                       // the limit of one message
	serve(from contact, m *message) message // answers a request
	lookup(key Key, done result)
	join(via contact, done func()) // looks for the node's own place; in a member this unites two networks
	check()                        // runs each Interval
	refresh() []func(done func())  // returns the steps of a repair of the whole table
	lost(c contact)                // removes a silent node
}

// result takes the end of a lookup. No nodes mean a failure.
type result func(nodes []contact, hops int)

// request waits for a response. then gets nil if the receiver stays silent.
type request struct {
	to      contact
	message message
	sent    int
	due     time.Time
	then    func(*message)
}

// peer is the common part of the Cores: requests, timers and the search hop by hop.
type peer struct {
	cfg       Config
	rules     rules
	terms     terms
	self      contact
	bootstrap []contact // without the node itself; the next one to try is first
	met       []contact // nodes that gave a response or were named in one; the next one to revisit is first
	out       coterie.Outbox
	random    rand.PCG
	requests  []*request // in the order of their due times

	now, checkAt, refreshAt                    time.Time
	initialMember, joined, joining, refreshing bool
	started, ended, dropped                    uint64
}

func (p *peer) init(cfg Config, r rules, letter byte, size int) error {
	err := cfg.complete(size)
	*p = peer{cfg: cfg, rules: r, terms: terms{letter, byte(cfg.Size), byte(cfg.Dimensions)}, self: contactOf(cfg.ID)}
	for _, id := range cfg.Bootstrap {
		if id == cfg.ID {
			p.initialMember, p.joined = true, true
		} else {
			p.bootstrap = append(p.bootstrap, contactOf(id))
		}
	}
	return err
}

// Lookup implements [Core].
func (p *peer) Lookup(now time.Time, key Key) (uint64, error) {
	return p.start(now, key, p.rules.lookup)
}

func (p *peer) start(now time.Time, key Key, lookup func(Key, result)) (uint64, error) {
	if !p.joined {
		return 0, ErrNotJoined
	}
	if p.started-p.ended >= maxLookups {
		return 0, fmt.Errorf("dht: %d lookups are open: %w", maxLookups, coterie.ErrOverloaded)
	}
	number := p.started + 1
	p.now, p.started = now, number
	lookup(key, func(nodes []contact, hops int) {
		p.ended++
		p.out.Emit(Found{number, key, names(nodes), hops})
	})
	return number, nil
}

// Dropped implements [Core].
func (p *peer) Dropped() uint64 { return p.dropped }

// Replay rejects every record, because the node saves none.
func (p *peer) Replay([]byte) error {
	return errors.New("dht: the journal belongs to another protocol")
}

// Step implements [coterie.Core]. A node answers no request before it has joined, so that its previous incarnation counts as dead.
func (p *peer) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	m, err := p.decode(payload)
	if badName(from) {
		err = errors.New("dht: the sender's name is empty or too long")
	}
	if err != nil {
		p.dropped++
		return err
	}
	p.now = now
	if m.kind == response {
		if i := slices.IndexFunc(p.requests, func(r *request) bool { return r.message.number == m.number && r.to.id == from }); i >= 0 {
			r := p.take(i)
			p.remember(r.to)
			p.remember(m.contacts...)
			r.then(m)
		}
	} else if p.joined {
		reply := p.rules.serve(contactOf(from), m)
		reply.kind, reply.number = response, m.number
		p.out.Send(from, reply.encode(p.terms))
	}
	return nil
}

// Tick implements [coterie.Core].
func (p *peer) Tick(now time.Time) {
	if p.now = now; p.checkAt.IsZero() { // With the time, a response to a previous incarnation fits no request.
		p.random.Seed(p.cfg.Seed^uint64(p.self.place), uint64(now.UnixNano()))
	}
	for len(p.requests) > 0 && !now.Before(p.requests[0].due) {
		if r := p.take(0); r.sent < sends {
			p.send(r)
		} else {
			p.met = remove(p.met, r.to)
			p.rules.lost(r.to)
			r.then(nil)
		}
	}
	if now.Before(p.checkAt) {
		return
	}
	p.checkAt = now.Add(p.cfg.Interval)
	if !p.joined {
		p.rejoin()
		return
	}
	p.rules.check()
	if !now.Before(p.refreshAt) && !p.refreshing {
		p.refreshAt = now.Add(p.cfg.Refresh)
		p.rejoin()
		p.revisit()
		p.repair(p.rules.refresh())
	}
}

// Ready implements [coterie.Core].
func (p *peer) Ready() coterie.Ready {
	p.out.Wake(p.checkAt)
	if len(p.requests) > 0 {
		p.out.Wake(p.requests[0].due)
	}
	return p.out.Take()
}

func (p *peer) rejoin() {
	if !p.joining && len(p.bootstrap) > 0 {
		via := p.bootstrap[0]
		p.joining, p.bootstrap = true, append(p.bootstrap[1:], via)
		p.rules.join(via, func() { p.joining = false })
	}
}

func (p *peer) remember(contacts ...contact) {
	for _, c := range contacts {
		if len(p.met) < maxMet && c != p.self && !slices.Contains(p.met, c) {
			p.met = append(p.met, c)
		}
	}
}

// revisit joins through a live node that it remembers. After many crashes it may be in another part of the network.
func (p *peer) revisit() {
	if len(p.met) == 0 {
		return
	}
	via := p.met[0]
	p.met = append(p.met[1:], via)
	p.probe(via, message{kind: ping}, func(m *message) {
		if m == nil {
			p.revisit()
		} else {
			p.rules.join(via, func() {})
		}
	})
}

// repair runs the steps one after another.
func (p *peer) repair(steps []func(done func())) {
	if p.refreshing = len(steps) > 0; p.refreshing {
		steps[0](func() { p.repair(steps[1:]) })
	}
}

func (p *peer) ask(to contact, m message, then func(*message)) {
	m.number = p.random.Uint64()
	p.send(&request{to: to, message: m, then: then})
}

// probe is an ask for maintenance. It does nothing while an equal probe is open, or too many requests.
func (p *peer) probe(to contact, m message, then func(*message)) {
	if len(p.requests) < maxRequests && !slices.ContainsFunc(p.requests, func(r *request) bool { return r.to == to && r.message.kind == m.kind }) {
		p.ask(to, m, then)
	}
}

func (p *peer) send(r *request) {
	r.sent, r.due = r.sent+1, p.now.Add(p.cfg.Timeout/sends)
	p.requests = append(p.requests, r)
	p.out.Send(r.to.id, r.message.encode(p.terms))
}

func (p *peer) take(i int) *request {
	r := p.requests[i]
	p.requests = slices.Delete(p.requests, i, i+1)
	return r
}

// route follows each node's best hop toward the key, until a node gives a final response. After a silent node it takes
// the next best hop. done gets the path from the first node to the final one, and the contacts of the final response.
// The path is empty if no hop is left.
func (p *peer) route(first contact, key Key, done func(path, contacts []contact)) {
	var (
		path    []contact
		choices = [][]contact{{first}} // for each node of the path and for the next hop, the nodes that were not tried
		asked   = map[contact]bool{}
		step    func()
	)
	step = func() {
		i := slices.IndexFunc(choices[len(path)], func(c contact) bool { return !asked[c] })
		if len(asked) == maxRequests || i < 0 && len(path) == 0 {
			done(nil, nil)
			return
		} else if i < 0 {
			path, choices = path[:len(path)-1], choices[:len(path)]
			step()
			return
		}
		to := choices[len(path)][i]
		asked[to] = true
		p.ask(to, message{kind: find, key: key}, func(m *message) {
			if m != nil {
				path, choices = append(path, to), append(choices, m.contacts)
			}
			if m != nil && m.final {
				done(path, m.contacts)
			} else {
				step()
			}
		})
	}
	step()
}

// lookup finds the node at which the route ends.
func (p *peer) lookup(key Key, done result) {
	p.route(p.self, key, func(path, _ []contact) {
		hops := max(len(path)-1, 0)
		done(path[hops:], hops)
	})
}
