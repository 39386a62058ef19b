package protocols

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/replicatest"
	"github.com/coterie-go/coterie/quorum"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// These tests run the behaviour that Raft and Paxos share on whole Nodes, in virtual time.

type id = coterie.NodeID

type node interface {
	consensus.Replica
	serviceCalls
	Snapshot(context.Context) error
	WaitLeader(context.Context) (id, error)
	UnsafeRecover(context.Context, ...id) error
}

type disk struct {
	journal   host.MemoryJournal
	snapshots host.MemorySnapshots
	dir       string // for the other files; empty unless cluster.withDirs is set
	spare     *disk  // if set, its journal is in use

	syncTime  atomic.Int64 // is added to cluster.syncTime
	broken    atomic.Bool  // each sync fails
	applyTime atomic.Int64 // of each command on this node
}

type cluster struct {
	replicatest.Group
	warnings testkit.Log
	nodes    map[id]node
	links    map[id]coterie.Transport
	disks    map[id]*disk
	seed     uint64

	forwardNetwork *transport.Network // only for bareCores

	// Set these fields before a start.
	limit         int // of a payload
	delay, jitter time.Duration
	memory        int // the bytes of log in memory; the state is larger
	restoreTime   time.Duration
	quorums       func([]id) (quorum.ReadWrite, error)
	join          bool
	contacts      map[id]string // if set, the Voters of a node that joins
	quiesce       time.Duration
	addressed     bool // a node reaches only the nodes whose addresses it has
	withDirs      bool
	leases        bool
	hideCore      bool    // a bare Core runs inside a wrapper
	loss          float64 // the share of lost payloads; it needs jitter
	check         func(id, []byte) error
	wrap          func(coterie.Transport) coterie.Transport
	event         func(at id, event any)
	applying      func(coterie.Entry) // runs in each Apply
	checkCommand  func(at id, command []byte) error
	logLevel      slog.Leveler // of warnings; default slog.LevelWarn

	messages, bytes, restores, restoredAt atomic.Int64
	syncTime                              atomic.Int64  // see slowJournal
	resultBytes                           atomic.Int64  // the padding of each result
	lastEntry                             atomic.Uint64 // the Entry.Index of the last Apply

	mu     sync.Mutex
	random *rand.Rand
}

// onEach runs a test for each of the protocols. The nodes are named by single letters.
func onEach(t *testing.T, protocols, names string, test func(*cluster)) {
	replicatest.OnEach(t, protocols, names, func(g replicatest.Group) {
		c := newCluster(g)
		defer c.end()
		test(c)
	})
}

func newCluster(g replicatest.Group) *cluster {
	return &cluster{
		Group: g, random: rand.New(rand.NewPCG(1, 1)), forwardNetwork: transport.NewNetwork(transport.NetworkConfig{}),
		nodes: map[id]node{}, links: map[id]coterie.Transport{}, disks: map[id]*disk{},
	}
}

func (c *cluster) end() {
	c.stop(slices.Collect(maps.Keys(c.nodes))...)
	if c.Failed() {
		c.Log(c.warnings.String())
	}
}

const both = "raft paxos"

func (c *cluster) start(ids ...id) {
	log := slog.New(slog.NewTextHandler(&c.warnings, &slog.HandlerOptions{Level: cmp.Or[slog.Leveler](c.logLevel, slog.LevelWarn)}))
	driver := consensus.Config{SnapshotBytes: int64(c.memory), Check: c.check}
	for _, n := range ids {
		d, app := c.plug(n)
		voters := c.Voters()
		if c.addressed {
			c.links[n] = &addressedLink{Transport: c.links[n]}
			for voter := range voters {
				voters[voter] = addressOf(voter)
			}
		}
		if c.contacts != nil {
			voters = c.contacts
		}
		link := c.links[n]
		if c.wrap != nil {
			link = c.wrap(link)
		}
		if c.withDirs && d.dir == "" {
			d.dir = c.TempDir()
		}
		if c.event != nil {
			driver.Event = func(_ time.Time, event any) { c.event(n, event) }
		}
		journal := slowJournal{&cmp.Or(d.spare, d).journal, c, d}
		var err error
		switch c.Protocol {
		case "raft":
			c.nodes[n], err = raft.Start(raft.Config{
				ID: n, Voters: voters, Join: c.join, StateMachine: app, Transport: link, Journal: journal, Snapshots: &d.snapshots,
				Dir: d.dir, LeaseReads: c.leases,
				Seed: c.seed, Log: log, Driver: driver, TrailingBytes: c.memory / 4, MaxPendingBytes: c.memory, MaxUnapplied: c.memory / 4,
				MaxMessageBytes: c.memory / 128, MaxLogBytes: c.memory, QuiesceAfter: c.quiesce,
			})
		case "paxos":
			c.nodes[n], err = paxos.Start(paxos.Config{
				ID: n, Voters: voters, Join: c.join, StateMachine: app, Transport: link, Journal: journal, Snapshots: &d.snapshots,
				Dir: d.dir, LeaseReads: c.leases,
				Seed: c.seed, Log: log, Driver: driver, TrailingBytes: c.memory / 4, MaxPendingBytes: c.memory, MaxUnapplied: c.memory / 4,
				MaxMessageBytes: c.memory / 128, Alpha: c.memory >> 12, Quorums: c.quorums,
			})
		default:
			c.nodes[n], err = c.startBare(n, consensus.Config{Transport: link, Journal: journal, Snapshots: &d.snapshots, StateMachine: app, Log: log})
		}
		require.NoError(c, err)
	}
}

// plug prepares the start of a node.
func (c *cluster) plug(n id) (*disk, *counter) {
	c.seed++
	c.disks[n] = cmp.Or(c.disks[n], new(disk))
	c.links[n] = link{c.Network.Join(n), c}
	return c.disks[n], &counter{c: c, id: n, disk: c.disks[n]}
}

// stop cuts the links first, so that no leader hands over.
func (c *cluster) stop(ids ...id) {
	for _, n := range ids {
		require.NoError(c, c.links[n].Close())
	}
	for _, n := range ids {
		require.NoError(c, c.nodes[n].Close())
		delete(c.nodes, n)
	}
}

// wipe restarts nodes on empty disks.
func (c *cluster) wipe(ids ...id) {
	c.stop(ids...)
	for _, n := range ids {
		delete(c.disks, n)
	}
	c.start(ids...)
}

func call(f func(context.Context, []byte) ([]byte, error), size int) (count uint64, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	result, err := f(ctx, make([]byte, size))
	if err != nil {
		return 0, err
	}
	return binary.BigEndian.Uint64(result), nil
}

// write waits for a leader that commits, and returns the result.
func (c *cluster) write() (leader id, count uint64) {
	c.Helper()
	c.await("a commit", func() bool {
		return slices.ContainsFunc(slices.Sorted(maps.Keys(c.nodes)), func(n id) bool {
			var err error
			leader = n
			count, err = call(c.nodes[n].Propose, 1)
			return err == nil
		})
	})
	return leader, count
}

func (c *cluster) await(event string, happened func() bool) {
	c.Helper()
	for end := time.Now().Add(3 * time.Minute); !happened(); time.Sleep(100 * time.Millisecond) {
		require.True(c, time.Now().Before(end), "waited in vain for %s", event)
	}
}

// beginGrowing bootstraps a cluster of node a, and restarts that node with Join. All later nodes have Join too.
func (c *cluster) beginGrowing() {
	c.begin()
	c.stop("a")
	c.join = true
	c.start("a")
	c.write()
}

// begin starts all nodes, and lets them meet.
func (c *cluster) begin() (leader id, followers []id) {
	c.start(c.InitialMembers...)
	leader, _ = c.write()
	time.Sleep(5 * time.Second)
	return leader, slices.DeleteFunc(slices.Clone(c.InitialMembers), func(n id) bool { return n == leader })
}

func (c *cluster) awaitRead(n id) {
	c.Helper()
	c.await(fmt.Sprint("a read at ", n), func() bool { _, err := call(c.nodes[n].Read, 0); return err == nil })
}

// report holds the Metrics that both protocols have.
type report struct {
	problem string
	spooled int64
	lost    bool
}

func (c *cluster) report(n id) report {
	if r, ok := c.nodes[n].(*raft.Node); ok {
		m := r.Metrics()
		return report{m.Problem, m.SpoolBytes, m.DiskLost}
	}
	m, err := c.nodes[n].(*paxos.Node).Metrics(c.Context())
	require.NoError(c, err)
	return report{m.Problem, m.SpoolBytes, m.Unsure}
}

type link struct {
	coterie.Transport
	c *cluster
}

func (l link) Send(to id, payload []byte) error {
	c := l.c
	if c.limit > 0 && len(payload) > c.limit {
		return transport.ErrTooLarge
	}
	order := time.Duration(c.messages.Add(1))
	c.bytes.Add(int64(len(payload)))
	if c.jitter == 0 {
		return l.Transport.Send(to, payload)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.loss > 0 && c.random.Float64() < c.loss {
		return nil
	}
	time.AfterFunc(c.delay+time.Millisecond+order+time.Duration(c.random.Int64N(int64(c.jitter))), func() { _ = l.Transport.Send(to, payload) })
	return nil
}

// counter gives out a number for each command.
type counter struct {
	c     *cluster
	id    id
	disk  *disk
	count uint64
}

func (m *counter) Apply(e coterie.Entry) []byte {
	time.Sleep(time.Duration(m.disk.applyTime.Load()))
	m.c.lastEntry.Store(e.Index)
	if m.c.applying != nil {
		m.c.applying(e)
	}
	m.count++
	return append(binary.BigEndian.AppendUint64(nil, m.count), make([]byte, m.c.resultBytes.Load())...)
}

func (m *counter) CheckCommand(command []byte) error {
	if m.c.checkCommand == nil {
		return nil
	}
	return m.c.checkCommand(m.id, command)
}

func (m *counter) Query([]byte) ([]byte, error) {
	return binary.BigEndian.AppendUint64(nil, m.count), nil
}
func (m *counter) Empty() bool { return m.count == 0 }

func (m *counter) Restored(now time.Time, gap uint64) {
	m.count += gap
	m.c.restoredAt.Store(now.UnixNano())
}

func (m *counter) Snapshot() (func(io.Writer) error, error) {
	state := append(binary.BigEndian.AppendUint64(nil, m.count), make([]byte, m.c.memory)...)
	return func(w io.Writer) error { _, err := w.Write(state); return err }, nil
}

func (m *counter) Restore(r io.Reader) error {
	m.c.restores.Add(1)
	time.Sleep(m.c.restoreTime)
	return binary.Read(r, binary.BigEndian, &m.count)
}
