package protocols

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/replication/chain"
	"github.com/coterie-go/coterie/replication/primarybackup"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport/host"
)

const (
	trusting  = "raft chain primarybackup epaxos"
	byzantine = "pbft hotstuff tendermint"
)

func TestCommandIsCheckedBeforeTheLog(t *testing.T) {
	check := func(g *group) {
		for _, id := range g.InitialMembers {
			g.start(id, new(tally))
		}
		m := g.members[g.InitialMembers[len(g.InitialMembers)-1]]
		g.write(m, 1)
		_, err := patiently(m.Propose, "bad")
		require.ErrorIs(g, err, errBad)
		require.Equal(g, "1", g.read(m))
	}
	onEach(t, trusting, "a", check)
	onEach(t, byzantine, "abcd", check)
}

func TestSnapshotWithoutAFunctionFailsAndStopsNothing(t *testing.T) {
	check := func(g *group) {
		g.snapshotBytes = 1000
		for _, id := range g.InitialMembers {
			g.start(id, &tally{stub: true})
		}
		m := g.members["a"]
		g.write(m, 8)
		require.Equal(g, "8", g.read(m))
		require.Contains(g, m.log.String(), "Snapshot returned a nil function")
	}
	onEach(t, trusting+" paxos", "a", check)
	onEach(t, byzantine, "abcd", check)
}

func TestNoCorrectReplicaVotesForARejectedCommand(t *testing.T) {
	onEach(t, byzantine, "abcd", func(g *group) {
		for _, id := range g.InitialMembers {
			g.start(id, &tally{lenient: id == "a"})
		}
		_, err := patiently(g.members["a"].Propose, "bad")
		require.ErrorIs(g, err, context.DeadlineExceeded)
		g.write(g.members["b"], 1)
		require.Equal(g, "1", g.read(g.members["c"]))
	})
}

func TestOneReplicaCannotSetTheLimits(t *testing.T) {
	for name, newStore := range map[string]func(maxBytes int64) (coterie.StateMachine, error){
		"kv": func(maxBytes int64) (coterie.StateMachine, error) { return kv.New(kv.Config{MaxBytes: maxBytes}) },
		"mq": func(maxBytes int64) (coterie.StateMachine, error) { return mq.New(mq.Config{MaxBytes: maxBytes}) },
	} {
		t.Run(name, func(t *testing.T) {
			onEach(t, "pbft hotstuff", "abcd", func(g *group) {
				settle := map[coterie.NodeID]string{}
				for id, maxBytes := range map[coterie.NodeID]int64{"a": 0, "b": 0, "c": 0, "d": 1} {
					store, err := newStore(maxBytes)
					require.NoError(g, err)
					settle[id] = string(store.(consensus.Settler).Settle())
					g.start(id, store)
				}
				_, err := patiently(g.members["a"].Propose, settle["a"])
				require.NoError(g, err)
				time.Sleep(time.Second) // d learns that the log begins with limits
				_, err = patiently(g.members["d"].Propose, settle["d"])
				require.ErrorIs(g, err, context.DeadlineExceeded)
			})
		})
	}
}

func TestNewerCommandStopsTheReplica(t *testing.T) {
	onEach(t, trusting, "a", func(g *group) {
		a := g.start("a", new(tally))
		_, err := patiently(a.Propose, "newer")
		require.ErrorIs(g, err, coterie.ErrUnknownOutcome)
		<-a.Done()
		require.ErrorAs(g, a.Err(), new(*coterie.FormatError))
		require.Contains(g, a.log.String(), "upgrade this node")
	})
}

func TestReplayTakesTheLimitsFromTheLog(t *testing.T) {
	onEach(t, trusting, "a", func(g *group) {
		a := g.start("a", &tally{limit: 100})
		g.write(a, 10)
		require.NoError(g, a.Close())
		g.start("a", &tally{limit: 3})
		require.Equal(g, "10", g.read(a))
		time.Sleep(time.Second)
		g.write(a, 1)
		require.Equal(g, "10", g.read(a), "the new limit counts from now on")
	})
}

// The first run has no Settle, as a machine of an earlier release on chain or primarybackup.
func TestCommandsBeforeTheLimitsAreNotDecidedAgain(t *testing.T) {
	onEach(t, "raft paxos chain primarybackup", "a", func(g *group) {
		a := g.start("a", struct{ coterie.StateMachine }{&tally{limit: 100}})
		g.write(a, 10)
		for _, limit := range []int{100, 3} {
			require.NoError(g, a.Close())
			g.start("a", &tally{limit: limit})
			time.Sleep(5 * time.Second)
			require.Equal(g, "10", g.read(a))
		}
	})
}

func TestEachEntryHasItsUnique(t *testing.T) {
	onEach(t, trusting, "a", func(g *group) {
		g.snapshotBytes = 1000
		var uniques []string
		for _, wiped := range []bool{false, true, false} {
			a := g.start("a", new(tally))
			time.Sleep(5 * time.Second)
			uniques = append(uniques, g.write(a, 8)...)
			require.NoError(g, a.Close())
			if wiped {
				a.journal, a.files = new(host.MemoryJournal), new(countedFiles)
			}
		}
		require.NotContains(g, uniques, "0")
		require.Len(g, slices.Compact(slices.Sorted(slices.Values(uniques))), len(uniques))
	})
}

func TestSnapshotsWithoutTheirJournalAreRejected(t *testing.T) {
	onEach(t, trusting, "a", func(g *group) {
		g.snapshotBytes = 1000
		a := g.start("a", new(tally))
		g.write(a, 10)
		require.NoError(g, a.Close())
		before := g.names(a)
		require.NotEmpty(g, before)
		a.journal = new(host.MemoryJournal)
		require.ErrorContains(g, g.tryStart("a", new(tally)), "the log is missing")
		require.Equal(g, before, g.names(a))
	})
}

func TestSnapshotsStayAsTheyAreAfterTheirLogIsGone(t *testing.T) {
	onEach(t, trusting, "a", func(g *group) {
		g.snapshotBytes = 1000
		dir := g.TempDir()
		log, err := wal.Open(wal.Config{Dir: dir, NoSync: true})
		require.NoError(g, err)
		g.member("a").journal = log
		a := g.start("a", new(tally))
		g.write(a, 10)
		before := g.names(a)
		require.NotEmpty(g, before)

		require.NoError(g, os.RemoveAll(dir))
		g.write(a, 6) // over snapshotBytes
		require.NoError(g, errors.Join(a.Close(), log.Close()))
		require.Equal(g, before, g.names(a))
	})
}

func TestSnapshotsAreSpacedByTheSizeOfTheState(t *testing.T) {
	onEach(t, trusting, "a", func(g *group) {
		g.snapshotBytes = 1000
		a := g.start("a", &tally{state: tallyState{Padding: strings.Repeat("p", 30_000)}})
		g.write(a, 200)
		require.InDelta(g, 3, a.files.created.Load(), 2)
	})
}

// largeState starts replicas whose state is 15 times the log between two checkpoints.
func (g *group) largeState(ids ...coterie.NodeID) {
	g.snapshotBytes = 2000
	for _, id := range ids {
		g.start(id, &tally{state: tallyState{Padding: strings.Repeat("p", 30_000)}})
	}
	time.Sleep(3 * time.Second)
}

func TestByzantineReplicasSkipTheSameCheckpoints(t *testing.T) {
	testsize.Long(t)
	onEach(t, byzantine, "abcd", func(g *group) {
		g.largeState(g.InitialMembers...)
		a, d := g.members["a"], g.members["d"]
		g.write(a, 1)
		g.crash("d")
		g.write(a, 120)
		created := a.files.created.Load()
		require.LessOrEqual(g, created, int64(12))
		g.largeState("d")
		require.Equal(g, "121", g.read(d), "the others attest a snapshot")
		require.NoError(g, g.compareAt("d"))
		time.Sleep(time.Second)
		require.Greater(g, a.files.created.Load(), created, "a comparison waits for no large log")
		require.NotContains(g, a.log.String(), "attest")
	})
}

// Before the first epoch, a replica takes a snapshot at each checkpoint. A silent replica delays that epoch.
func TestNoCheckpointIsSkippedBeforeTheFirstEpoch(t *testing.T) {
	onEach(t, "pbft hotstuff", "abcd", func(g *group) {
		g.largeState("a", "b", "c")
		g.write(g.members["a"], 48)
		require.GreaterOrEqual(g, g.members["a"].files.created.Load(), int64(6))
	})
}

func TestDirectoryOfAnotherKindIsRejected(t *testing.T) {
	onEach(t, trusting, "a", func(g *group) {
		for i, kind := range []string{"", "a/b", "", "a/b"} { // the directory is adopted; a machine without a kind is never rejected
			a := g.start("a", &tally{kind: kind})
			g.write(a, 1)
			require.Equal(g, strconv.Itoa(i+1), g.read(a))
			require.NoError(g, a.Close())
		}
		require.ErrorContains(g, g.tryStart("a", &tally{kind: "c"}), `"a/b" state machine`)
		require.Equal(g, "4", g.read(g.start("a", &tally{kind: "a/b"})))
	})
}

// flip damages each snapshot of a member.
func (g *group) flip(m *member) {
	g.Helper()
	require.NotEmpty(g, g.names(m))
	for _, name := range g.names(m) {
		r, err := m.files.Open(name)
		require.NoError(g, err)
		content, err := io.ReadAll(r)
		require.NoError(g, err)
		content[len(content)/2] ^= 1
		w, err := m.files.Create(name)
		require.NoError(g, err)
		_, err = w.Write(content)
		require.NoError(g, errors.Join(err, w.Close()))
	}
}

func TestDamagedSnapshotOfTheSenderIsReplaced(t *testing.T) {
	onEach(t, "chain primarybackup", "a", func(g *group) {
		g.snapshotBytes = 1000
		a, late := g.start("a", new(tally)), new(tally)
		g.write(a, 20)
		g.flip(a)
		learners := []coterie.NodeID{"b"}
		for _, m := range []*member{a, g.start("b", late)} {
			switch n := m.node.(type) {
			case *chain.Node:
				require.NoError(g, n.Configure(g.Context(), chain.View{Epoch: 2, Chain: g.InitialMembers, Learners: learners}))
			case *primarybackup.Node:
				require.NoError(g, n.Install(g.Context(), primarybackup.View{Epoch: 2, Primary: "a", Learners: learners}))
			}
		}
		time.Sleep(10 * time.Second)
		require.NoError(g, g.members["b"].Close())
		require.Equal(g, 20, late.state.Count)
		require.Equal(g, 1, strings.Count(a.log.String(), "damaged or gone"))
	})
	onEach(t, byzantine, "abcd", func(g *group) {
		g.snapshotBytes = 4000
		a, b, c, d := g.start("a", new(tally)), g.start("b", new(tally)), g.start("c", new(tally)), g.start("d", new(tally))
		require.NoError(g, errors.Join(d.Close(), d.link.Close()))
		g.write(a, 32)
		time.Sleep(time.Second)
		g.flip(a)
		g.flip(b)
		g.flip(c)
		d.link = g.Network.Join("d")
		require.Equal(g, "32", g.read(g.start("d", new(tally))), "the state machine gets no filler")
		time.Sleep(time.Second)
		committed := a.node.(coterie.Replica).Status().Committed
		time.Sleep(20 * time.Second)
		require.Equal(g, committed, a.node.(coterie.Replica).Status().Committed, "the repair has ended")
	})
}

// The node restarts with a correct clock, from its log or from a snapshot. Only a tick can end the lease.
func TestLeaseEndsAfterAClockWasAhead(t *testing.T) {
	for _, snapshotBytes := range []int{0, 1000} {
		onEach(t, "chain primarybackup", "a", func(g *group) {
			g.snapshotBytes, g.clock = snapshotBytes, func() time.Time { return time.Now().AddDate(0, 1, 0) }
			start := func() (*kv.Store, *member) {
				store, err := kv.New(kv.Config{})
				require.NoError(g, err)
				return store, g.start("a", store)
			}
			_, a := start()
			time.Sleep(5 * time.Second)
			client, err := kv.NewClient(kv.ClientConfig{Replica: a.node.(coterie.Replica)})
			require.NoError(g, err)
			lease, err := client.Grant(g.Context(), 10*time.Second)
			require.NoError(g, err)
			for created, done := a.files.created.Load(), false; !done; done = snapshotBytes == 0 || a.files.created.Load() > created {
				_, err = client.Txn(g.Context(), kv.Txn{Then: []kv.Op{kv.Put{Key: "k", Value: make([]byte, 200), Lease: lease}}})
				require.NoError(g, err)
				synctest.Wait()
			}
			time.Sleep(time.Second)
			require.NoError(g, errors.Join(client.Close(g.Context()), a.Close()))

			g.clock = time.Now
			store, _ := start()
			time.Sleep(9 * time.Second)
			require.Equal(g, 1, store.View().Len(kv.Key("k")))
			time.Sleep(4 * time.Second)
			require.Zero(g, store.View().Len(kv.Key("k")))
		})
	}
}
