package protocols

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/replicatest"
	"github.com/coterie-go/coterie/transport/tcp"
)

// tcpGroup is a cluster on transports of package tcp that the user has started. Its connections are pipes.
type tcpGroup struct {
	replicatest.Group
	root  string
	ports sync.Map // from an address to its *testkit.Pipes
}

type tcpNode struct {
	coterie.Replica
	link     *tcp.Transport
	warnings testkit.Log // of the link
	stop     func()
	yield    func(context.Context) error // call it at the leader; a new member then leads
}

func (g *tcpGroup) dial(ctx context.Context, address string) (net.Conn, error) {
	port, ok := g.ports.Load(address)
	if !ok {
		return nil, net.ErrClosed
	}
	return port.(*testkit.Pipes).Dial(ctx)
}

func (g *tcpGroup) start(name id, acceptUnknown bool) *tcpNode {
	n, port := new(tcpNode), testkit.NewPipes()
	g.ports.Store(addressOf(name), port)
	log := slog.New(slog.NewTextHandler(&n.warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))
	var err error
	n.link, err = tcp.Start(tcp.Config{ID: name, Listener: port, Dial: g.dial, AcceptUnknown: acceptUnknown, Log: log})
	require.NoError(g, err)
	stopProtocol := g.startProtocol(name, n)
	n.stop = sync.OnceFunc(func() { require.NoError(g, errors.Join(stopProtocol(), n.link.Close())) })
	g.Cleanup(n.stop)
	return n
}

func (g *tcpGroup) startProtocol(name id, n *tcpNode) (stop func() error) {
	voters := map[id]string{"a": addressOf("a"), "b": addressOf("b"), "c": addressOf("c")}
	join, dir := voters[name] == "", filepath.Join(g.root, string(name))
	store, err := kv.New(kv.Config{})
	require.NoError(g, err)
	switch g.Protocol {
	case "raft":
		node, err := raft.Start(raft.Config{ID: name, Voters: voters, Join: join, Dir: dir, StateMachine: store, Transport: n.link})
		require.NoError(g, err)
		n.Replica = node
		n.yield = func(ctx context.Context) error {
			return errors.Join(node.AddVoter(ctx, "d", addressOf("d")), node.TransferLeadership(ctx, "d"))
		}
		return node.Close
	case "paxos":
		node, err := paxos.Start(paxos.Config{ID: name, Voters: voters, Join: join, Dir: dir, StateMachine: store, Transport: n.link})
		require.NoError(g, err)
		n.Replica = node
		n.yield = func(ctx context.Context) error { // Paxos cannot transfer its leadership, so the running members leave
			g.start("e", true)
			return node.Reconfigure(ctx, paxos.Member{ID: "c"},
				paxos.Member{ID: "d", Address: addressOf("d")}, paxos.Member{ID: "e", Address: addressOf("e")})
		}
		return node.Close
	}
	voters[name] = addressOf(name)
	node, err := embed.Start(embed.Config{ID: name, Peers: voters, Found: !join, Dir: dir, Transport: n.link})
	require.NoError(g, err)
	n.Replica = node.Replica()
	n.yield = func(ctx context.Context) error {
		require.NoError(g, node.Add(ctx, "d", addressOf("d")))
		time.Sleep(10 * time.Second) // d becomes a voter
		return node.HandOver(ctx, "d")
	}
	return func() error { return node.Shutdown(context.Background()) }
}

// afterNewLeader runs a test in which c is down, and a node leads that has joined since c stopped.
func afterNewLeader(t *testing.T, test func(g *tcpGroup, leader coterie.Status)) {
	replicatest.OnEach(t, "raft paxos embed", "", func(group replicatest.Group) {
		g := &tcpGroup{Group: group, root: group.TempDir()}
		nodes := map[id]*tcpNode{"a": g.start("a", true), "b": g.start("b", true), "c": g.start("c", false)}
		time.Sleep(10 * time.Second)
		nodes["c"].stop()
		d := g.start("d", true)
		time.Sleep(10 * time.Second)
		require.NoError(g, nodes[nodes["a"].Status().Leader].yield(replicatest.Context(g.T)))
		time.Sleep(10 * time.Second)
		for _, name := range []id{"a", "b"} { // the previous leader's queue for c would tell c of the new member
			nodes[name].stop()
			if g.Protocol != "paxos" {
				g.start(name, true)
			}
			time.Sleep(10 * time.Second)
		}
		require.Contains(g, []id{"d", "e"}, d.Status().Leader)
		test(g, d.Status())
	})
}

func (g *tcpGroup) requireFollows(n *tcpNode, leader coterie.Status) {
	g.Helper()
	time.Sleep(30 * time.Second)
	require.Equal(g, leader.Leader, n.Status().Leader)
	require.GreaterOrEqual(g, n.Status().Applied, leader.Applied)
}

func TestRestartedMemberRejectsANewLeaderUntilSetPeer(t *testing.T) {
	afterNewLeader(t, func(g *tcpGroup, leader coterie.Status) {
		c := g.start("c", false)
		time.Sleep(time.Minute)
		require.Less(g, c.Status().Applied, leader.Applied)
		require.Regexp(g, "connection rejected.*SetPeer.*Config.AcceptUnknown", c.warnings.String())

		require.NoError(g, c.link.SetPeer(leader.Leader, addressOf(leader.Leader)))
		g.requireFollows(c, leader)
	})
}

func TestRestartedMemberWithAcceptUnknownFollowsANewLeader(t *testing.T) {
	afterNewLeader(t, func(g *tcpGroup, leader coterie.Status) {
		g.requireFollows(g.start("c", true), leader)
	})
}
