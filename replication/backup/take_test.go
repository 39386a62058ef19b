package backup_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/replication/backup"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/txn/mvcc"
)

// The coordinator has acknowledged the transaction, and its decision is on the way. The commit time comes from
// another participant, whose clock is ahead.
func TestTakeWaitsForADecisionAndNamesAMissingOne(t *testing.T) {
	for name, c := range map[string]struct {
		history  time.Duration
		proposes bool
		beside   bool
	}{
		"no history": {}, "no proposal": {history: time.Minute}, "alone": {time.Minute, true, false},
		"with another store": {time.Minute, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, f, s := t.Context(), newDirectory(), must(mvcc.Open(mvcc.Config{History: c.history, Journal: new(host.MemoryJournal)}))
				defer s.Close()
				from := sources{"a": s}
				if c.beside {
					from["b"] = newMVCC()
				}
				must(s.Join("payment-7")).Put("paid", []byte("yes"))
				must(s.Prepare(ctx, "payment-7"))
				if c.proposes {
					must(s.ProposeTime(ctx, "payment-7"))
				}
				require.ErrorContains(t, errorOf(f.Take(soon(t), from)), `undecided: ["payment-7"]`)

				taken := make(chan backup.ID)
				go func() { taken <- must(f.Take(ctx, from)) }()
				synctest.Wait()
				must(s.Join("later")).Put("later", nil)
				must(s.Prepare(ctx, "later")) // it does not hold the backup back
				if c.proposes {
					ahead := clock.Timestamp{Time: uint64(time.Now().Add(100 * time.Millisecond).UnixNano())}
					require.NoError(t, s.SetCommitTime(ctx, "payment-7", ahead))
				}
				require.NoError(t, s.Commit(ctx, "payment-7"))
				require.Equal(t, map[string]string{"paid": "yes"}, f.restored(t, <-taken, "a"))
			})
		})
	}
}

func TestSlowGroupDoesNotUseUpTheViewOfAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		busy, _ := newKV(kv.Config{})
		newDirectory().take(t, sources{"busy": busy, "a slow one": during(func() {
			for range 3 {
				time.Sleep(time.Hour)
				must(busy.Put(t.Context(), "k", nil))
			}
		})}, true)
	})
}

func TestInfoSaysWhetherTheGroupsAreOfOneMoment(t *testing.T) {
	f, a, b := newDirectory(), newMVCC(), newMVCC()
	client, _ := newKV(kv.Config{})
	oneMoment := func(from sources) bool { return must(f.Info(t.Context(), must(f.Take(t.Context(), from)))).OneMoment }
	require.True(t, oneMoment(sources{"kv": client}))
	require.False(t, oneMoment(sources{"kv": client, "again": client}))
	require.False(t, oneMoment(sources{"kv": client, "a": a}))
	require.False(t, oneMoment(sources{"kv": client, "a": a, "b": b}))
	require.True(t, oneMoment(sources{"a": a, "b": b}))
}

func TestProgressRisesToTheSizeOfTheFiles(t *testing.T) {
	ctx, s, last, calls := t.Context(), newMVCC(), map[backup.Stage]backup.Progress{}, 0
	write(t, s, "k", strings.Repeat("v", 300<<10))
	set := newDirectory().WithProgress(func(p backup.Progress) {
		if p.Group == "a" && p.Bytes >= last[p.Stage].Bytes {
			last[p.Stage] = p
		}
		calls++ // both groups report, but not at the same time
	})
	id := must(set.Take(ctx, sources{"a": s, "b": s}))
	size := must(set.Info(ctx, id)).Bytes / 2
	require.NoError(t, errors.Join(set.Restore(ctx, id, backup.Into{"a": newMVCC()}), set.WithProgress(nil).Verify(ctx, id)))
	require.Equal(t, map[backup.Stage]backup.Progress{
		backup.Writing:   {Group: "a", Stage: backup.Writing, Bytes: size},
		backup.Checking:  {Group: "a", Stage: backup.Checking, Bytes: size, Total: size},
		backup.Restoring: {Group: "a", Stage: backup.Restoring, Bytes: size, Total: size},
	}, last)
	require.Greater(t, calls, 4*300/64)
}
