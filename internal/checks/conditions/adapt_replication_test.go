package conditions

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/membership/heartbeat"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/quorum"
	"github.com/coterie-go/coterie/quorum/abd"
	"github.com/coterie-go/coterie/replication/broadcast"
	"github.com/coterie-go/coterie/replication/chain"
	"github.com/coterie-go/coterie/replication/dgc"
	"github.com/coterie-go/coterie/replication/leaderless"
	"github.com/coterie-go/coterie/replication/primarybackup"
)

// views is the state of a master that never fails.
type views struct {
	mu sync.Mutex
	coterie.StateMachine
}

// master is the way of one node to the views. A node that hears nobody does not reach them.
type master struct {
	*views
	from *process
}

func (m master) call(ctx context.Context, f func()) error {
	g := m.from.group
	time.Sleep(2 * g.delay)
	if !slices.Contains(g.reachable(), m.from.id) || g.isSevered() {
		return errors.Join(coterie.ErrNoQuorum, ctx.Err())
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
	return nil
}

func (m master) Propose(ctx context.Context, command []byte) (result []byte, err error) {
	err = m.call(ctx, func() { result = m.Apply(coterie.Entry{Time: time.Now(), Command: command}) })
	return result, err
}

func (m master) Read(ctx context.Context, query []byte) (result []byte, err error) {
	lost := m.call(ctx, func() { result, err = m.Query(query) })
	return result, errors.Join(lost, err)
}

func (master) Status() coterie.Status { return coterie.Status{} }
func (master) Close() error           { return nil }

type closingDetector interface {
	coterie.Detector
	Close() error
}

// startDetector prefers heartbeat, whose members are fixed.
func startDetector(p *process) closingDetector {
	if p.changing {
		return must(swim.Start(swim.Config{ID: p.id, Group: p.group.name, Seeds: without(p.peers, p.id), Transport: p.link(1), Seed: p.seed}))
	}
	return must(heartbeat.Start(heartbeat.Config{ID: p.id, Members: p.peers, Transport: p.link(1), Seed: p.seed}))
}

// withDetector gives a replica a failure detector on the second transport of its process.
func withDetector[R replica](open func(*process, coterie.StateMachine, coterie.Detector) (R, error)) func(*process) (*node, error) {
	return func(p *process) (*node, error) {
		detector := startDetector(p)
		n, err := onReplica(func(p *process, sm coterie.StateMachine) (R, error) { return open(p, sm, detector) })(p)
		if err != nil {
			return nil, errors.Join(err, detector.Close())
		}
		closeReplica := n.close
		n.close = func() error { return errors.Join(closeReplica(), detector.Close()) }
		return n, nil
	}
}

var chainAdapter = adapter{
	name: "replication/chain", has: replicated | procedure, settings: storeSettings,
	swap: swapChain, adminCalls: chainCalls, hops: 3, compactBytes: 4 * smallLog,
	start: withDetector(func(p *process, sm coterie.StateMachine, detector coterie.Detector) (*chain.Node, error) {
		shared := beside(p, func() *views { return &views{StateMachine: must(chain.NewMaster(p.peers...))} })
		return chain.Start(lifted(p.lifter, chain.Config{
			ID: p.id, View: pick(!p.joining, chain.View{Epoch: 1, Chain: p.peers}), StateMachine: p.wrapMachine(sm),
			Transport: p.link(0), Journal: p.journal(), Snapshots: p.snapshots(),
			Log: p.log, Seed: p.seed, Clock: p.clock, Master: master{shared, p}, Join: true, Detector: detector,
			SnapshotBytes: tuned(p, small, "SnapshotBytes", 4*smallLog),
		}))
	}),
}

var backupAdapter = adapter{
	name: "replication/primarybackup", has: replicated | procedure, settings: storeSettings,
	swap: swapBackup, adminCalls: backupCalls,
	start: withDetector(func(p *process, sm coterie.StateMachine, detector coterie.Detector) (*primarybackup.Node, error) {
		shared := beside(p, func() *views { return &views{StateMachine: &primarybackup.Views{}} })
		return primarybackup.Start(lifted(p.lifter, primarybackup.Config{
			ID: p.id, Initial: pick(!p.joining, primarybackup.View{Epoch: 1, Primary: p.peers[0], Backups: p.peers[1:]}), StateMachine: p.wrapMachine(sm),
			Transport: p.link(0), Journal: p.journal(), Snapshots: p.snapshots(), Log: p.log, Seed: p.seed, Clock: p.clock,
			Master: master{shared, p}, Detector: detector, SnapshotBytes: tuned(p, small, "SnapshotBytes", smallLog), RetainBytes: tuned(p, small, "RetainBytes", smallLog),
		}))
	}),
}

var abdAdapter = adapter{
	name: "quorum/abd", has: peers | journal | state | values | procedure, settings: []string{"System"}, compactBytes: 4 << 20,
	start: func(p *process) (*node, error) {
		system := must(quorum.Symmetric(quorum.Majority(p.peers...)))
		if p.setting == "System" {
			system = onlyOne(p)
		}
		n, err := abd.Start(lifted(p.lifter, abd.Config{
			ID: p.id, System: system, Transport: p.link(0), Journal: p.journal(), Log: p.log, Seed: p.seed, AcceptJournal: acceptJournal(p),
		}))
		if err != nil {
			return nil, err
		}
		return &node{close: n.Close, err: n.Err, write: n.Write, read: func(ctx context.Context, key string) (string, error) {
			value, err := n.Read(ctx, key)
			return brief(value), err
		}}, nil
	},
}

func ringOf(ids []id) *hashring.Table[id] {
	return must(hashring.New(hashring.Config[id]{Partitions: 16}, ids...))
}

var leaderlessAdapter = adapter{
	name: "replication/leaderless", has: peers | journal | state | values | wallClock | regular | procedure, settings: []string{"N"},
	swap: swapInRing, adminCalls: leaderlessCalls, pastMemberBytes: 16, compactBytes: 1 << 20,
	start: func(p *process) (*node, error) {
		n, err := leaderless.Start(lifted(p.lifter, leaderless.Config{
			ID: p.id, Ring: ringOf(p.peers), N: pick(p.setting == "N", 1) + tuned(p, replaced, "N", 5), // row 9 takes two faults
			AcceptJournal: acceptJournal(p),
			Transport:     p.link(0), Journal: p.journal(), Log: p.log, Seed: p.seed, Clock: p.clock, MaxHintBytes: tuned(p, small, "MaxHintBytes", smallLog),
			Grace: tuned(p, aged, "Grace", longestTime), SyncEvery: tuned(p, aged, "SyncEvery", longestTime/6),
			Merge: func(_ string, a, b []byte) []byte { return []byte(max(string(a), string(b))) },
		}))
		if err != nil {
			return nil, err
		}
		c := n.With(leaderless.Quorum{})
		return &node{
			close: n.Close, err: n.Err, api: n,
			write: func(ctx context.Context, key string, value []byte) error { return c.Put(ctx, key, value, nil) },
			read: func(ctx context.Context, key string) (string, error) {
				value, err := c.Get(ctx, key)
				return brief(bytes.Join(value.Siblings, nil)), err
			},
			remove: func(ctx context.Context, key string) error {
				value, err := c.Get(ctx, key)
				if err != nil || len(value.Siblings) == 0 {
					return err
				}
				return c.Delete(ctx, key, value.Context)
			},
			rejects: func(ctx context.Context) ([]id, error) {
				s, err := n.Status(ctx)
				return s.Refused, err
			},
		}, nil
	},
	replace: underNewName(swapInRing),
}

// underNewName makes the procedure for a lost disk from a membership change.
func underNewName(swap func(*group, replacement) error) func(*group, id) error {
	return func(g *group, lost id) error { return swap(g, g.rename(lost, "z")) }
}

// swapInRing does the steps of leaderless.Placement.
func swapInRing(g *group, r replacement) error {
	before, after := r.before, r.after
	g.ids = before
	g.start(r.fresh)
	g.ids = after
	onAll := func(f func(context.Context, *leaderless.Node) error) error { return operate(g, g.up(), f) }
	place := func(ring, also []id) error {
		return onAll(func(ctx context.Context, n *leaderless.Node) error {
			return n.SetPlacement(ctx, leaderless.Placement{Ring: ringOf(ring), Also: pick(also != nil, ringOf(also))})
		})
	}
	return errors.Join(place(before, after), onAll(func(ctx context.Context, n *leaderless.Node) error {
		s, err := n.Status(ctx)
		return errors.Join(err, n.Sync(ctx), pick(len(s.SyncedWith) < len(g.up())-1, errors.New("a peer has not synced")))
	}), place(after, before), place(after, nil))
}

// message joins a key and a value for packages that carry plain bytes.
func message(key string, value []byte) []byte { return append([]byte(key+"="), value...) }

// split returns the key and the brief value of a message.
func split(message []byte) (key, value string) {
	k, v, _ := bytes.Cut(message, []byte("="))
	return string(k), brief(v)
}

// newest returns the greatest value of a key in a text of messages that have semicolons between them.
func newest(text, key string) (value string) {
	for m := range strings.SplitSeq(text, ";") {
		if v, found := strings.CutPrefix(m, key+"="); found {
			value = max(value, v)
		}
	}
	return value
}

// A broadcast counts as acknowledged when its sender has delivered it.
var broadcastAdapter = adapter{
	name: "replication/broadcast", has: peers | journal | values | procedure | eventual, settings: []string{"Order", alone},
	swap: swapBroadcast, compactBytes: 1 << 20,
	start: func(p *process) (*node, error) {
		var own sync.Map // numbers of this node's delivered messages
		order := broadcast.Total
		if p.setting == "Order" {
			order = broadcast.FIFO
		}
		n, err := broadcast.Start(lifted(p.lifter, broadcast.Config{
			ID: p.id, Peers: p.peers, Order: order, Transport: p.link(0), Journal: p.journal(), Log: p.log, Seed: p.seed,
			FormerPeers: *beside(p, func() *[][]id { return new([][]id) }), ElectionTimeout: slowTimeout(p, "ElectionTimeout"),
			MaxMessage: tuned(p, small, "MaxMessage", 2*smallLog), MaxBytes: tuned(p, small, "MaxBytes", 5*smallLog*len(p.peers)),
			Handle: func(event any) {
				if d, ok := event.(broadcast.Delivered); ok {
					key, value := split(d.Payload)
					if order == broadcast.Total { // the nodes then agree only if they deliver in one order
						p.disk.change(func() { p.disk.keys[key] = value })
					} else {
						p.disk.note(key, value)
					}
					if d.From == p.id {
						own.Store(d.Number, true)
					}
				}
			},
		}))
		if err != nil {
			return nil, err
		}
		return &node{
			close: n.Close, err: n.Err, api: n,
			read: func(_ context.Context, key string) (string, error) { return p.disk.noted(key), n.Err() },
			write: func(ctx context.Context, key string, value []byte) error {
				number, err := n.Broadcast(ctx, message(key, value))
				for pause := time.Millisecond; err == nil; pause += pause / 4 {
					if _, delivered := own.LoadAndDelete(number); delivered {
						break
					}
					select {
					case <-time.After(pause):
					case <-ctx.Done():
						err = ctx.Err()
					case <-n.Done():
						err = errors.Join(coterie.ErrClosed, n.Err())
					}
				}
				return err
			},
		}, nil
	},
	restore: func(g *group, ids []id) error { // a new group, on the application's state from the newest copy
		fresh := emptyDirectory()
		fresh.keys = g.directories[ids[len(ids)-1]].keys
		for _, n := range ids {
			g.directories[n] = fresh
		}
		g.start(ids...)
		return nil
	},
	replace: underNewName(swapBroadcast),
}

func swapBroadcast(g *group, r replacement) error {
	running := without(g.up(), r.old)
	g.kill(g.up()...)
	former := g.outside.(*[][]id)
	*former = append(*former, r.before)
	fresh := emptyDirectory()
	fresh.keys = g.directories[running[0]].keys // a new member gets only the later messages, so the application copies its state
	g.directories[r.fresh] = fresh
	for _, n := range append(running, r.fresh) {
		if err := g.try(n); err != nil {
			return err
		}
	}
	return nil
}

// A write of dgc creates an object, and gives each node a reference. No node drops one, so no object may be freed.
var dgcAdapter = adapter{
	name: "replication/dgc", has: peers | journal | eventual | direct | further, settings: []string{"Method", alone},
	start: func(p *process) (*node, error) {
		objects := beside(p, func() *sync.Map { return new(sync.Map) }) // from a dgc.ID to its key and value
		n, err := dgc.Start(lifted(p.lifter, dgc.Config{
			ID: p.id, Members: p.peers, Group: groupName(p), Method: pick(p.setting == "Method", dgc.Generational),
			Transport: p.link(0), Journal: p.journal(), Log: p.log, AcceptJournal: acceptJournal(p),
			Handle: func(event any) {
				if freed, ok := event.(dgc.Freed); ok {
					p.group.trial.wrong("%v is freed while nodes hold it", freed.Object)
				}
			},
		}))
		if err != nil {
			return nil, err
		}
		write := func(ctx context.Context, key string, value []byte) error {
			var object dgc.ID
			err := n.Do(ctx, func(c *dgc.Core) (err error) {
				object = c.Create()
				for _, peer := range without(p.peers, p.id) {
					err = errors.Join(err, c.Send(peer, object, nil))
				}
				return err
			})
			if err != nil {
				return err
			}
			if earlier, taken := objects.LoadOrStore(object, key+"="+brief(value)); taken {
				p.group.trial.wrong("the object of %q gets the ID of the live object of %q", key, earlier)
			}
			return nil
		}
		read := func(ctx context.Context, key string) (found string, err error) {
			err = n.Do(ctx, func(c *dgc.Core) error {
				for object := range c.Roots() {
					if m, known := objects.Load(object); known {
						found = max(found, newest(m.(string), key))
					}
				}
				return nil
			})
			return found, err
		}
		sweep := func(ctx context.Context) error {
			garbage, err := n.Sweep(ctx)
			return errors.Join(err, pick(len(garbage) > 0, fmt.Errorf("a sweep calls the live objects %v garbage", garbage)))
		}
		return &node{close: n.Close, err: n.Err, write: write, read: read, calls: map[string]func(context.Context) error{"Sweep": sweep}}, nil
	},
}
