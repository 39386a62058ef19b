package consensus

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

func newUpgradedRig(t *testing.T, m coterie.StateMachine) *rig {
	t.Helper()
	r := &rig{
		net: transport.NewNetwork(transport.NetworkConfig{}), journal: new(host.MemoryJournal), store: newMemory(), upgraded: true, machine: m,
	}
	r.start(t)
	return r
}

// A cluster is restored from a backup while its clients run on.
func TestRestoredClusterGivesNoSessionTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newUpgradedRig(t, nil)
		r.mustPropose(t, 1)
		require.NoError(t, r.Snapshot(t.Context()))
		r.stop(t)
		backup := new(host.MemoryJournal)
		require.NoError(t, r.journal.Replay(func(record []byte) error { return backup.Append(record) }))

		r.start(t)
		before := r.mustOpen(t)
		assert.Equal(t, "2", r.mustProposeAs(t, Tag{before, 1, 1}, "1"))
		r.stop(t)
		r.journal = backup
		r.start(t)
		after := r.mustOpen(t)
		assert.NotEqual(t, before, after)
		_, err := r.ProposeAs(t.Context(), Tag{before, 1, 1}, []byte("100"))
		require.ErrorIs(t, err, ErrSessionExpired)
		assert.Equal(t, "3", r.mustProposeAs(t, Tag{after, 1, 1}, "2"))
	})
}

// A user's own Core may never emit Upgraded. The id of a session is then the index of its entry.
func TestLogWithoutUpgradedHasNoEpochs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Config{})
		assert.Equal(t, uint64(1), r.mustOpen(t))
		assert.Equal(t, 1, r.mustPropose(t, 1))
		assert.Zero(t, r.sm.entries[0].Unique)
		r.mustDo(t, func(s *solo) {
			for _, e := range s.entries {
				assert.Less(t, kind(e.Command[0]), kindEpoch)
			}
		})
	})
}

func TestUniqueNumbersOfEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newUpgradedRig(t, nil)
		seen := map[uint64]bool{}
		for range 3 {
			for range 10 {
				r.mustPropose(t, 1)
			}
			for _, e := range r.sm.entries[len(r.sm.entries)-10:] {
				assert.NotZero(t, e.Unique)
				assert.False(t, seen[e.Unique])
				seen[e.Unique] = true
			}
			r.stop(t)
			r.start(t)
		}
	})
}

// An epoch that the core rejected has not begun: the next batch begins with another one.
func TestRejectedEpochIsProposedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newUpgradedRig(t, nil)
		r.mustDo(t, func(s *solo) { s.reject = coterie.ErrOverloaded })
		_, err := r.Propose(t.Context(), []byte("1"))
		require.ErrorIs(t, err, coterie.ErrOverloaded)
		r.mustDo(t, func(s *solo) { s.reject = nil })
		r.mustPropose(t, 1)
		assert.NotZero(t, r.sm.entries[0].Unique)
		r.mustDo(t, func(s *solo) { assert.Equal(t, byte(kindEpoch), s.entries[0].Command[0]) })
	})
}

// versioned is a state machine with a setting that travels in the log, and commands of a newer version.
type versioned struct {
	tally
	want, limit atomic.Int64
	settled     atomic.Int64 // how often
}

func (v *versioned) Apply(e coterie.Entry) []byte {
	if n, ok := strings.CutPrefix(string(e.Command), "limit "); ok {
		v.settled.Add(1)
		var limit int64
		_, _ = fmt.Sscan(n, &limit)
		v.limit.Store(limit)
		return nil
	}
	if string(e.Command) == "newer" {
		panic(&coterie.FormatError{What: "command of the test", Got: 2, Max: 1})
	}
	return v.tally.Apply(e)
}

func (v *versioned) Settle() []byte {
	if v.want.Load() == v.limit.Load() {
		return nil
	}
	return fmt.Appendf(nil, "limit %d", v.want.Load())
}

func (v *versioned) CheckCommand(command []byte) error {
	if string(command) == "refused" {
		return &coterie.FormatError{What: "command of the test", Got: 2, Max: 1}
	}
	return nil
}

func TestSettingsTravelInTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := new(versioned)
		m.want.Store(7)
		r := newUpgradedRig(t, m)
		time.Sleep(time.Second)
		assert.Equal(t, int64(7), m.limit.Load())
		assert.Equal(t, int64(1), m.settled.Load())

		old := new(versioned)
		old.want.Store(7)
		r.stop(t)
		r.upgraded, r.machine, r.journal = false, old, new(host.MemoryJournal)
		r.start(t)
		time.Sleep(time.Second)
		assert.Zero(t, old.settled.Load(), "a member may not know the command")
	})
}

func TestCommandOfANewerVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newUpgradedRig(t, new(versioned))
		var newer *coterie.FormatError
		_, err := r.Propose(t.Context(), []byte("refused"))
		require.ErrorAs(t, err, &newer)
		require.NoError(t, r.Err(), "the command has not reached the log")

		// A node that does not lead cannot know what the leader's version reads.
		r.mustDo(t, func(s *solo) { s.Emit(Leader{ID: "b", Term: 2}) })
		synctest.Wait() // Do may return before the driver has the event
		_, err = r.Propose(t.Context(), []byte("refused"))
		require.Equal(t, &coterie.NotLeaderError{Leader: "b"}, err)

		_, err = r.Propose(t.Context(), []byte("newer"))
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		<-r.Done()
		require.ErrorAs(t, r.Err(), &newer)
		require.ErrorContains(t, r.Err(), "upgrade this node")
	})
}
