package conditions

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func TestRow01SlowLinksAndDisks(t *testing.T) { runRow(t, slowRow, true) }
func TestRow02KilledNode(t *testing.T)        { runRow(t, killRow, true) }
func TestRow03BrokenLink(t *testing.T)        { runRow(t, linkRow, true) }
func TestRow06WrongAddress(t *testing.T)      { runRow(t, addressRow, true) }
func TestRow08BadInput(t *testing.T)          { runRow(t, inputRow, true) }

var slowRow = row{
	1, "Slow links and disks", far,
	"A round trip takes 300 ms, and a sync 150 ms.",
	"Each node takes a write within 10 s, and within 30 s after a restart of all nodes.",
	always(scenario{"writes", 0, func(g *group) {
		g.slow()
		g.begin()
		for i := range 2 {
			g.progress(10*time.Second, fmt.Sprint("slow", i), g.ids...)
		}
	}}, scenario{"restart", journal, func(g *group) {
		g.slow()
		g.restart(g.begin()...)
		g.progress(maxWait, "restarted", g.ids...)
	}}, scenario{"other calls", further, func(g *group) {
		g.slow()
		g.begin()
		g.otherCalls()
	}}),
}

func (g *group) slow() {
	g.delay, g.sync = 150*time.Millisecond, 150*time.Millisecond
	g.tuning |= far
}

// otherCalls demands that the further calls of each node succeed, there or at the node that the error names.
func (g *group) otherCalls() {
	for _, n := range g.up() {
		for _, name := range slices.Sorted(maps.Keys(g.process(n).node.calls)) {
			if err := g.ask(n, func(ctx context.Context, at *node) error { return at.calls[name](ctx) }); err != nil {
				fail("%s at %s: %v", name, n, err)
			}
		}
	}
}

var killRow = row{
	2, "A killed node", far,
	"A node is killed while clients work, and its connections close.",
	"Each other node takes a write within 15 s, or within 30 s on slow links and disks.",
	always(
		scenario{"leader", peers, func(g *group) { g.survives(g.begin()[0], 15*time.Second) }},
		scenario{"follower", peers, func(g *group) { g.survives(g.begin()[1], 15*time.Second) }},
		scenario{"slow leader", peers, func(g *group) { g.slow(); g.survives(g.begin()[0], 30*time.Second) }},
	),
}

func (g *group) survives(victim id, limit time.Duration) {
	defer g.busy(g.up()...)()
	time.Sleep(g.delay) // the first calls are in flight
	g.kill(victim)
	err := each(g.up(), func(n id) error {
		return retry(limit, func() error {
			if alive := g.process(n).node.alive; alive != nil && !slices.Equal(alive(), g.up()) {
				return fmt.Errorf("the live members seem to be %v", alive())
			}
			return g.put(n, "after-"+string(n), tiny)
		})
	})
	if err != nil {
		fail("no progress within %v after the end of %s: %v", limit, victim, err)
	}
}

// latencyFactor is how much slower a write may be beside a broken link.
const latencyFactor = 5

var linkRow = row{
	3, "A broken link", 0,
	"One link is cut or works one way only, or a node hears nobody. " +
		"Or the leader is cut off, and its peers notice first: by closed connections, or by a shorter `ElectionTimeout`. The fault stays.",
	"After 15 s no write fails at the other nodes, and the median takes at most 5 times as long as before. " +
		"A replaced leader serves no stale read, unless reads are eventual.",
	always(
		brokenLink("cut", func(g *group, a, b id) []id { g.drop(a, b); g.drop(b, a); return []id{a, b} }),
		brokenLink("from the leader", func(g *group, a, b id) []id { g.drop(a, b); return []id{a, b} }),
		brokenLink("to the leader", func(g *group, a, b id) []id { g.drop(b, a); return []id{a, b} }),
		brokenLink("deaf leader", func(g *group, a, _ id) []id { g.deafen(a); return []id{a} }),
		brokenLink("deaf follower", func(g *group, _, b id) []id { g.deafen(b); return []id{b} }),
		scenario{"replaced leader", peers, func(g *group) { g.readAtReplacedLeader(g.begin()) }},
		scenario{"longer timeout", timeouts, func(g *group) { g.readAtReplacedLeader(g.beginWithLongerTimeout()) }},
		scenario{"large values", peers | values | eventual, func(g *group) {
			g.resize(5)
			ids := g.begin()
			g.drop(ids[0], ids[1])
			g.drop(ids[1], ids[0])
			for i := range 10 {
				g.load(1, 50_000, numbered(fmt.Sprint("large", i)))
				g.intact(ids...)
			}
		}},
	),
}

// brokenLink measures the nodes that the fault does not touch. The clients of the touched nodes go on writing.
func brokenLink(name string, fault func(g *group, leader, follower id) (touched []id)) scenario {
	return scenario{name, peers, func(g *group) {
		if g.size == 0 {
			g.resize(5)
		}
		g.delay = 10 * time.Millisecond
		ids := g.begin()
		usual := max(g.median("usual", 3, ids[2:]), 2*g.delay)
		touched := fault(g, ids[0], ids[1])
		stop := g.busy(touched...)
		defer stop()
		sound := without(ids, touched...)
		stopSound := g.busy(sound[0]) // it outdates the copies of the touched nodes
		time.Sleep(15 * time.Second)
		stopSound()
		if now := g.median("broken", 11, sound); now > latencyFactor*usual {
			fail("the median write takes %v, and took %v before", now, usual)
		}
		// A delete of busy can explain a stale read of its key. Nobody deletes this key, so a stale read always shows.
		each(touched, func(n id) error { return g.shows(n, "broken0") })
	}}
}

// readAtReplacedLeader reads at a leader that is cut off, as soon as the other nodes have acknowledged a write.
//
// After a silent cut, the leader steps down before its successor is elected, which hides a read without a quorum.
// So the peers see its connections close, as after a reset by a firewall, and may fail over at once.
func (g *group) readAtReplacedLeader(ids []id) {
	previous, writer := ids[0], ids[1]
	key := g.name + "-" + string(writer)
	g.shows(previous, key) // a cache now has the old value
	g.process(previous).socket.reset()
	g.isolate(previous)

	var written atomic.Bool
	var clients sync.WaitGroup
	defer clients.Wait()
	end := time.Now().Add(maxWait)
	for pause := 50 * time.Millisecond; !written.Load(); pause += pause / 2 {
		if time.Now().After(end) {
			fail("no write at %s within %v after %s was cut off", writer, maxWait, previous)
		}
		clients.Go(func() { // a write that went to the previous leader hangs, so the next one must not wait for it
			if g.put(writer, key, tiny) == nil {
				written.Store(true)
				g.shows(previous, key)
			}
		})
		time.Sleep(pause)
	}
}

// beginWithLongerTimeout is begin in the middle of a rolling change: only the leader still has a long election timeout.
// It then outlasts the next election, also in a protocol that ignores closed connections.
func (g *group) beginWithLongerTimeout() []id {
	const long = 8 * time.Second // its heartbeats still come within the default timeout
	g.electionTimeout = long
	ids := g.begin()
	g.electionTimeout = 0
	for _, n := range ids[1:] {
		g.restart(n)
		time.Sleep(2 * long) // a restarted node honours its previous timeout once
	}
	if leader := g.roles()[0]; leader != ids[0] {
		fail("restarts of followers have replaced the leader %s by %s", ids[0], leader)
	}
	return ids
}

// median writes at the nodes in turn. Each write must succeed at the first attempt.
func (g *group) median(key string, count int, ids []id) time.Duration {
	times := make([]time.Duration, count)
	for i := range times {
		n, began := ids[i%len(ids)], time.Now()
		if err := g.put(n, fmt.Sprint(key, i), tiny); err != nil {
			fail("a write at %s fails: %v", n, err)
		}
		times[i] = time.Since(began)
		time.Sleep(70 * time.Millisecond)
	}
	slices.Sort(times)
	return times[len(times)/2]
}

var otherGroup = regexp.MustCompile(`(?i)(other|foreign|different) (cluster|group)|belongs to|refused|rejected|signature|decrypt`)

var addressRow = row{
	6, "A wrong address", named,
	"An address leads to another group with the same node names. Both groups have run before, or a wiped leader returns as a group of one while its followers get writes.",
	"No data mixes, and both groups work when the address is corrected.",
	always(
		scenario{"one way", peers, func(g *group) { g.wrongAddress(false) }},
		scenario{"both ways", peers, func(g *group) { g.wrongAddress(true) }},
		scenario{"wiped leader", leads | machine, (*group).leaderReturnsAlone},
	),
}

// wrongAddress gives the address of a stopped node to the node of that name in another group.
func (g *group) wrongAddress(responses bool) {
	other := g.trial.newGroup(g.adapter, "theirs")
	other.begin()
	moved := g.begin()[1]
	g.load(3, 10, numbered("more"))
	g.kill(moved)
	for _, n := range g.up() {
		g.change(func() { g.detours[link{n, moved}] = other.network })
		if responses {
			other.change(func() { other.detours[link{moved, n}] = g.network })
		}
	}
	other.restart(moved) // at the address, and perhaps with the addresses, of our group
	for i := range 2 {
		g.offer(fmt.Sprint("ours", i))
		other.offer(fmt.Sprint("theirs", i))
		time.Sleep(settle)
	}
	g.lacks(other)
	other.lacks(g)
	g.heal()
	other.heal()
	g.start(moved)
	other.conclude()
	g.intact(g.ids...)
	g.lacks(other)
	other.lacks(g)
	if responses && g.has&(state|values) == 0 && g.warnings(otherGroup)+other.warnings(otherGroup) == 0 {
		fail("the groups exchange messages, and no node logs a rejection")
	}
}

// leaderReturnsAlone starts the leader on an empty disk, as a group of its own, while its followers still take it for their leader.
func (g *group) leaderReturnsAlone() {
	ids := g.begin()
	leader := ids[0]
	g.kill(leader)
	own := g.directories[leader]
	delete(g.directories, leader)
	g.setting = alone
	g.try(leader) // a protocol may reject a group of one
	g.setting = ""
	g.noRedirects = true
	for i := range 10 {
		each(ids[1:], func(n id) error { return g.put(n, fmt.Sprint("forwarded", i, n), tiny) })
		time.Sleep(50 * time.Millisecond)
	}
	g.noRedirects = false
	g.kill(leader)
	g.directories[leader] = own
	g.start(leader)
}

var anyLine = regexp.MustCompile(``)

// newerFormat is a format byte that no release uses.
const newerFormat = 0x0f

var inputRow = row{
	8, "Bad input", 0,
	"A command or a message is malformed, or comes from a newer version.",
	"No node panics, and a command of a newer format is rejected. 1,000 bad messages in 10 s cause at most 20 lines of log.",
	always(
		scenario{"messages", peers, func(g *group) {
			if lines := g.badMessages(); lines > 20 {
				fail("1,000 bad messages cause %d lines of log", lines)
			}
		}},
		scenario{"command", machine, func(g *group) {
			for _, n := range g.begin() {
				propose := func(command ...byte) error {
					return g.ask(n, func(ctx context.Context, at *node) error { return at.propose(ctx, command) })
				}
				propose(1, 1, 0xff) // the state machine may answer a malformed command by a result
				if propose(newerFormat, 1, 2, 3) == nil {
					fail("%s accepts a command of a newer format", n)
				}
			}
			g.progress(maxWait, "after", g.ids...)
			g.restart(g.ids...)
		}},
	),
}

// badMessages sends the leader real messages of a peer with a newer format byte, or cut short. It counts the lines of log.
func (g *group) badMessages() (lines int) {
	g.recorded = map[link][][]byte{}
	ids := g.begin()
	var genuine [][]byte
	g.change(func() {
		for _, to := range ids {
			genuine = append(genuine, g.recorded[link{ids[1], to}]...)
		}
	})
	g.clearLog()
	for i := range 1000 {
		payload := slices.Clone(genuine[i%len(genuine)])
		if i%2 == 0 {
			payload[0] = 0x70 | newerFormat // beyond the kinds of messages too
		} else {
			payload = payload[:min(i/2%3, len(payload)-1)]
		}
		g.process(ids[1]).socket.post(ids[0], packet{payload: payload})
		time.Sleep(10 * time.Millisecond)
	}
	return g.warnings(anyLine)
}
