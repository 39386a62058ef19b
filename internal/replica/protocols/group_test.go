package protocols

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"io"
	"math"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/epaxos"
	"github.com/coterie-go/coterie/consensus/hotstuff"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/pbft"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/consensus/tendermint"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/replicatest"
	"github.com/coterie-go/coterie/replication/chain"
	"github.com/coterie-go/coterie/replication/primarybackup"
	"github.com/coterie-go/coterie/transport/host"
)

// tally counts commands up to a limit, which travels in the log. It rejects the command "bad", and stops at "newer".
type tally struct {
	limit   int // configured
	kind    string
	version string // of its rules; default none
	setting string // the name of that setting; default "Version"
	lenient bool   // it rejects nothing
	rules   int    // the newest that it knows; default none
	stub    bool   // its Snapshot returns nil, nil
	rejects string // the command that CheckCommand rejects; default "bad"
	state   tallyState

	atNewer func(*tallyState) (result []byte) // applies "newer"; default a panic with a FormatError
	called  func(method string)               // runs first in each method; may be nil
}

type tallyState struct {
	Count, Limit int
	Padding      string
	Rules        int `json:",omitempty"`
}

var errBad = errors.New("a bad command")

func (m *tally) Apply(e coterie.Entry) []byte {
	m.call("Apply")
	switch limit, settles := strings.CutPrefix(string(e.Command), "limit="); {
	case settles:
		m.state.Limit, _ = strconv.Atoi(limit)
	case limit == "upgrade":
		m.state.Rules = m.rules
	case limit == "newer" && m.atNewer != nil:
		return m.atNewer(&m.state)
	case limit == "newer":
		panic(&coterie.FormatError{What: "tally command", Got: 2, Max: 1})
	case m.state.Count < cmp.Or(m.state.Limit, m.limit, math.MaxInt):
		m.state.Count++
	}
	return strconv.AppendUint(nil, e.Unique, 10)
}

func (m *tally) Query(query []byte) ([]byte, error) {
	m.call("Query")
	if string(query) == "rules" {
		return []byte(strconv.Itoa(m.state.Rules)), nil
	}
	return []byte(strconv.Itoa(m.state.Count)), nil
}

func (m *tally) Rules() int { return m.rules }

func (m *tally) Upgrade() []byte {
	if m.rules == m.state.Rules {
		return nil
	}
	return []byte("upgrade")
}

func (m *tally) Snapshot() (func(io.Writer) error, error) {
	m.call("Snapshot")
	if m.stub {
		return nil, nil
	}
	frozen := m.state
	return func(w io.Writer) error {
		m.call("write")
		return json.NewEncoder(w).Encode(frozen)
	}, nil
}

func (m *tally) Restore(r io.Reader) error { return json.NewDecoder(r).Decode(&m.state) }
func (m *tally) MachineKind() string       { return m.kind }

func (m *tally) Settings() map[string]string {
	if m.version == "" {
		return nil
	}
	return map[string]string{cmp.Or(m.setting, "Version"): m.version}
}

func (m *tally) CheckCommand(command []byte) error {
	m.call("CheckCommand")
	if string(command) == cmp.Or(m.rejects, "bad") && !m.lenient {
		return errBad
	}
	return nil
}

func (m *tally) Settle() []byte {
	if m.limit == m.state.Limit {
		return nil
	}
	return []byte("limit=" + strconv.Itoa(m.limit))
}

// conflicting is a tally for epaxos.
type conflicting struct{ *tally }

func (m conflicting) ApplyUnique(command []byte, unique uint64) []byte {
	return m.tally.Apply(coterie.Entry{Command: command, Unique: unique})
}
func (m conflicting) Apply(command []byte) []byte { return m.ApplyUnique(command, 0) }
func (conflicting) Conflicts(_, _ []byte) bool    { return true }

// node is the part that the Nodes of all protocols share.
type node interface {
	Propose(ctx context.Context, command []byte) ([]byte, error)
	Read(ctx context.Context, query []byte) ([]byte, error)
	Done() <-chan struct{}
	Err() error
	Close() error
}

// member is a node with its disk and its log.
type member struct {
	node
	link    coterie.Transport
	journal coterie.Journal
	files   *countedFiles
	log     testkit.Log

	// Settings of a Byzantine replica.
	driver consensus.Config
	accept bool
}

type countedFiles struct {
	host.MemorySnapshots
	created atomic.Int64
	full    atomic.Bool
}

func (f *countedFiles) Create(name string) (io.WriteCloser, error) {
	if f.full.Load() {
		return nil, syscall.ENOSPC
	}
	f.created.Add(1)
	return f.MemorySnapshots.Create(name)
}

// group is a cluster of one protocol in memory.
type group struct {
	replicatest.Group
	snapshotBytes int
	tail          int              // TrailingEntries of raft and paxos
	clock         func() time.Time // of chain and primarybackup
	members       map[coterie.NodeID]*member
}

// onEach runs a test for each protocol, in virtual time. Each letter of initialMembers names a node.
func onEach(t *testing.T, protocols, initialMembers string, test func(g *group)) {
	t.Helper()
	replicatest.OnEach(t, protocols, initialMembers, func(g replicatest.Group) {
		test(&group{Group: g, members: map[coterie.NodeID]*member{}})
	})
}

// member returns a member, and makes its disk at the first call.
func (g *group) member(id coterie.NodeID) *member {
	if g.members[id] == nil {
		m := &member{link: g.Network.Join(id), journal: new(host.MemoryJournal), files: new(countedFiles)}
		g.members[id] = m
		g.Cleanup(func() {
			if m.link != nil {
				_ = m.link.Close()
			}
		})
	}
	return g.members[id]
}

func (g *group) start(id coterie.NodeID, machine coterie.StateMachine) *member {
	g.Helper()
	require.NoError(g, g.tryStart(id, machine))
	return g.members[id]
}

// crash stops a member. No message waits for its next start.
func (g *group) crash(id coterie.NodeID) {
	g.Helper()
	m := g.members[id]
	require.NoError(g, errors.Join(m.Close(), m.link.Close()))
	m.link = nil
}

func (g *group) tryStart(id coterie.NodeID, machine coterie.StateMachine) error {
	m := g.member(id)
	if m.link == nil {
		m.link = g.Network.Join(id)
	}
	n, err := g.open(id, m, machine)
	if err == nil {
		m.node = n
		g.Cleanup(func() { _ = n.Close() })
	}
	return err
}

func (g *group) open(id coterie.NodeID, m *member, machine coterie.StateMachine) (node, error) {
	log := m.log.Logger()
	keyOf := func(id coterie.NodeID) ed25519.PrivateKey {
		return ed25519.NewKeyFromSeed(bytes.Repeat([]byte(id), ed25519.SeedSize))
	}
	voters := g.Voters()
	keys := map[coterie.NodeID]ed25519.PublicKey{}
	for _, id := range g.InitialMembers {
		keys[id] = keyOf(id).Public().(ed25519.PublicKey)
	}
	switch g.Protocol {
	case "raft":
		cfg := raft.Config{ID: id, Voters: voters, StateMachine: machine, Transport: m.link, Journal: m.journal, Snapshots: m.files, Log: log}
		if _, witness := voters["w"]; witness {
			cfg.Witnesses = map[coterie.NodeID]string{"w": ""}
			delete(voters, "w")
		}
		cfg.Driver.SnapshotBytes, cfg.TrailingEntries = int64(g.snapshotBytes), g.tail
		return raft.Start(cfg)
	case "paxos":
		return paxos.Start(paxos.Config{
			ID: id, Voters: voters, StateMachine: machine, Transport: m.link, Journal: m.journal, Snapshots: m.files, Log: log,
			Driver: consensus.Config{SnapshotBytes: int64(g.snapshotBytes)}, TrailingEntries: g.tail,
		})
	case "chain":
		return chain.Start(chain.Config{
			ID: id, View: chain.View{Epoch: 1, Chain: g.InitialMembers}, SnapshotBytes: g.snapshotBytes, Clock: g.clock,
			StateMachine: machine, Transport: m.link, Journal: m.journal, Snapshots: m.files, Log: log,
		})
	case "primarybackup":
		return primarybackup.Start(primarybackup.Config{
			ID: id, Initial: primarybackup.View{Primary: g.InitialMembers[0], Backups: g.InitialMembers[1:]}, SnapshotBytes: g.snapshotBytes, RetainBytes: 1,
			StateMachine: machine, Transport: m.link, Journal: m.journal, Snapshots: m.files, Log: log, Clock: g.clock,
		})
	case "epaxos":
		return epaxos.Start(epaxos.Config{
			ID: id, Peers: voters, SnapshotBytes: int64(g.snapshotBytes),
			StateMachine: conflicting{machine.(*tally)}, Transport: m.link, Journal: m.journal, Snapshots: m.files, Log: log,
		})
	case "pbft":
		return pbft.Start(pbft.Config{
			ID: id, Voters: voters, Keys: keys, Key: keyOf(id), Driver: m.driver, AcceptJournal: m.accept, SnapshotBytes: g.snapshotBytes,
			CheckpointInterval: 4,
			StateMachine:       machine, Transport: m.link, Journal: m.journal, Snapshots: m.files, Log: log,
		})
	case "hotstuff":
		return hotstuff.Start(hotstuff.Config{
			ID: id, Voters: voters, Keys: keys, Key: keyOf(id), Driver: m.driver, AcceptJournal: m.accept, SnapshotBytes: g.snapshotBytes,
			StateMachine: machine, Transport: m.link, Journal: m.journal, Snapshots: m.files, Log: log,
		})
	}
	return tendermint.Start(tendermint.Config{
		ID: id, Voters: voters, Keys: keys, Key: keyOf(id), Driver: m.driver, AcceptJournal: m.accept, SnapshotBytes: g.snapshotBytes,
		StateMachine: machine, Transport: m.link, Journal: m.journal, Snapshots: m.files, Log: log,
	})
}

// patiently repeats a call while the node does not lead yet, or is overloaded.
func patiently(call func(context.Context, []byte) ([]byte, error), input string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	for {
		result, err := call(ctx, []byte(input))
		if !errors.Is(err, coterie.ErrNotLeader) && !errors.Is(err, coterie.ErrOverloaded) {
			return string(result), err
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// write proposes n commands of 200 bytes, and returns their results.
func (g *group) write(m *member, n int) (results []string) {
	g.Helper()
	for range n {
		result, err := patiently(m.Propose, strings.Repeat("x", 200))
		require.NoError(g, err)
		results = append(results, result)
		synctest.Wait()
	}
	return results
}

func (g *group) read(m *member) string {
	g.Helper()
	result, err := patiently(m.Read, "")
	require.NoError(g, err)
	return result
}

func (g *group) names(m *member) []string {
	g.Helper()
	names, err := m.files.Names()
	require.NoError(g, err)
	return names
}
