package protocols

import (
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/transport/sim"
)

// meteredCore is a wrapper as users write one.
type meteredCore struct{ consensus.Core }

// ownedCore records the Owner that its Core gets.
type ownedCore struct {
	consensus.Core
	owners *[]consensus.Owner
}

func (c ownedCore) Attach(owner consensus.Owner) *consensus.Shared {
	*c.owners = append(*c.owners, owner)
	return c.Core.(consensus.Owned).Attach(owner)
}

// onLoneCores runs a test on the Core of a cluster of one, for Raft and for Paxos.
func onLoneCores(t *testing.T, test func(*testing.T, consensus.Core)) {
	t.Helper()
	voters := map[id]string{"a": ""}
	ofRaft, err := raft.NewCore(raft.Config{ID: "a", Voters: voters, Seed: 1})
	require.NoError(t, err)
	ofPaxos, err := paxos.NewCore(paxos.Config{ID: "a", Voters: voters, Seed: 1})
	require.NoError(t, err)
	for name, core := range map[string]consensus.Core{"raft": ofRaft, "paxos": ofPaxos} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, core) })
		})
	}
}

// simulate runs a lone Core for a while. It calls handle with each event.
func simulate(t *testing.T, core consensus.Core, machine coterie.StateMachine, handle func(*consensus.Inline, any)) {
	t.Helper()
	w, err := sim.New(sim.Config{Seed: 1})
	require.NoError(t, err)
	require.NoError(t, w.Add("a", sim.Node{New: func(uint64) (coterie.Core, sim.App) {
		var inline *consensus.Inline
		inline = consensus.NewInline(consensus.InlineConfig{ID: "a", World: w, Config: consensus.Config{
			StateMachine: machine, Clock: w.Clock("a").Now, Event: func(_ time.Time, event any) { handle(inline, event) },
		}})
		return core, inline
	}}))
	require.NoError(t, w.Run(5*time.Second))
}

func TestDriverAndInlineDeclareThemselvesThroughAWrapper(t *testing.T) {
	for name, run := range map[string]func(*testing.T, consensus.Core, *kv.Store){
		"Inline": func(t *testing.T, core consensus.Core, store *kv.Store) {
			t.Helper()
			simulate(t, core, store, func(*consensus.Inline, any) {})
		},
		"Driver": func(t *testing.T, core consensus.Core, store *kv.Store) {
			t.Helper()
			link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
			defer link.Close()
			d, err := consensus.Start(core, consensus.Config{
				Transport: link, Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots), StateMachine: store,
			})
			require.NoError(t, err)
			defer d.Close()
			_, err = d.LastContact(t.Context())
			require.NoError(t, err, "the other optional methods are found too")
		},
	} {
		t.Run(name, func(t *testing.T) {
			onLoneCores(t, func(t *testing.T, core consensus.Core) {
				t.Helper()
				store, err := kv.New(kv.Config{})
				require.NoError(t, err)
				var owners []consensus.Owner
				run(t, meteredCore{ownedCore{core, &owners}}, store)
				require.Len(t, owners, 1)
				require.True(t, owners[0].Snapshots)
				require.NotEmpty(t, owners[0].Gap, "the tokens of a store must not repeat after a recovery")
				require.False(t, owners[0].Batches, "a wrapper may keep the commands")
			})
		})
	}
}

// limited lists its commands, and asks for its limits until it has them.
type limited struct{ commands []string }

func (m *limited) Apply(e coterie.Entry) []byte {
	m.commands = append(m.commands, string(e.Command))
	return nil
}

func (m *limited) Settle() []byte {
	if slices.Contains(m.commands, "limits") {
		return nil
	}
	return []byte("limits")
}

func (*limited) Query([]byte) ([]byte, error) { return nil, nil }
func (*limited) Restore(io.Reader) error      { return nil }

func (*limited) Snapshot() (func(io.Writer) error, error) {
	return func(io.Writer) error { return nil }, nil
}

func TestSimulatedLimitsPrecedeTheFirstWrite(t *testing.T) {
	onLoneCores(t, func(t *testing.T, core consensus.Core) {
		t.Helper()
		machine := new(limited)
		simulate(t, core, machine, func(inline *consensus.Inline, event any) {
			if e, ok := event.(consensus.Leader); ok && e.ID == "a" {
				inline.Propose(consensus.Tag{}, []byte("write"), func(consensus.Outcome) {})
			}
		})
		require.Equal(t, []string{"limits", "write"}, machine.commands[:2], "the runtime may propose the limits again")
	})
}

// meteredChannel hides the side of a channel.
type meteredChannel struct{ coterie.Transport }

func TestStartNodeRejectsAHiddenSide(t *testing.T) {
	onLoneCores(t, func(t *testing.T, core consensus.Core) {
		t.Helper()
		mux := transport.NewMux(transport.NewNetwork(transport.NetworkConfig{}).Join("a"))
		defer mux.Close()
		channel := mux.Channel(1)
		cfg := consensus.NodeConfig{Protocol: "own", ID: "a", Forward: true, Driver: consensus.Config{
			Transport: meteredChannel{channel}, Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots), StateMachine: new(limited),
		}}
		_, err := consensus.StartNode(core, cfg)
		require.ErrorContains(t, err, "set Driver.Forward to the Side of the channel")

		cfg.Driver.Forward = meteredChannel{channel.(transport.SideCarrier).Side()}
		d, err := consensus.StartNode(core, cfg)
		require.NoError(t, err)
		require.NoError(t, d.Close())
	})
}

// heldCore keeps a Core in a named field.
type heldCore struct {
	meteredCore // only for the methods
	inner       consensus.Core
}

type declaredCore struct{ heldCore }

func (c declaredCore) Unwrap() consensus.Core { return c.inner }

func TestStartRejectsACoreThatHidesAttach(t *testing.T) {
	onLoneCores(t, func(t *testing.T, core consensus.Core) {
		t.Helper()
		link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
		defer link.Close()
		cfg := consensus.Config{Transport: link, Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots), StateMachine: new(limited)}
		held := heldCore{meteredCore{struct{ consensus.Core }{core}}, core}
		_, err := consensus.Start(held, cfg)
		require.ErrorContains(t, err, "give it the method Unwrap() consensus.Core")

		d, err := consensus.Start(declaredCore{held}, cfg)
		require.NoError(t, err)
		require.NoError(t, d.Close())
	})
}

// opaqueCore hides the optional methods on purpose.
type opaqueCore struct{ consensus.Core }

func (opaqueCore) Unwrap() coterie.Core { return nil }

func TestSimulatorRunsACoreWhoseUnwrapReturnsNil(t *testing.T) {
	onLoneCores(t, func(t *testing.T, core consensus.Core) {
		t.Helper()
		machine := new(limited)
		simulate(t, opaqueCore{core}, machine, func(*consensus.Inline, any) {})
		require.Contains(t, machine.commands, "limits")
	})
}
