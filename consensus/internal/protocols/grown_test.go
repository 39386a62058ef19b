package protocols

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit/replicatest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport"
)

// routedLink reaches a peer only at its address, such as "b.live:1". The network knows each node by that address.
// Each site has its own port, so that no node looks up a host name.
type routedLink struct {
	coterie.Transport
	g *growth

	mu    sync.Mutex
	peers map[id][]string
}

func nodeAt(address id) id { return address[:1] }

func (l *routedLink) LocalID() id { return nodeAt(l.Transport.LocalID()) }

func (l *routedLink) Receive(handle func(id, []byte)) {
	if handle == nil {
		l.Transport.Receive(nil)
		return
	}
	l.Transport.Receive(func(from id, payload []byte) { handle(nodeAt(from), payload) })
}

func (l *routedLink) Send(to id, payload []byte) error {
	l.mu.Lock()
	addresses := l.peers[to]
	l.mu.Unlock()
	if len(addresses) == 0 {
		return transport.ErrUnknownPeer
	}
	for _, address := range addresses {
		if _, listens := l.g.listening.Load(address); listens {
			if strings.Contains(string(l.Transport.LocalID()), "drill") && strings.Contains(address, "live") {
				l.g.disturbed.Store(address, true)
			}
			return l.Transport.Send(id(address), payload)
		}
	}
	return nil
}

func (l *routedLink) set(peer id, addresses []string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.Equal(addresses, []string{""}) {
		l.peers[peer] = addresses
	}
	return nil
}

// settingLink holds one address for each peer, and does not say where it listens.
type settingLink struct{ *routedLink }

func (l settingLink) SetPeer(peer id, address string) error { return l.set(peer, []string{address}) }

// locatingLink falls back to further addresses, as package tcp does. It does not say where it listens.
type locatingLink struct{ *routedLink }

func (l locatingLink) LocatePeer(peer id, addresses []string, _ bool) error {
	return l.set(peer, addresses)
}

// listeningLink is also a transport.Listener.
type listeningLink struct{ locatingLink }

func (l listeningLink) Addr() net.Addr { return &net.UnixAddr{Name: string(l.Transport.LocalID())} }

// growth is a cluster that begins as node a alone.
type growth struct {
	*cluster
	link     string // "setting", "locating" or "listening"
	snapshot bool   // node a takes a snapshot after each step

	at                   map[id]string // the address of each running node
	listening, disturbed sync.Map      // the keys are addresses
}

// growthCase is a first address of node a, a kind of transport, and the options "dir" and "snapshot".
type growthCase struct{ first, link, options string }

// growthCases has each pair of an address and a transport. Without a fallback to the Config, the peers would need Move for "a.laptop:3".
var growthCases = []growthCase{
	{"127.0.0.1:0", "setting", ""},
	{"", "listening", "snapshot"},
	{"127.0.0.1:0", "listening", "dir snapshot"},
	{"127.0.0.1:0", "locating", "snapshot"},
	{"", "setting", "dir"},
	{"", "locating", ""},
	{"a.laptop:3", "listening", ""},
	{"a.laptop:3", "locating", "dir"},
	{"a.live:1", "setting", "snapshot"},
}

// onEachGrowth runs a test for the cases with one of the given first addresses, or for all cases. A reduced run has only the first two.
func onEachGrowth(t *testing.T, test func(g *growth, first string), only ...string) {
	ran := 0
	for _, gc := range growthCases {
		if len(only) > 0 && !slices.Contains(only, gc.first) {
			continue
		}
		t.Run(fmt.Sprint(gc.first, ",", gc.link, ",", gc.options), func(t *testing.T) {
			onEach(t, both, "a", func(c *cluster) {
				c.withDirs = strings.Contains(gc.options, "dir")
				test(&growth{cluster: c, link: gc.link, snapshot: strings.Contains(gc.options, "snapshot"), at: map[id]string{}}, gc.first)
			})
		})
		ran++
		if testsize.Reduced() && ran == 2 {
			return
		}
	}
}

// run starts a node that listens at an address.
func (g *growth) run(n id, listen string, voters map[id]string) {
	isNew := g.disks[n] == nil
	if isNew {
		g.disks[n] = new(disk)
	}
	d := g.disks[n]
	if g.withDirs && d.dir == "" {
		d.dir = g.TempDir()
	}
	routed := &routedLink{Transport: g.Network.Join(id(listen)), g: g, peers: map[id][]string{}}
	link := map[string]coterie.Transport{
		"setting": settingLink{routed}, "locating": locatingLink{routed}, "listening": listeningLink{locatingLink{routed}},
	}[g.link]
	g.links[n] = link
	g.at[n] = listen
	g.listening.Store(listen, true)
	g.seed++
	join := n != "a" || !isNew // the first node bootstraps, and restarts with Join
	log := slog.New(slog.NewTextHandler(&g.warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))
	var err error
	if g.Protocol == "raft" {
		g.nodes[n], err = raft.Start(raft.Config{
			ID: n, Voters: voters, Join: join, StateMachine: &counter{c: g.cluster, disk: d}, Seed: g.seed, Log: log,
			Transport: link, Journal: &d.journal, Snapshots: &d.snapshots, Dir: d.dir,
		})
	} else {
		g.nodes[n], err = paxos.Start(paxos.Config{
			ID: n, Voters: voters, Join: join, StateMachine: &counter{c: g.cluster, disk: d}, Seed: g.seed, Log: log,
			Transport: link, Journal: &d.journal, Snapshots: &d.snapshots, Dir: d.dir,
		})
	}
	require.NoError(g, err)
}

// live starts nodes with the Config under which the cluster grows.
func (g *growth) live(ids ...id) {
	for _, n := range ids {
		g.run(n, string(n)+".live:1", map[id]string{"a": "a.live:1"})
	}
}

func (g *growth) halt(ids ...id) {
	for _, n := range ids {
		g.listening.Delete(g.at[n])
	}
	g.stop(ids...)
}

func (g *growth) endStep() {
	g.write()
	if g.snapshot {
		require.NoError(g, g.nodes["a"].Snapshot(g.Context()))
	}
}

// beginAlone runs node a at its first address, and restarts it at its fixed address.
func (g *growth) beginAlone(first string) {
	g.run("a", "a.laptop:3", map[id]string{"a": first})
	g.endStep()
	g.halt("a")
	g.live("a")
	g.endStep()
}

type adder interface {
	AddVoter(context.Context, id, string) error
}

func (g *growth) add(ids ...id) {
	for _, n := range ids {
		g.live(n)
		require.NoError(g, g.nodes["a"].(adder).AddVoter(g.Context(), n, g.at[n]))
		g.endStep()
	}
	time.Sleep(time.Second) // all nodes learn the members
}

// forgetMark gives node a a directory without a mark. Stored directories may lack it if the Config had no peers.
func (g *growth) forgetMark() {
	d := g.disks["a"]
	_ = d.snapshots.Remove("placed") // there may be none
	if d.dir != "" {
		require.NoError(g, os.RemoveAll(filepath.Join(d.dir, "placed")))
	}
}

func (g *growth) requireAnyTwoCommit() {
	for _, pair := range [][]id{{"a", "c"}, {"a", "b"}, {"b", "c"}} {
		g.live(pair...)
		g.write()
		for _, n := range pair {
			g.awaitRead(n)
		}
		g.halt(pair...)
	}
}

func TestAnyTwoNodesOfAGrownClusterCommit(t *testing.T) {
	onEachGrowth(t, func(g *growth, first string) {
		g.beginAlone(first)
		g.add("b", "c")
		g.halt("a", "b", "c")
		g.requireAnyTwoCommit()
		require.NotContains(g, g.warnings.String(), "this node may be a copy")
	})
}

func TestClusterGrowsFromAnUnmarkedDirectoryWithRestarts(t *testing.T) {
	onEachGrowth(t, func(g *growth, first string) {
		g.beginAlone(first)
		g.halt("a")
		g.forgetMark()
		g.live("a")
		g.write()
		g.add("b")
		g.halt("a", "b")
		g.live("b", "a")
		g.await("the leadership of a", func() bool {
			leader, _ := g.write()
			if leader != "a" {
				g.halt(leader)
				g.live(leader)
			}
			return leader == "a"
		})
		g.add("c")
		g.halt("a", "b", "c")
		g.requireAnyTwoCommit()
	})
}

// Without a mark the first node looks like its copy. One run among a majority that writes settles that.
func TestClusterThatGrewWithoutAMarkNeedsOneRunOfAllNodes(t *testing.T) {
	onEachGrowth(t, func(g *growth, first string) {
		g.beginAlone(first)
		g.add("b", "c")
		g.halt("a")
		g.forgetMark()
		g.write()
		g.live("a")
		g.awaitRead("a")
		g.halt("a", "b", "c")
		g.requireAnyTwoCommit()
	}, "127.0.0.1:0")
}

func TestUnmarkedFirstNodeThatListsAPeerIsNoCopy(t *testing.T) {
	onEachGrowth(t, func(g *growth, first string) {
		g.beginAlone(first)
		g.add("b", "c")
		g.halt("a", "b", "c")
		g.forgetMark()
		g.run("a", "a.live:1", map[id]string{"a": "a.live:1", "b": "b.live:1"})
		g.live("c")
		g.write()
	}, "127.0.0.1:0", "a.laptop:3")
}

// The cluster has no leader without node a, so that node must dial its peer. See also TestLoneConfigDialsTheLogAsWithoutAMark.
func TestFirstNodeOfTwoMoves(t *testing.T) {
	onEachGrowth(t, func(g *growth, first string) {
		g.beginAlone(first)
		g.add("b")
		g.halt("a", "b")
		voters := map[id]string{"a": "a.moved:4"}
		if first != "" && g.link == "listening" { // a node that listens at its new address looks like a copy
			voters["b"] = "b.live:1"
		}
		g.run("a", "a.moved:4", voters)
		g.run("b", "b.live:1", voters)
		g.write()
	}, "", "127.0.0.1:0")
}

// drill runs a copy twice, and requires that it dials no original. The directory of the halted node stands in for its copy.
func (g *growth) drill(n id, voters map[id]string) {
	for range 2 {
		g.run(n, string(n)+".drill:2", voters)
		time.Sleep(7 * time.Second) // a displaced node waits 5 s for a response
		g.halt(n)
	}
	g.disturbed.Range(func(address, _ any) bool { g.Errorf("the copy has dialled %s", address); return true })
}

// The log has no address of node a, or one with port 0, until the operator corrects it.
func TestCopyOfTheFirstNodeDialsNoOriginalOnceTheLogHasItsAddress(t *testing.T) {
	onEachGrowth(t, func(g *growth, first string) {
		g.beginAlone(first)
		switch a := g.nodes["a"].(type) {
		case *raft.Node:
			require.NoError(g, a.Move(g.Context(), "a", "a.live:1"))
		case *paxos.Node:
			require.NoError(g, a.Reconfigure(g.Context(), paxos.Member{ID: "a", Address: "a.live:1"}))
		}
		g.run("b", "b.live:1", nil) // the leader can send its address now
		require.NoError(g, g.nodes["a"].(adder).AddVoter(g.Context(), "b", "b.live:1"))
		g.add("c")
		g.halt("a")
		g.link = "listening"
		g.drill("a", map[id]string{"a": "a.drill:2"})
	}, "", "127.0.0.1:0")
}

func TestCopyThatListsItsOwnAddressDialsNoOriginal(t *testing.T) {
	onEachGrowth(t, func(g *growth, first string) {
		g.beginAlone(first)
		g.add("b", "c")
		g.halt("a")
		g.link = "listening"
		g.drill("a", map[id]string{"a": "a.drill:2"})
		g.drill("a", map[id]string{"a": "a.drill:2", "b": "b.drill:2", "c": "c.drill:2"})
	}, "127.0.0.1:0", "a.laptop:3")
}

// With empty Voters, a copy would look like a node that has moved.
func TestCopyOfAJoinerNeedsAnAddressInVoters(t *testing.T) {
	for name, c := range map[string]struct{ original, copied map[id]string }{
		"a member": {map[id]string{"a": "a.live:1"}, map[id]string{"a": "a.drill:2"}},
		"itself":   {nil, map[id]string{"b": "b.drill:2"}},
	} {
		t.Run(name, func(t *testing.T) {
			onEach(t, both, "a", func(cl *cluster) {
				cl.withDirs = true
				g := &growth{cluster: cl, link: "listening", at: map[id]string{}}
				g.beginAlone("a.live:1")
				g.run("b", "b.live:1", c.original)
				require.NoError(g, g.nodes["a"].(adder).AddVoter(g.Context(), "b", "b.live:1"))
				g.add("c")
				g.halt("b")
				g.drill("b", c.copied)
			})
		})
	}
}

func TestCopyOfASingleNodeWorksBesideTheGrownOriginal(t *testing.T) {
	onEachGrowth(t, func(g *growth, first string) {
		g.beginAlone(first)
		g.halt("a")
		original, copied := g.disks["a"], g.copyOf(g.disks["a"])
		g.live("a")
		g.write()
		g.add("b", "c")
		g.halt("a")
		g.disks["a"] = copied
		g.run("a", "a.drill:2", map[id]string{"a": "a.drill:2"})
		g.awaitRead("a")
		time.Sleep(7 * time.Second)
		g.halt("a", "b", "c")
		g.disturbed.Range(func(address, _ any) bool { g.Errorf("the copy has dialled %s", address); return true })
		g.disks["a"] = original
		g.requireAnyTwoCommit()
	}, "127.0.0.1:0", "a.live:1")
}

func (g *growth) copyOf(d *disk) *disk {
	copied := new(disk)
	require.NoError(g, d.journal.Replay(func(record []byte) error { return copied.journal.Append(record) }))
	names, err := d.snapshots.Names()
	require.NoError(g, err)
	for _, name := range names {
		from, err := d.snapshots.Open(name)
		require.NoError(g, err)
		to, err := copied.snapshots.Create(name)
		require.NoError(g, err)
		_, err = io.Copy(to, from)
		require.NoError(g, errors.Join(err, from.Close(), to.Close()))
	}
	if d.dir != "" {
		copied.dir = g.TempDir()
		require.NoError(g, os.CopyFS(copied.dir, os.DirFS(d.dir)))
	}
	return copied
}

// This test has the library's own files and sockets. Without an address, the first run has no socket at all.
func TestTwoOfThreeCommitOverTCPAfterTheFirstNodeGotItsAddress(t *testing.T) {
	testsize.Long(t)
	const timeout = 300 * time.Millisecond
	for protocol := range strings.FieldsSeq(both) {
		for _, first := range []string{"127.0.0.1:0", ""} {
			t.Run(protocol+","+first, func(t *testing.T) {
				t.Parallel() // the elections take real time
				env, ctx := replicatest.NewLoopback(t, "a", "b", "c"), replicatest.Context(t)
				start := func(n id, seed string) (started node) {
					var err error
					voters, listen := map[id]string{"a": seed}, env.Address[n]
					if n == "a" {
						listen = ""
					}
					if protocol == "raft" {
						started, err = raft.Start(raft.Config{
							ID: n, Voters: voters, Join: seed != first, Listen: listen, Dir: env.Dir(n), StateMachine: new(lastCommand), ElectionTimeout: timeout,
						})
					} else {
						started, err = paxos.Start(paxos.Config{
							ID: n, Voters: voters, Join: seed != first, Listen: listen, Dir: env.Dir(n), StateMachine: new(lastCommand), ElectionTimeout: timeout,
						})
					}
					require.NoError(t, err)
					t.Cleanup(func() { _ = started.Close() })
					return started
				}
				write := func(n node) {
					_, err := consensus.NewProposer(n).Propose(ctx, []byte("command"))
					require.NoError(t, err)
				}
				a := start("a", first)
				write(a)
				require.NoError(t, a.Snapshot(ctx))
				require.NoError(t, a.Close())

				fixed := env.Address["a"]
				a = start("a", fixed)
				b, c := start("b", fixed), start("c", fixed)
				write(a)
				for _, n := range []id{"b", "c"} {
					require.NoError(t, a.(adder).AddVoter(ctx, n, env.Address[n]))
				}
				write(c)
				require.NoError(t, errors.Join(b.Close(), c.Close(), a.Close()))

				start("a", fixed)
				write(start("c", fixed))
			})
		}
	}
}
