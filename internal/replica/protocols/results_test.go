package protocols

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/transport/host"
)

const withLog = "raft paxos chain primarybackup " + byzantine

// validated is a group of kv stores. Version n of their Validate rejects the key "n".
type validated struct {
	*group
	stores map[coterie.NodeID]*kv.Store
}

func onValidated(t *testing.T, protocols, initialMembers string, test func(v validated)) {
	t.Helper()
	onEach(t, protocols, initialMembers, func(g *group) {
		v := validated{g, map[coterie.NodeID]*kv.Store{}}
		for _, id := range g.InitialMembers {
			g.member(id).link = &deafLink{Transport: g.member(id).link}
		}
		v.restart(1)
		test(v)
	})
}

func (v validated) startVersion(id coterie.NodeID, version int) error {
	store, err := kv.New(kv.Config{ValidateVersion: version, Validate: func(_, _ kv.View, changes []kv.Event) error {
		if changes[0].KV.Key == strconv.Itoa(version) {
			return errBad
		}
		return nil
	}})
	require.NoError(v, err)
	v.stores[id] = store
	return v.tryStart(id, store)
}

func (v validated) closeAll() {
	for _, m := range v.members {
		if m.node != nil {
			_ = m.Close() // it repeats the error of a node that has stopped
		}
	}
}

func (v validated) restart(version int) {
	v.closeAll()
	for _, id := range v.InitialMembers {
		require.NoError(v, v.startVersion(id, version))
	}
	time.Sleep(10 * time.Second)
}

// put writes a key, and gives all replicas the time to apply it.
func (v validated) put(key string) error {
	defer time.Sleep(2 * time.Second)
	client := v.client()
	defer client.Close(v.Context())
	_, err := client.Put(v.Context(), key, nil)
	return err
}

func (v validated) client() *kv.Client {
	var leader coterie.NodeID
	for id, m := range v.members {
		if m.node.(coterie.Replica).Status().Leader == id && !closed(m.Done()) {
			leader = id
		}
	}
	require.NotEmpty(v, leader, "no replica leads")
	client, err := kv.NewClient(kv.ClientConfig{Replica: v.members[leader].node.(coterie.Replica)})
	require.NoError(v, err)
	return client
}

func closed(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}

func (v validated) snapshot(ids ...coterie.NodeID) {
	for _, id := range ids {
		require.NoError(v, v.members[id].node.(interface{ Snapshot(context.Context) error }).Snapshot(v.Context()))
	}
}

// requireKeys requires that each replica runs, and has executed exactly the writes of these keys.
func (v validated) requireKeys(keys ...string) {
	v.Helper()
	for id, store := range v.stores {
		require.NoError(v, v.members[id].Err())
		require.EqualValues(v, len(keys), store.View().Revision(), id)
		for _, key := range keys {
			_, found := store.View().Get(key)
			require.True(v, found, "%s lacks %s", id, key)
		}
	}
}

func TestValidateChangesIfTheReplayGivesTheSameResults(t *testing.T) {
	onValidated(t, withLog, "abcd", func(v validated) {
		require.NoError(v, v.put("x"))
		v.restart(1)
		v.restart(2)
		v.restart(3)
		require.NoError(v, v.put("1"))
		require.ErrorIs(v, v.put("3"), kv.ErrInvalid)
		v.restart(3)
		v.requireKeys("x", "1")
	})
}

func TestValidateThatChangesAResultStopsTheNodeAndLosesNothing(t *testing.T) {
	for key, kept := range map[string][]string{"2": {"2", "x"}, "1": {"x"}} { // version 2 is stricter, or looser
		onValidated(t, "raft paxos", "abc", func(v validated) {
			require.Equal(v, key == "2", v.put(key) == nil)
			v.snapshotBytes = 1 // no snapshot must keep a wrong state
			for range 2 {
				v.restart(2)
				var stops error
				for _, m := range v.members {
					stops = errors.Join(stops, m.Err())
				}
				require.ErrorContains(v, stops, "ValidateVersion is 2, but the log in this directory was applied with 1, and the new Validate")
			}
			v.snapshotBytes = 0
			v.restart(1)
			require.NoError(v, v.put("x"))
			v.snapshot(v.InitialMembers...)
			v.restart(2)
			v.requireKeys(kept...)
		})
	}
}

func TestValidateDoesNotChangeAfterACrash(t *testing.T) {
	onValidated(t, "raft", "abc", func(v validated) {
		require.NoError(v, v.put("x"))
		v.restart(1) // the results of this Close must not outlive the next write
		require.NoError(v, v.put("2"))
		a := v.members["a"]
		a.files.full.Store(true) // Close writes nothing
		v.closeAll()
		a.files.full.Store(false)
		require.ErrorContains(v, v.startVersion("a", 2), "no results to compare")

		require.NoError(v, v.startVersion("a", 1))
		v.closeAll()
		require.ErrorContains(v, v.startVersion("a", 2), "no results to compare", "alone, the node may not have replayed all entries")

		v.restart(1)
		require.NoError(v, v.put("y"))
		v.snapshot(v.InitialMembers...)
		v.restart(2)
		v.requireKeys("x", "2", "y")
	})
}

func TestReplicaThatWasDownKeepsTheFormerDecisions(t *testing.T) {
	onValidated(t, "raft paxos", "abc", func(v validated) {
		require.NoError(v, v.put("x"))
		v.crash("c")
		time.Sleep(10 * time.Second)
		require.NoError(v, v.put("2"))
		v.snapshot("a", "b")
		require.NoError(v, v.put("y")) // its record marks the entries of the snapshot as committed
		v.restart(2)
		v.requireKeys("x", "2", "y")
	})
}

func TestWriteThatOnlyTheLeaderHasAppliedSurvivesAStricterValidate(t *testing.T) {
	onValidated(t, "raft paxos chain primarybackup", "abc", func(v validated) {
		require.NoError(v, v.put("x"))
		_, err := v.client().Put(v.Context(), "2", nil)
		require.NoError(v, err)
		v.restart(2)
		v.restart(1)
		v.requireKeys("x", "2")
	})
}

func TestLateReplicaTakesTheRejectionsOfTheNewValidate(t *testing.T) {
	onValidated(t, "raft paxos", "abc", func(v validated) {
		require.NoError(v, v.put("x"))
		v.closeAll()
		require.ErrorContains(v, v.startVersion("a", 0), "other than 0")
		require.NoError(v, errors.Join(v.startVersion("a", 2), v.startVersion("b", 2)))
		time.Sleep(10 * time.Second)
		require.ErrorIs(v, v.put("2"), kv.ErrInvalid)
		require.NoError(v, v.startVersion("c", 2))
		require.NoError(v, v.put("1"))
		v.requireKeys("x", "1")
	})
}

// hideRejection stalls a follower that has a rejected write in its log. The other replicas take snapshots, and go on with a version
// that permits the write. The follower stays closed.
func (v validated) hideRejection() (late coterie.NodeID) {
	require.NoError(v, v.put("x"))
	leader := v.members["a"].node.(coterie.Replica).Status().Leader
	followers := slices.DeleteFunc(slices.Clone(v.InitialMembers), func(id coterie.NodeID) bool { return id == leader })
	late = followers[0]
	link := v.members[late].link.(*deafLink)
	link.after.Store(new("last words"))
	_, err := v.client().Put(v.Context(), "1", []byte("last words"))
	require.ErrorIs(v, err, kv.ErrInvalid)
	time.Sleep(500 * time.Millisecond)
	v.snapshot(leader, followers[1])
	require.NoError(v, v.members[followers[1]].Close()) // no handover adds an entry
	v.closeAll()
	link.after.Store(nil)
	link.deaf.Store(false)

	require.NoError(v, errors.Join(v.startVersion(leader, 2), v.startVersion(followers[1], 2)))
	time.Sleep(10 * time.Second)
	return late
}

func TestLooserValidateStopsAReplicaThatMissedTheFormerVerdict(t *testing.T) {
	onValidated(t, "raft", "abc", func(v validated) {
		late := v.hideRejection()
		for range 2 {
			require.NoError(v, v.startVersion(late, 2))
			time.Sleep(10 * time.Second)
			require.ErrorContains(v, v.members[late].Close(), "before this replica had applied its whole log")
		}
		require.Contains(v, v.members[late].log.String(), "if it is looser, compare the states")
		v.restart(1)
		v.requireKeys("x")
	})
}

func TestReplicaThatHasKeptAWrongStateNeedsANewDisk(t *testing.T) {
	for _, snapshotBytes := range []int{0, 1} {
		onValidated(t, "raft", "abc", func(v validated) {
			late := v.hideRejection()
			require.NoError(v, v.put("y"))
			v.snapshotBytes = snapshotBytes
			for range 2 { // the first start can end before the write ends its trial
				if v.startVersion(late, 2) == nil {
					time.Sleep(10 * time.Second)
					require.ErrorContains(v, v.members[late].Close(), "its state differs")
				}
			}
			require.NoError(v, v.replaceDisk(late, 2))
			v.requireKeys("x", "y")
		})
	}
}

func (v validated) replaceDisk(id coterie.NodeID, version int) error {
	defer time.Sleep(10 * time.Second)
	v.members[id].journal = new(host.MemoryJournal)
	v.members[id].files = new(countedFiles)
	return v.startVersion(id, version)
}

func TestKilledReplicaFollowsAChangeOfValidateOnANewDisk(t *testing.T) {
	onValidated(t, "raft", "abc", func(v validated) {
		require.NoError(v, v.put("x"))
		v.members["c"].files.full.Store(true) // Close writes nothing
		v.closeAll()
		require.NoError(v, errors.Join(v.startVersion("a", 2), v.startVersion("b", 2)))
		require.ErrorContains(v, v.startVersion("c", 2), "replace the disk")
		require.NoError(v, v.replaceDisk("c", 2))
		require.NoError(v, v.put("1"))
		v.requireKeys("x", "1")
	})
}

// deafLink drops all messages behind the message that contains a text.
type deafLink struct {
	coterie.Transport
	after atomic.Pointer[string]
	deaf  atomic.Bool
}

func (l *deafLink) Receive(handle func(coterie.NodeID, []byte)) {
	l.Transport.Receive(func(from coterie.NodeID, payload []byte) {
		if handle == nil || l.deaf.Load() {
			return
		}
		if text := l.after.Load(); text != nil && bytes.Contains(payload, []byte(*text)) {
			l.deaf.Store(true)
		}
		handle(from, payload)
	})
}

func TestReplicasCompareTheirStatesOnlyAfterAChangeOfValidate(t *testing.T) {
	onValidated(t, "raft paxos chain primarybackup", "abc", func(v validated) {
		require.NoError(v, v.put("x"))
		v.restart(1)
		require.NotContains(v, v.members["c"].log.String(), "the states are equal")
		v.restart(2)
		require.Contains(v, v.members["c"].log.String(), "the states are equal")
	})
}

func TestValidateDoesNotChangeWithoutALog(t *testing.T) {
	onEach(t, "epaxos", "a", func(g *group) {
		a := g.start("a", &tally{setting: replica.ValidateVersion, version: "1"})
		_, err := a.Propose(g.Context(), []byte("x"))
		require.NoError(g, errors.Join(err, a.Close()))
		require.ErrorContains(g, g.tryStart("a", &tally{setting: replica.ValidateVersion, version: "2"}), `remove the file "settings"`)
	})
}

func TestFailedFirstChangeOfValidateCanBeUndone(t *testing.T) {
	onEach(t, "raft", "abc", func(g *group) {
		v := validated{g, map[coterie.NodeID]*kv.Store{}}
		v.restart(0)
		require.NoError(v, v.put("1"))
		v.snapshot("a")
		v.restart(1)
		require.Error(v, errors.Join(v.members["b"].Err(), v.members["c"].Err()))
		v.closeAll()
		require.NoError(v, v.members["a"].files.Remove("settings"))
		v.restart(0)
		require.NoError(v, v.put("x"))
		v.requireKeys("1", "x")
	})
}
