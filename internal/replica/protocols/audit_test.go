package protocols

import (
	"context"
	"errors"
	"io"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/wire"
)

// odd is a tally that gives the command "odd" a result of its own.
type odd struct {
	*tally
	result string
}

func (m odd) Apply(e coterie.Entry) []byte {
	if result := m.tally.Apply(e); string(e.Command) != "odd" {
		return result
	}
	return []byte(m.result)
}

func (g *group) status(id coterie.NodeID) coterie.Status {
	return g.members[id].node.(coterie.Replica).Status()
}

// roles returns the leader, and a follower.
func (g *group) roles() (leader, follower coterie.NodeID) {
	if leader = g.status("a").Leader; leader == "a" {
		return leader, "b"
	}
	return leader, "a"
}

func (g *group) startOdd() (leader, follower coterie.NodeID) {
	for _, id := range g.InitialMembers {
		g.start(id, odd{new(tally), "right"})
	}
	time.Sleep(10 * time.Second)
	return g.roles()
}

func (g *group) propose(id coterie.NodeID, command string) {
	g.Helper()
	_, err := patiently(g.members[id].Propose, command)
	require.NoError(g, err)
}

// load keeps a command in flight for a time, so that each claim follows commands that it does not cover.
func (g *group) load(id coterie.NodeID, d time.Duration) (commands uint64) {
	for end := time.Now().Add(d); time.Now().Before(end); commands++ {
		g.propose(id, "slow")
	}
	return commands
}

func TestReplicaWithAnotherResultSaysSoAndGoesOn(t *testing.T) {
	onEach(t, "raft paxos", "abc", func(g *group) {
		leader, follower := g.startOdd()
		g.propose(leader, "x")
		time.Sleep(time.Minute)
		validated{group: g}.snapshot(follower) // the next span begins behind the snapshot
		g.crash(follower)
		m := g.start(follower, odd{new(tally), "wrong"})
		g.propose(leader, "odd")
		time.Sleep(31 * time.Second)
		require.Regexp(g, "ERROR.*the results of this replica differ.*peer="+string(leader), m.log.String())
		g.propose(leader, "x")
		time.Sleep(time.Minute)
		for _, id := range g.InitialMembers {
			require.Equal(g, map[coterie.NodeID]uint64{follower: 1}[id], g.diverged(id), id)
			require.Equal(g, "3", g.read(g.members[id]), "no state machine gets a claim")
		}
	})
}

// findDiverged returns the first such event, or the zero value if the events end without one.
func findDiverged[E any](events iter.Seq[E]) consensus.Diverged {
	for e := range events {
		if diverged, ok := any(e).(consensus.Diverged); ok {
			return diverged
		}
	}
	return consensus.Diverged{}
}

func TestEventsOfANodeShowAnotherResult(t *testing.T) {
	onEach(t, "raft paxos", "abc", func(g *group) {
		leader, follower := g.startOdd()
		g.crash(follower)
		m := g.start(follower, odd{new(tally), "wrong"})
		g.propose(leader, "odd")
		ctx, cancel := context.WithTimeout(g.Context(), time.Minute)
		defer cancel()
		var event consensus.Diverged
		switch n := m.node.(type) {
		case *raft.Node:
			event = findDiverged(n.Events(ctx))
		case *paxos.Node:
			event = findDiverged(n.Events(ctx))
		}
		require.Equal(g, leader, event.Peer)
		require.True(g, event.Results)
	})
}

// slowLink delays each message, so that commands are in flight.
type slowLink struct{ coterie.Transport }

func (l slowLink) Receive(handle func(coterie.NodeID, []byte)) {
	l.Transport.Receive(func(from coterie.NodeID, payload []byte) {
		if payload = []byte(string(payload)); handle != nil {
			time.AfterFunc(47*time.Millisecond, func() { handle(from, payload) })
		}
	})
}

func TestBusyGroupComparesEachResultByTwoEntriesAMinute(t *testing.T) {
	onEach(t, "raft paxos", "abc", func(g *group) {
		for _, id := range g.InitialMembers {
			g.member(id).link = slowLink{g.member(id).link}
		}
		leader, follower := g.startOdd()
		require.NoError(g, g.members[follower].Close())
		g.start(follower, odd{new(tally), "wrong"})
		g.propose(leader, "odd")
		before := g.status(leader).Applied
		commands := g.load(leader, 100*time.Second)
		require.EqualValues(g, 3, g.status(leader).Applied-before-commands)
		require.EqualValues(g, 1, g.diverged(follower))

		time.Sleep(time.Minute)
		before = g.status(leader).Applied
		time.Sleep(10 * time.Minute)
		require.Equal(g, before, g.status(leader).Applied, "an idle group logs nothing")
		require.EqualValues(g, 1, g.diverged(follower))
	})
}

func TestEqualReplicasReportNothingThroughRestartsAndSnapshots(t *testing.T) {
	for protocols, members := range map[string]string{"raft paxos": "abc", "raft": "abw"} {
		onEach(t, protocols, members, func(g *group) {
			g.snapshotBytes, g.tail = 1500, 1
			g.startOdd()
			for round := range 9 {
				leader, _ := g.roles()
				g.write(g.members[leader], 1+round)
				time.Sleep(time.Duration(round) * 5 * time.Second)
				id := g.InitialMembers[round%3]
				g.crash(id)
				g.start(id, new(tally))
				time.Sleep(10 * time.Second)
			}
			time.Sleep(time.Minute)
			for id, m := range g.members {
				require.Zero(g, g.diverged(id), m.log.String())
			}
		})
	}
}

func TestCallerCannotLogAClaim(t *testing.T) {
	onEach(t, "raft", "a", func(g *group) {
		a := g.start("a", new(tally))
		g.write(a, 1)
		before := g.status("a").Applied
		_, err := a.node.(consensus.Replica).ProposeAs(g.Context(), consensus.Tag{Seq: 1, Low: 1}, []byte("\xffresults 01"))
		require.ErrorIs(g, err, consensus.ErrSessionExpired)
		require.Equal(g, before, g.status("a").Applied)
	})
}

// rule is a Validate that rejects one key with a text. The zero rule is no Validate.
type rule struct {
	key, text string
	version   int
}

func (v validated) startRule(id coterie.NodeID, r rule) error {
	cfg := kv.Config{ValidateVersion: r.version}
	if r.key != "" {
		cfg.Validate = func(_, _ kv.View, changes []kv.Event) error {
			if changes[0].KV.Key == r.key {
				return errors.New(r.text)
			}
			return nil
		}
	}
	store, err := kv.New(cfg)
	require.NoError(v, err)
	v.stores[id] = store
	return v.tryStart(id, store)
}

// deploy restarts all members, and returns the errors that have stopped them.
func (v validated) deploy(r rule) (stops error) {
	v.closeAll()
	for _, id := range v.InitialMembers {
		require.NoError(v, v.startRule(id, r))
	}
	time.Sleep(10 * time.Second)
	for _, m := range v.members {
		stops = errors.Join(stops, m.Err())
	}
	return stops
}

// kill closes members without a stored checksum.
func (v validated) kill(ids ...coterie.NodeID) {
	for _, id := range ids {
		m := v.members[id]
		m.files.full.Store(true)
		_ = m.Close() // it repeats the error of a node that has stopped
		m.files.full.Store(false)
	}
}

func onRule(t *testing.T, protocols, members string, first rule, test func(v validated)) {
	t.Helper()
	onEach(t, protocols, members, func(g *group) {
		v := validated{g, map[coterie.NodeID]*kv.Store{}}
		require.NoError(v, v.deploy(first))
		test(v)
	})
}

func TestValidateThatChangesAVerdictUnderItsNumberStopsTheReplay(t *testing.T) {
	for _, c := range []struct {
		protocols     string
		before, after rule
		kept          []string
	}{
		{"raft paxos chain primarybackup pbft", rule{}, rule{key: "k"}, []string{"k", "x"}},
		{"raft", rule{key: "other"}, rule{key: "k"}, []string{"k", "x"}},
		{"raft", rule{key: "k"}, rule{key: "other"}, []string{"x"}},
		{"raft", rule{key: "k"}, rule{}, []string{"x"}},
	} {
		onRule(t, c.protocols, "abcd", c.before, func(v validated) {
			require.Equal(v, len(c.kept) == 2, v.put("k") == nil)
			for range 2 {
				require.ErrorContains(v, v.deploy(c.after), "start the program whose Validate has decided")
			}
			require.NoError(v, v.deploy(c.before))
			require.NoError(v, v.put("x"))
			v.requireKeys(c.kept...)
		})
	}
}

func TestFirstValidateNeedsNoChecksumAfterACrash(t *testing.T) {
	onRule(t, "raft paxos", "a", rule{}, func(v validated) {
		require.NoError(v, v.put("k"))
		v.kill("a")
		for range 2 {
			require.ErrorContains(v, v.deploy(rule{key: "k"}), "Validate is new, and rejects entry")
		}
		require.NoError(v, v.deploy(rule{key: "other"}))
		require.ErrorIs(v, v.put("other"), kv.ErrInvalid)
		v.kill("a")
		require.NoError(v, v.deploy(rule{key: "other"}))
		v.requireKeys("k")
	})
}

func TestChangedErrorTextStopsNoReplica(t *testing.T) {
	for _, version := range []int{1, 2} {
		onRule(t, "raft paxos", "abc", rule{"k", "old", 1}, func(v validated) {
			require.ErrorIs(v, v.put("k"), kv.ErrInvalid)
			time.Sleep(time.Minute)
			require.NoError(v, v.deploy(rule{"k", "new", version}))
			require.NoError(v, v.put("x"))
			time.Sleep(time.Minute)
			v.requireKeys("x")
			require.Positive(v, v.diverged("a"))
		})
	}
}

func TestLoggedVerdictStopsAFollowerUntilItHasTheLeadersValidate(t *testing.T) {
	for _, snapshot := range []bool{false, true} {
		onRule(t, "raft paxos", "abc", rule{key: "other"}, func(v validated) {
			leader, follower := v.roles()
			require.NoError(v, v.put("x"))
			if snapshot { // the follower knows only a part of the span
				v.snapshot(follower)
			}
			v.kill(follower)
			require.NoError(v, v.put("k"))
			for range 2 {
				require.NoError(v, v.startRule(follower, rule{key: "k"}))
				time.Sleep(time.Minute)
				require.ErrorContains(v, v.members[follower].Close(), "another verdict than the leader "+string(leader))
			}
			require.NoError(v, v.startRule(follower, rule{key: "other"}))
			time.Sleep(time.Minute)
			v.requireKeys("x", "k")
		})
	}
}

func TestReplayAfterACrashDoesNotBarThePreviousValidate(t *testing.T) {
	onRule(t, "raft paxos", "abc", rule{key: "other"}, func(v validated) {
		require.NoError(v, v.put("k"))
		v.kill(v.InitialMembers...)
		require.NoError(v, v.deploy(rule{key: "k"}))
		time.Sleep(time.Minute)
		v.kill(v.InitialMembers...)
		require.NoError(v, v.deploy(rule{key: "other"}))
		v.requireKeys("k")
	})
}

func TestFollowerThatStoredAWrongVerdictNeedsANewDisk(t *testing.T) {
	onRule(t, "raft", "abc", rule{key: "other"}, func(v validated) {
		_, follower := v.roles()
		require.NoError(v, v.members[follower].Close())
		require.NoError(v, v.startRule(follower, rule{key: "k"}))
		require.NoError(v, v.put("k"))
		time.Sleep(time.Second)
		require.NoError(v, v.members[follower].Close())
		for _, key := range []string{"other", "k"} {
			require.NoError(v, v.startRule(follower, rule{key: key}))
			time.Sleep(time.Minute)
			require.ErrorContains(v, v.members[follower].Close(), "if that program stops too")
		}
		require.NoError(v, v.replaceDisk(follower, 0))
		v.requireKeys("k")
	})
}

func TestSnapshotOfAWrongVerdictNeedsANewDisk(t *testing.T) {
	onRule(t, "raft", "abc", rule{key: "other"}, func(v validated) {
		_, follower := v.roles()
		v.kill(follower)
		require.NoError(v, v.startRule(follower, rule{key: "k"}))
		require.NoError(v, v.put("k"))
		v.snapshot(follower)
		time.Sleep(time.Minute)
		require.ErrorContains(v, v.members[follower].Close(), "replace the disk")
		require.ErrorContains(v, v.startRule(follower, rule{key: "other"}), "replace the disk")
		require.NoError(v, v.replaceDisk(follower, 0))
		v.requireKeys("k")
	})
}

func TestOperatorCanWaiveTheLoggedVerdicts(t *testing.T) {
	onRule(t, "raft paxos", "a", rule{key: "k"}, func(v validated) {
		require.ErrorIs(v, v.put("k"), kv.ErrInvalid)
		time.Sleep(time.Minute)
		v.kill("a")
		require.ErrorContains(v, v.deploy(rule{}), "another verdict than the leader")
		require.NoError(v, v.members["a"].files.Remove("settings"))
		require.NoError(v, v.deploy(rule{}))
		require.EqualValues(v, 1, v.diverged("a"))
		require.NoError(v, v.deploy(rule{}))
		v.requireKeys("k")
	})
}

// storeAsRelease7 rewrites the checksums of a closed member in format 1.
func (v validated) storeAsRelease7(id coterie.NodeID) {
	files := v.members[id].files
	file, err := files.Open("results")
	require.NoError(v, err)
	content, err := io.ReadAll(file)
	require.NoError(v, errors.Join(err, file.Close()))
	r := wire.NewReader(content[1:])
	old := wire.AppendUint64(wire.AppendVarint([]byte{1}, r.Varint()), r.Uint64())
	marks := r.Uvarint()
	old = wire.AppendUvarint(old, marks)
	for range marks {
		old = wire.AppendUint64(wire.AppendUvarint(old, r.Uvarint()), r.Uint64())
		r.Fixed(16)
	}
	require.NoError(v, errors.Join(r.Done(), files.Remove("results")))
	out, err := files.Create("results")
	require.NoError(v, err)
	_, err = out.Write(old)
	require.NoError(v, errors.Join(err, out.Close()))
}

func TestChecksumOfRelease7StopsOnlyAChangedVersion(t *testing.T) {
	for next, want := range map[rule]string{{"k", "old", 1}: "", {"k", "new", 1}: "warn", {"k", "old", 2}: "", {"x", "old", 2}: "stop"} {
		onRule(t, "raft", "a", rule{"k", "old", 1}, func(v validated) {
			require.ErrorIs(v, v.put("k"), kv.ErrInvalid)
			v.closeAll()
			v.storeAsRelease7("a")
			require.Equal(v, want == "stop", v.deploy(next) != nil)
			require.Equal(v, want == "warn", strings.Contains(v.members["a"].log.String(), "which was of release 7"))
		})
	}
}
