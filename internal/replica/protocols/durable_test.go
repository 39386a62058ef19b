package protocols

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/testkit/durabletest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/replication/backup"
	"github.com/coterie-go/coterie/transport/host"
)

const withDatabases = "raft paxos"

// driver is the Node of such a protocol.
type driver interface {
	consensus.Replica
	backup.Source
	backup.Target
	Snapshot(ctx context.Context) error
	WaitLeader(ctx context.Context) (coterie.NodeID, error)
}

func (m *member) driven() driver { return m.node.(driver) }

func newCounter() *durabletest.Counter { return &durabletest.Counter{Disk: new(durabletest.Disk)} }

// afterCrash returns the state machine of the next start. Of the writes without a sync, keep survive.
func afterCrash(c *durabletest.Counter, keep int) *durabletest.Counter {
	return &durabletest.Counter{Disk: c.Disk.Crash(keep)}
}

const allWrites = 1 << 30

// count proposes a word n times, and returns the last result.
func (g *group) count(m *member, word string, n int) (result string) {
	g.Helper()
	for range n {
		var err error
		result, err = patiently(m.Propose, word+" "+strings.Repeat("x", 200))
		require.NoError(g, err)
		synctest.Wait()
	}
	return result
}

func (g *group) requireCount(m *member, word, want string) {
	g.Helper()
	got, err := patiently(m.Read, word)
	require.NoError(g, err)
	require.Equal(g, want, got)
}

// kill stops a member, which may have failed before.
func (g *group) kill(id coterie.NodeID) {
	m := g.members[id]
	_, _, m.link = m.Close(), m.link.Close(), nil
}

func (g *group) wholeSnapshots(m *member) []string {
	return slices.DeleteFunc(g.names(m), func(name string) bool { return replica.IsLabel(name) || replica.IsStub(name) })
}

// trio starts three nodes, and returns their state machines, the leader and a follower.
func (g *group) trio() (counters map[coterie.NodeID]*durabletest.Counter, leader *member, follower coterie.NodeID) {
	g.Helper()
	g.snapshotBytes, g.tail, counters = 1000, -1, map[coterie.NodeID]*durabletest.Counter{}
	for _, id := range g.InitialMembers {
		counters[id] = newCounter()
		g.start(id, counters[id])
	}
	time.Sleep(10 * time.Second)
	id, err := g.members["a"].driven().WaitLeader(g.Context())
	require.NoError(g, err)
	return counters, g.members[id], g.InitialMembers[(slices.Index(g.InitialMembers, id)+1)%3]
}

func TestDurableMachineGetsEachEntryOnce(t *testing.T) {
	for _, snapshotBytes := range []int{-1, 1000} {
		onEach(t, withDatabases, "a", func(g *group) {
			g.snapshotBytes = snapshotBytes
			c := newCounter()
			a := g.start("a", c)
			for round, keep := range []int{allWrites, 0, 1, allWrites} {
				want := g.count(a, "w", 22)
				require.Equal(g, strconv.Itoa(22*(round+1)), want)
				g.crash("a")
				require.Zero(g, c.Snapshots.Load()+c.Restores.Load())
				c = afterCrash(c, keep)
				g.requireCount(g.start("a", c), "w", want)
				if keep == allWrites {
					require.Zero(g, c.Applies.Load())
				}
			}
		})
	}
}

func TestLogAndReceiptsOfADurableMachineStayBounded(t *testing.T) {
	onEach(t, withDatabases, "a", func(g *group) {
		g.snapshotBytes, g.tail = 1000, -1
		c := newCounter()
		a := g.start("a", c)
		g.count(a, "w", 200)
		g.crash("a")
		records := 0
		require.NoError(g, a.journal.Replay(func([]byte) error { records++; return nil }))
		require.Less(g, records, 30)
		require.Less(g, len(c.Disk.Read(durabletest.ReceiptPrefix)), 30)
		require.Len(g, g.names(a), 2, "the label and a stub")
	})
}

func TestSessionGetsTheResultOfASkippedEntry(t *testing.T) {
	onEach(t, withDatabases, "a", func(g *group) {
		c := newCounter()
		a := g.start("a", c)
		g.count(a, "w", 1)
		id, err := a.driven().OpenSession(g.Context())
		require.NoError(g, err)
		try := func(seq uint64) {
			result, err := a.driven().ProposeAs(g.Context(), consensus.Tag{Session: id, Seq: seq, Low: 1}, []byte("s"))
			require.NoError(g, err)
			require.Equal(g, fmt.Sprint(seq), string(result))
		}
		try(1)
		require.NoError(g, a.driven().Snapshot(g.Context()))
		try(2)
		try(1)
		try(3)
		g.crash("a")
		g.count(g.start("a", afterCrash(c, allWrites)), "w", 1)
		for seq := range uint64(4) {
			try(seq + 1)
		}
	})
}

func TestFailureOfTheDatabaseStopsTheReplica(t *testing.T) {
	onEach(t, withDatabases, "a", func(g *group) {
		c := newCounter()
		a := g.start("a", c)
		g.count(a, "w", 1)
		c.Disk.FailIn(1)
		result, err := a.Propose(g.Context(), []byte("w"))
		require.ErrorIs(g, err, coterie.ErrUnknownOutcome)
		require.Nil(g, result)
		<-a.Done()
		require.ErrorIs(g, a.Err(), durabletest.ErrDisk)
		g.kill("a")

		c = afterCrash(c, 0)
		g.requireCount(g.start("a", c), "w", "2")
		c.Disk.FailIn(2)
		require.ErrorIs(g, a.driven().Snapshot(g.Context()), durabletest.ErrDisk)
		<-a.Done()
		require.ErrorContains(g, a.Err(), "SyncBatches")
		g.kill("a")
		g.requireCount(g.start("a", afterCrash(c, 0)), "w", "2")
	})
}

// batched is a tally that is a consensus.Batcher.
type batched struct {
	*tally
	ends []uint64
}

func (b *batched) EndBatch(index uint64, receipt []byte) error {
	if b.ends = append(b.ends, index); receipt != nil {
		return errBad
	}
	return nil
}

func TestBatcherInMemoryIsRestoredAndGetsFewBatches(t *testing.T) {
	onEach(t, withDatabases, "a", func(g *group) {
		a := g.start("a", &batched{tally: new(tally)})
		g.write(a, 1)
		require.NoError(g, a.driven().Snapshot(g.Context()))
		first := a.driven().Status().Applied
		g.write(a, 50)
		g.crash("a")
		b := &batched{tally: new(tally)}
		require.Equal(g, "51", g.read(g.start("a", b)))
		g.crash("a")
		require.Equal(g, first, b.ends[0])
		require.Less(g, len(b.ends), 10)
		require.IsIncreasing(g, b.ends)
	})
}

func TestOtherProtocolsRejectABatcher(t *testing.T) {
	onEach(t, "chain primarybackup "+byzantine, "a", func(g *group) {
		require.ErrorIs(g, g.tryStart("a", &batched{tally: new(tally)}), errors.ErrUnsupported)
		require.ErrorIs(g, g.tryStart("a", newCounter()), errors.ErrUnsupported)
	})
	err := replica.NewMachine("test", newCounter(), compaction.Spacing{}).Advance(1, 0, nil)
	require.ErrorIs(t, err, errors.ErrUnsupported)
}

func TestWholeSnapshotIsWrittenOnlyForAPeerThatAnswers(t *testing.T) {
	onEach(t, withDatabases, "abc", func(g *group) {
		counters, leader, late := g.trio()
		snapshots := func() (n int64) {
			for _, c := range counters {
				n += c.Snapshots.Load()
			}
			return n
		}
		g.count(leader, "gone", 1)
		g.crash(late)
		time.Sleep(5 * time.Second)
		g.count(leader, "-gone", 1)
		g.count(leader, "w", 50)
		time.Sleep(time.Minute)
		require.Zero(g, snapshots())

		counters[late] = afterCrash(counters[late], allWrites)
		g.start(late, counters[late])
		for range 100 {
			g.count(leader, "w", 1)
			time.Sleep(20 * time.Millisecond)
		}
		g.requireCount(g.members[late], "w", "150")
		g.requireCount(g.members[late], "gone", "")
		require.EqualValues(g, 1, snapshots())

		time.Sleep(40 * time.Second)
		g.count(leader, "w", 1)
		time.Sleep(5 * time.Second)
		for id, m := range g.members {
			require.Empty(g, g.wholeSnapshots(m), id)
			require.Len(g, g.names(m), 2, id)
			require.NotContains(g, m.log.String(), "level=ERROR")
		}
	})
}

// The restarted node is ahead of its stub, and only the late node can confirm the entries between them.
func TestRestartedNodeAndLateNodeAreAMajority(t *testing.T) {
	onEach(t, withDatabases, "abc", func(g *group) {
		counters, leader, late := g.trio()
		g.crash(late)
		g.count(leader, "w", 20)
		time.Sleep(5 * time.Second)
		require.NoError(g, leader.driven().Snapshot(g.Context()))
		g.count(leader, "w", 1)
		id := leader.driven().Status().ID
		g.crash(g.InitialMembers[(slices.Index(g.InitialMembers, late)+1)%3])
		g.crash(id)
		g.start(id, afterCrash(counters[id], allWrites))
		g.start(late, afterCrash(counters[late], allWrites))
		time.Sleep(time.Minute)
		g.requireCount(g.members[late], "w", "21")
	})
}

func TestStartReadsAWholeSnapshotOnlyWithoutASoundStub(t *testing.T) {
	onEach(t, withDatabases, "abc", func(g *group) {
		counters, leader, late := g.trio()
		g.crash(late)
		g.count(leader, "w", 20)
		counters[late] = afterCrash(counters[late], 0)
		g.requireCount(g.start(late, counters[late]), "w", "20")
		// The leader stops last. A handover would add an entry, and a stub could then replace the whole snapshot.
		last := leader.driven().Status().ID
		for _, id := range g.InitialMembers {
			if id != last {
				g.crash(id)
			}
		}
		g.crash(last)
		checked := 0
		for id, m := range g.members {
			for _, whole := range g.wholeSnapshots(m) {
				checked++
				g.spoil(m, whole)
				g.start(id, afterCrash(counters[id], 0))
				g.crash(id)
				g.spoil(m, "stub-"+whole)
				require.ErrorIs(g, g.tryStart(id, afterCrash(counters[id], 0)), consensus.ErrCorruptSnapshot)
			}
		}
		require.Positive(g, checked)
	})
}

// spoil replaces the content of a file beside the snapshots.
func (g *group) spoil(m *member, name string) {
	g.Helper()
	w, err := m.files.Create(name)
	require.NoError(g, err)
	_, err = io.WriteString(w, "\x80 is not the content")
	require.NoError(g, errors.Join(err, w.Close()))
}

func TestCrashAtEachStepOfAnInstallIsSurvived(t *testing.T) {
	testsize.Long(t)
	for step, failed := 1, true; failed; step++ {
		failed = false
		for _, keep := range []int{0, allWrites} {
			onEach(t, withDatabases, "abc", func(g *group) {
				counters, leader, late := g.trio()
				g.count(leader, "gone", 1)
				g.crash(late)
				for _, word := range []string{"-gone", "u", "v", "w"} {
					g.count(leader, word, 4)
				}
				c := afterCrash(counters[late], allWrites)
				c.Disk.FailIn(step)
				m := g.start(late, c)
				time.Sleep(10 * time.Second)
				failed = failed || m.Err() != nil
				require.True(g, m.Err() != nil || c.Restores.Load() == 1)
				g.kill(late)
				g.start(late, afterCrash(c, keep))
				for word, want := range map[string]string{"gone": "", "u": "4", "v": "4", "w": "4"} {
					g.requireCount(m, word, want)
				}
			})
		}
	}
}

// settling is a Counter that a backup may replace as long as it has no count of "w".
type settling struct{ *durabletest.Counter }

func (s settling) Empty() bool {
	return s.Batch[durabletest.CountPrefix+"w"] == "" && len(s.Disk.Read(durabletest.CountPrefix+"w")) == 0
}
func (s settling) Restored(time.Time, uint64) { s.Apply(coterie.Entry{Command: []byte("restored")}) }

// Apply returns the index, which a restore has raised.
func (s settling) Apply(e coterie.Entry) []byte {
	s.Counter.Apply(e)
	return fmt.Append(nil, e.Index/1_000_000)
}

// pausing calls a function before it yields the last byte.
type pausing struct {
	*bytes.Reader
	pause func()
}

func (p *pausing) Read(b []byte) (int, error) {
	if p.Len() == 1 && p.pause != nil {
		p.pause()
		p.pause = nil
	}
	return p.Reader.Read(b[:min(len(b), max(p.Len()-1, 1))])
}

func TestCrashAtEachStepOfTheRestoreOfABackupIsSurvived(t *testing.T) {
	var dump bytes.Buffer
	onEach(t, "raft", "a", func(g *group) {
		a := g.start("a", newCounter())
		g.count(a, "w", 3)
		for i := range 10 { // several chunks
			g.count(a, strings.Repeat(fmt.Sprint(i), 60_000), 1)
		}
		view, err := a.driven().Freeze(g.Context())
		require.NoError(g, err)
		_, err = view.Write(g.Context(), 0, &dump)
		require.NoError(g, err)
	})
	for step, failed := 1, true; failed; step++ {
		for _, keep := range []int{0, allWrites} {
			onEach(t, "raft", "a", func(g *group) {
				c := newCounter()
				a := g.start("a", settling{c})
				g.count(a, "before", 1)
				err := a.driven().Restore(g.Context(), &pausing{bytes.NewReader(dump.Bytes()), func() {
					g.count(a, "meanwhile", 1)
					c.Disk.FailIn(step)
				}}, 7_000_000)
				failed = err != nil
				g.kill("a")
				g.start("a", settling{afterCrash(c, keep)})
				if w, _ := patiently(a.Read, "w"); w == "" && failed { // the last chunk was not proposed
					g.requireCount(a, "meanwhile", "1")
					return
				}
				for word, want := range map[string]string{"w": "3", "before": "", "meanwhile": "", "restored": "1"} {
					g.requireCount(a, word, want)
				}
				require.Equal(g, "7", g.count(a, "w", 1))
			})
		}
	}
}

func TestDatabaseAndDirectoryBelongTogether(t *testing.T) {
	onEach(t, withDatabases, "a", func(g *group) {
		other := newCounter()
		g.count(g.start("a", other), "other", 30)
		g.crash("a")
		a, c := g.members["a"], newCounter()
		a.journal, a.files = new(host.MemoryJournal), new(countedFiles)
		require.ErrorContains(g, g.tryStart("a", afterCrash(other, allWrites)), "wrong directory")

		g.count(g.start("a", c), "w", 5)
		g.crash("a")
		journal := a.journal
		a.journal = new(host.MemoryJournal)
		require.ErrorIs(g, g.tryStart("a", afterCrash(c, allWrites)), consensus.ErrLogMissing)

		a.journal, g.snapshotBytes = journal, 1000
		older := afterCrash(c, allWrites)
		c = afterCrash(c, allWrites)
		g.count(g.start("a", c), "w", 20)
		g.crash("a")
		before := g.names(a)
		require.ErrorContains(g, g.tryStart("a", afterCrash(other, allWrites)), "wrong directory")
		require.ErrorContains(g, g.tryStart("a", older), "the log was compacted")
		require.ErrorContains(g, g.tryStart("a", newCounter()), "the log was compacted")
		require.ErrorContains(g, g.tryStart("a", new(tally)), "lacks a method")
		require.Equal(g, before, g.names(a))
		g.requireCount(g.start("a", afterCrash(c, 0)), "w", "25")
	})
}

// An older copy of the directory makes a single node write another log than the database has applied.
func TestDatabaseOfAnotherHistoryStopsTheReplica(t *testing.T) {
	testAnotherHistory(t, func(g *group, a *member) error {
		_, err := a.Propose(g.Context(), []byte("new"))
		return err
	})
	testAnotherHistory(t, func(g *group, a *member) error { // an entry that the state machine does not see
		_, err := a.driven().OpenSession(g.Context())
		return err
	})
}

func testAnotherHistory(t *testing.T, next func(g *group, a *member) error) {
	t.Helper()
	onEach(t, withDatabases, "a", func(g *group) {
		c := newCounter()
		a := g.start("a", c)
		g.count(a, "w", 1)
		g.crash("a")
		older := new(host.MemoryJournal)
		require.NoError(g, a.journal.Replay(func(record []byte) error { return older.Append(bytes.Clone(record)) }))
		c = afterCrash(c, allWrites)
		g.count(g.start("a", c), "w", 10)
		g.crash("a")

		a.journal = older
		g.start("a", afterCrash(c, allWrites))
		time.Sleep(5 * time.Second)
		_, err := a.Read(g.Context(), []byte("w"))
		require.ErrorContains(g, err, "belong together")
		require.ErrorContains(g, errors.Join(next(g, a), next(g, a)), "do not match this entry")
	})
}

// inMemory hides the methods of consensus.Durable.
type inMemory struct{ coterie.StateMachine }

func (inMemory) Unwrap() coterie.StateMachine { return nil }

func (m inMemory) Apply(e coterie.Entry) []byte {
	result := m.StateMachine.Apply(e)
	_ = m.StateMachine.(consensus.Batcher).EndBatch(0, nil) // its disk does not fail
	return result
}

func TestEmptyDatabaseTakesOverTheDirectoryOfAMachineInMemory(t *testing.T) {
	onEach(t, withDatabases, "a", func(g *group) {
		g.snapshotBytes = 1000
		a := g.start("a", inMemory{newCounter()})
		g.count(a, "w", 10)
		g.crash("a")
		c := newCounter()
		require.Equal(g, "11", g.count(g.start("a", c), "w", 1))
		require.EqualValues(g, 1, c.Restores.Load())
		require.Empty(g, g.wholeSnapshots(a))
	})
}

// unwritable is a Counter whose whole snapshot does not fit the disk.
type unwritable struct{ *durabletest.Counter }

func (unwritable) Snapshot() (func(io.Writer) error, error) {
	return func(io.Writer) error { return io.ErrShortWrite }, nil
}

func TestLogIsCompactedWhileWholeSnapshotsFail(t *testing.T) {
	onEach(t, withDatabases, "abc", func(g *group) {
		counters, _, late := g.trio()
		for _, id := range g.InitialMembers {
			if g.crash(id); id != late {
				counters[id] = afterCrash(counters[id], allWrites)
				g.start(id, unwritable{counters[id]})
			}
		}
		time.Sleep(10 * time.Second)
		id, err := g.members[g.InitialMembers[(slices.Index(g.InitialMembers, late)+1)%3]].driven().WaitLeader(g.Context())
		require.NoError(g, err)
		leader := g.members[id]
		g.count(leader, "w", 20)
		g.start(late, afterCrash(counters[late], allWrites))
		for range 200 {
			g.count(leader, "w", 1)
			time.Sleep(200 * time.Millisecond)
		}
		require.Contains(g, leader.log.String(), io.ErrShortWrite.Error())
		require.Less(g, len(counters[id].Disk.Read(durabletest.ReceiptPrefix)), 50)
	})
}

// A database holds a frozen view until the function of Snapshot has run.
func TestEachViewOfADurableMachineIsReleased(t *testing.T) {
	onEach(t, "raft", "a", func(g *group) {
		c := newCounter()
		a := g.start("a", c)
		g.count(a, "w", 1)
		view, err := a.driven().Freeze(g.Context())
		require.NoError(g, err)
		require.NoError(g, view.Close())

		view, err = a.driven().Freeze(g.Context())
		require.NoError(g, err)
		_, err = view.Write(g.Context(), 0, io.Discard)
		require.NoError(g, errors.Join(err, view.Close()))
		require.Equal(g, [2]int64{2, 2}, [2]int64{c.Snapshots.Load(), c.Writes.Load()})
	})
	onEach(t, withDatabases, "abc", func(g *group) {
		counters, leader, late := g.trio()
		g.crash(late)
		g.count(leader, "w", 20)
		for _, m := range g.members {
			m.files.full.Store(true)
		}
		g.start(late, afterCrash(counters[late], 0))
		time.Sleep(10 * time.Second)
		var snapshots, writes int64
		for id, c := range counters {
			g.crash(id)
			snapshots, writes = snapshots+c.Snapshots.Load(), writes+c.Writes.Load()
		}
		require.Positive(g, snapshots)
		require.Equal(g, snapshots, writes)
	})
}

func TestComparisonOfDurableMachinesOverlapsWithStubs(t *testing.T) {
	onEach(t, "raft", "a", func(g *group) {
		g.snapshotBytes = 1
		a := g.start("a", newCounter())
		g.count(a, "w", 1)
		for range 20 {
			require.NoError(g, a.node.(*raft.Node).CompareStates(g.Context()))
		}
	})
}

// A former witness answers no heartbeat, so it looks absent.
func TestFormerWitnessGetsAWholeSnapshot(t *testing.T) {
	onEach(t, "raft", "abw", func(g *group) {
		g.snapshotBytes, g.tail = 1000, -1
		g.start("a", newCounter())
		g.start("b", newCounter())
		w := g.start("w", nil)
		time.Sleep(10 * time.Second)
		id, err := w.driven().WaitLeader(g.Context())
		require.NoError(g, err)
		leader := g.members[id]
		g.count(leader, "w", 10)
		require.NoError(g, leader.node.(*raft.Node).Remove(g.Context(), "w"))
		g.crash("w")
		g.start("w", newCounter())
		require.NoError(g, leader.node.(*raft.Node).AddLearner(g.Context(), "w", ""))
		time.Sleep(5 * time.Second)
		for range 30 {
			g.count(leader, "w", 1)
			time.Sleep(2 * time.Second)
		}
		g.requireCount(w, "w", "40")
	})
}

// A session counts while disks fail and nodes crash. Each command gets the next number, also when it is repeated later.
func TestDurableMachinesSurviveRandomCrashes(t *testing.T) {
	const commands = 120
	for seed := range testsize.Seeds(t, 3, 200) {
		onEach(t, withDatabases, "abc", func(g *group) {
			random := rand.New(rand.NewPCG(seed, 0))
			counters, leader, _ := g.trio()
			session, err := leader.driven().OpenSession(g.Context())
			require.NoError(g, err)
			restart := func(id coterie.NodeID) {
				g.kill(id)
				counters[id] = afterCrash(counters[id], random.IntN(8))
				g.start(id, counters[id])
			}
			for next, tries := uint64(1), 0; next <= commands; tries++ {
				require.Less(g, tries, 100*commands, "seed %d", seed)
				id := g.InitialMembers[random.IntN(3)]
				switch n := random.IntN(60); {
				case n == 0, n < 6 && g.members[id].Err() != nil:
					restart(id)
				case n == 1:
					counters[id].Disk.FailIn(1 + random.IntN(20))
				}
				seq := max(next, 4) - uint64(random.IntN(4)) // an earlier command, or the next one
				seq = min(seq, next)
				ctx, cancel := context.WithTimeout(g.Context(), time.Second)
				result, err := g.members[id].driven().ProposeAs(ctx, consensus.Tag{Session: session, Seq: seq, Low: max(next, 4) - 3}, []byte("w"))
				if cancel(); err == nil {
					require.Equal(g, fmt.Sprint(seq), string(result), "seed %d", seed)
					next = max(next, seq+1)
				}
				time.Sleep(50 * time.Millisecond)
			}
			for _, id := range g.InitialMembers {
				restart(id)
			}
			time.Sleep(time.Minute)
			for _, m := range g.members {
				g.requireCount(m, "w", fmt.Sprint(commands))
			}
		})
	}
}
