package conditions

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// reluctantJournal releases records only if its rule agrees. One goroutine at a time calls it.
type reluctantJournal struct {
	*disk
	releases func(*reluctantJournal) bool

	appended int       // bytes, since the start of the process
	idleFrom time.Time // the end of the last Append
	paused   bool      // the load has paused since the last Keep
}

func (j *reluctantJournal) Append(records ...[]byte) error {
	j.paused = j.paused || time.Since(j.idleFrom) > 2*steadySync
	for _, record := range records {
		j.appended += len(record)
	}
	err := j.disk.Append(records...)
	j.idleFrom = time.Now()
	return err
}

func (j *reluctantJournal) Keep(newest int) error {
	releases := j.releases(j)
	j.paused = false
	if !releases {
		return nil
	}
	return j.disk.Keep(newest)
}

func releasing(rule func(*reluctantJournal) bool) *adapter {
	broken := lockingAdapter
	broken.start = func(p *process) (*node, error) { return lockingOn(p, &reluctantJournal{disk: p.disk, releases: rule}) }
	return &broken
}

// awaitPause keeps the first write of the load from returning while other writes begin.
func awaitPause(_ *saboteur, g *group, n *node) {
	var writes atomic.Int64
	write := n.write
	n.write = func(ctx context.Context, key string, value []byte) error {
		if g.begun.Load() && writes.Add(1) == 1 {
			for seen := int64(0); seen != writes.Load(); time.Sleep(4 * steadySync) {
				seen = writes.Load()
			}
		}
		return write(ctx, key, value)
	}
}

func keepValues(_ *saboteur, _ *group, n *node) {
	var kept sync.Map
	write := n.write
	n.write = func(ctx context.Context, key string, value []byte) error {
		kept.Store(brief(value), bytes.Clone(value))
		return write(ctx, key, value)
	}
}

// rewriteState saves a file of 256 KiB for each write.
func rewriteState(_ *saboteur, g *group, n *node) {
	beforeWrite(n, func() {
		file := must(g.process(g.ids[0]).disk.Create("state"))
		file.Write(make([]byte, 256<<10))
		file.Close()
	})
}

func rejectOldPeer(_ *saboteur, g *group, n *node) {
	n.rejects = func(context.Context) ([]id, error) { return pick(g.ids[2] != "c", g.ids[:1]), nil }
}

func stopInOldAge(_ *saboteur, _ *group, n *node) {
	started := time.Now()
	n.err = func() error { return pick(time.Since(started) > longestTime, errors.New("too old")) }
}

func TestSabotageFailsTheAge(t *testing.T) {
	testsize.Long(t)
	for _, c := range []struct {
		verdict, scenario string
		broken            *adapter
	}{
		{"a call waits for a pause", "steady", sabotaged(&lockingAdapter, awaitPause)},
		{"not compacted while callers overlap", "steady", releasing(func(j *reluctantJournal) bool { return j.paused })},
		{"not compacted across restarts", "restarts", releasing(func(j *reluctantJournal) bool { return j.appended > 4*smallLog })},
		{"by the number of its records", "steady", releasing(func(j *reluctantJournal) bool { return len(j.copy().records) > 2048 })},
		{"never compacted", "steady", releasing(func(*reluctantJournal) bool { return false })},
		{"the heap outgrows", "steady", sabotaged(&lockingAdapter, keepValues)},
		{"out of proportion", "large state", sabotaged(&lockingAdapter, rewriteState)},
		{"rejected at a membership change", "old", sabotaged(&raftAdapter, rejectOldPeer)},
		{"rejected in old age", "old", sabotaged(&lockingAdapter, stopInOldAge)},
	} {
		t.Run(c.verdict, func(t *testing.T) {
			all := ageRow.of(c.broken)
			s := all[slices.IndexFunc(all, func(s scenario) bool { return s.name == c.scenario })]
			require.Contains(t, play(t, c.broken, s, ageRow.tunings), c.verdict)
		})
	}
	for _, sabotage := range sabotages {
		for _, s := range ageRow.of(&lockingAdapter) {
			t.Run(sabotage.name+"/"+s.name, func(t *testing.T) {
				fault := play(t, sabotaged(&lockingAdapter, sabotage.harm), s, ageRow.tunings)
				require.Regexp(t, "nobody wrote|no order of the calls|the settings differ", fault)
			})
		}
	}
}
