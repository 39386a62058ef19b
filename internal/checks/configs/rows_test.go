package configs

import (
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock/clocksync"
	"github.com/coterie-go/coterie/consensus/agreement"
	"github.com/coterie-go/coterie/consensus/blockchain"
	"github.com/coterie-go/coterie/consensus/election"
	"github.com/coterie-go/coterie/consensus/election/bully"
	"github.com/coterie-go/coterie/consensus/election/ring"
	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/consensus/hotstuff"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/pbft"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/consensus/tendermint"
	"github.com/coterie-go/coterie/consensus/vsr"
	"github.com/coterie-go/coterie/consensus/zab"
	crdtgossip "github.com/coterie-go/coterie/crdt/gossip"
	"github.com/coterie-go/coterie/hashring/dht"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/centralized"
	"github.com/coterie-go/coterie/lock/deadlock"
	"github.com/coterie-go/coterie/lock/maekawa"
	"github.com/coterie-go/coterie/lock/ricart"
	"github.com/coterie-go/coterie/lock/sharded"
	"github.com/coterie-go/coterie/lock/suzuki"
	"github.com/coterie-go/coterie/lock/tokenring"
	"github.com/coterie-go/coterie/membership/heartbeat"
	"github.com/coterie-go/coterie/membership/scuttlebutt"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/quorum"
	"github.com/coterie-go/coterie/replication/broadcast"
	"github.com/coterie-go/coterie/replication/broadcast/gossip"
	"github.com/coterie-go/coterie/replication/dgc"
	"github.com/coterie-go/coterie/replication/merkle"
	"github.com/coterie-go/coterie/replication/snapshot"
	"github.com/coterie-go/coterie/replication/snapshot/recovery"
	"github.com/coterie-go/coterie/replication/snapshot/termination"
	"github.com/coterie-go/coterie/replication/stream"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/transport/overlay"
	"github.com/coterie-go/coterie/transport/rpc"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/live"
	"github.com/coterie-go/coterie/transport/tcp"
	"github.com/coterie-go/coterie/transport/udp"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/paxoscommit"
	"github.com/coterie-go/coterie/txn/saga"
	"github.com/coterie-go/coterie/txn/threephase"
)

// A row has a Config and the functions that take it. The row may leave out each field for which suppliesOf has a value:
// for example, a NodeID is the node itself, and a list of nodes has all four nodes.
type row struct {
	config       any
	constructors []any
}

func of(config any, constructors ...any) row { return row{config, constructors} }

// name returns the directory and the type, such as "lock/ricart.Config".
func (r row) name() string {
	config := reflect.TypeOf(r.config)
	name, _, _ := strings.Cut(config.Name(), "[")
	return strings.TrimPrefix(config.PkgPath(), "github.com/coterie-go/coterie/") + "." + name
}

type ids = []coterie.NodeID

var (
	epoch = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC) // the start of the simulator
	words = []string{"west", "east", "north"}           // unsorted
	text  = []byte("sixteen  letters")
)

var rows = []row{
	of(clocksync.BerkeleyConfig{Master: "a", Clock: time.Now}, clocksync.NewBerkeley),
	of(agreement.BenOrConfig{}, agreement.NewBenOr),
	of(agreement.Config{Faulty: 1, Sender: "a", Value: text, Default: text, Start: epoch}, agreement.NewOM, agreement.NewDolevStrong),
	of(blockchain.Config{Genesis: epoch, Interval: time.Second, Rule: blockchain.Stake{"a": 1, "b": 1}}, blockchain.NewCore),
	of(bully.Config{}, bully.NewCore, bully.Start),
	of(ring.Config{}, ring.NewCore, ring.Start),
	of(embed.Config{Found: true, Hosts: words}, startEmbed),
	of(hotstuff.Config{}, hotstuff.NewCore, hotstuff.Start, hotstuff.NewVerifier),
	of(paxos.Config{}, paxos.NewCore, paxos.Start),
	of(paxos.SynodConfig{Quorums: must(quorum.Symmetric(quorum.Majority(nodes...)))}, paxos.NewSynod),
	of(paxos.FastSynodConfig{}, paxos.NewFastSynod),
	of(pbft.Config{}, pbft.NewCore, pbft.Start, pbft.NewVerifier),
	of(pbft.ClientConfig{Addrs: map[coterie.NodeID]string{}}, dialPBFT), // hotstuff and tendermint share this client
	of(raft.Config{Voters: map[coterie.NodeID]string{"a": "", "b": "", "c": "", "d": ""}, Witnesses: map[coterie.NodeID]string{"e": ""}},
		raft.NewCore, raft.Start),
	of(tendermint.Config{}, tendermint.NewCore, tendermint.Start, tendermint.NewVerifier),
	of(vsr.Config{}, vsr.NewCore),
	of(zab.Config{}, zab.NewCore),
	of(crdtgossip.Config{Peers: ids{"g", "e", "f"}}, crdtgossip.NewCore, crdtgossip.Start), // Peers must not have the node itself
	of(dht.Config{}, dht.NewKademlia, dht.NewChord, dht.NewPastry, dht.NewCAN),
	of(centralized.Config{Election: elected{}}, centralized.NewCore, centralized.Start),
	of(deadlock.Config{}, deadlock.NewCore),
	of(maekawa.Config{Quorums: map[coterie.NodeID]ids{"a": {"b", "a"}, "b": {"c", "b"}, "c": {"c", "a"}, "d": {"d", "b", "a"}}},
		maekawa.NewCore, maekawa.Start),
	of(ricart.Config{}, ricart.NewCore, ricart.Start),
	of(sharded.Config{Primaries: words}, openSharded),
	of(suzuki.Config{}, suzuki.NewCore, suzuki.Start),
	of(tokenring.Config{}, tokenring.NewCore, tokenring.Start),
	of(heartbeat.Config{}, heartbeat.NewCore, heartbeat.Start),
	of(scuttlebutt.Config{Group: "test"}, scuttlebutt.NewCore, scuttlebutt.Start),
	of(swim.Config{Meta: text, Keys: [][]byte{text, []byte("another such key")}}, swim.NewCore, swim.Start),
	of(quorum.SearchConfig{Depth: 1, Model: quorum.Model{ReadFraction: 0.5}}, quorum.Search),
	of(broadcast.Config{Order: broadcast.Total, FormerPeers: []ids{{"e", "c", "a", "b"}}}, broadcast.NewCore, broadcast.Start),
	of(gossip.Config{Group: "test", Mode: gossip.PushPull}, gossip.NewCore, gossip.Start),
	of(dgc.Config{Handle: func(any) {}}, dgc.NewCore, dgc.Start),
	of(merkle.Config{Hash: merkle.SHA256, Secret: text}, merkle.New, buildTree),
	of(merkle.SyncConfig{Interval: time.Second / 4, Found: func(coterie.NodeID, []merkle.Difference) {}}, merkle.NewCore, merkle.Start),
	of(snapshot.Config{State: noState}, snapshot.Wrap),
	of(recovery.Config{State: noState, Restore: func([]byte) (coterie.Core, error) { return sorter{}, nil }}, recovery.Wrap),
	of(termination.Config{Root: "a", Send: func(coterie.NodeID, []byte) {}},
		termination.NewDijkstraScholten, termination.NewSafra, termination.NewHuang),
	of(stream.Config[int]{
		Name: "task", Sources: []stream.Source[int]{{Name: "west", Read: noEvents}, {Name: "east", Read: noEvents}}, Drop: words,
		Build: func(*stream.Flow[stream.Event[int]]) {},
	}, stream.Start[int]),
	of(overlay.Config{Links: overlay.Links{"e": 1}, Names: words},
		overlay.NewFlood, overlay.NewLinkState, overlay.NewDistanceVector, overlay.NewBFS, overlay.NewSuperPeer),
	of(rpc.ClientConfig{Dial: noConnection, Intercept: interceptors}, rpc.NewClient),
	of(rpc.ServerConfig{Intercept: interceptors}, rpc.NewServer),
	of(sim.ReplayConfig{}, sim.Replay),
	of(live.CaptureConfig{}, live.NewCapture),
	of(live.Config{}, live.NewFaults),
	of(tcp.Config{Dial: func(ctx context.Context, _ string) (net.Conn, error) { return noConnection(ctx) }}, startTCP),
	of(udp.Config{Listen: "127.0.0.1:0"}, startUDP),
	of(paxoscommit.Config{}, paxoscommit.NewCore, paxoscommit.Start),
	of(saga.Config{Definitions: []saga.Definition{{Name: "west", Steps: steps}, {Name: "east", Steps: steps}}}, saga.Start),
	of(threephase.Config{Vote: txn.Yes}, threephase.NewCore),
}

var steps = []saga.Step{{Name: "pay", Do: noWork}, {Parallel: []saga.Step{{Name: "ship", Do: noWork}, {Name: "mail", Do: noWork}}}}

var interceptors = []rpc.Interceptor{
	func(ctx context.Context, _ rpc.Info, request any, next rpc.Next) (any, error) {
		return next(ctx, request)
	},
	func(context.Context, rpc.Info, any, rpc.Next) (any, error) { return nil, errors.ErrUnsupported },
}

func noWork(context.Context, saga.Call) ([]byte, error)                  { return nil, nil }
func noState(coterie.Core) ([]byte, error)                               { return nil, nil }
func noEvents(context.Context, stream.Read) ([]stream.Event[int], error) { return nil, nil }
func noConnection(context.Context) (net.Conn, error)                     { return nil, net.ErrClosed }

// elected is an election that the node "a" has won.
type elected struct{}

func (elected) Watch(f func(election.Elected)) func() {
	f(election.Elected{Leader: "a", Epoch: 1})
	return func() {}
}

func buildTree(cfg merkle.Config) (*merkle.Tree, error) {
	return merkle.Build(cfg, maps.All(map[string][]byte{"key": text}))
}

func startTCP(cfg tcp.Config) (io.Closer, error) {
	cfg.Listener = testkit.NewPipes()
	return tcp.Start(cfg)
}

// startUDP closes the transport at once, because virtual time stands still while a goroutine reads from a socket.
func startUDP(cfg udp.Config) error {
	link, err := udp.Start(cfg)
	if err != nil {
		return err
	}
	return link.Close()
}

type closer func() error

func (c closer) Close() error { return c() }

func startEmbed(ctx context.Context, t *testing.T, cfg embed.Config) (io.Closer, error) {
	cfg.Dir = t.TempDir()
	node, err := embed.Start(cfg)
	return closer(func() error { return node.Shutdown(ctx) }), err
}

// openSharded gives the client a store of its own.
func openSharded(ctx context.Context, cfg sharded.Config) error {
	store := must(kv.New(kv.Config{}))
	node := must(raft.Start(raft.Config{
		ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, StateMachine: store,
		Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots),
	}))
	defer node.Close()
	cfg.Store = must(kv.NewClient(kv.ClientConfig{Replica: kv.Watchable(node, store)}))
	defer cfg.Store.Close(ctx)
	cfg.Locker = func(string) (lock.Locker, error) { return struct{ lock.Locker }{}, nil } // nobody acquires a lock
	client, err := sharded.Open(ctx, cfg)
	if err != nil {
		return err
	}
	return client.Close()
}

// dialPBFT gives the client a group of its own, because Dial waits for a reply.
func dialPBFT(ctx context.Context, t *testing.T, cfg pbft.ClientConfig) error {
	network := transport.NewNetwork(transport.NetworkConfig{})
	group := map[coterie.NodeID]*pbft.Node{}
	for _, id := range nodes {
		link := network.Join(id)
		defer link.Close()
		config := must(suppliesOf(t, id, nodes, link).fill(pbft.Config{}))
		group[id] = must(pbft.Start(config.Interface().(pbft.Config)))
		defer group[id].Close()
	}
	cfg.Ask = func(ctx context.Context, to coterie.NodeID, request []byte) ([]byte, error) {
		return group[to].Request(ctx, request)
	}
	client, err := pbft.Dial(ctx, cfg)
	if err != nil {
		return err
	}
	return client.Close()
}
