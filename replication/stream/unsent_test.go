package stream

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

var errUnavailable = errors.New("the receiver is unavailable")

// failEach makes each nth call of a sink fail without an effect.
func failEach(n int, sink *Sink[string]) {
	send, calls := sink.Send, 0
	sink.Send = func(ctx context.Context, outputs []Output[string]) error {
		if calls++; calls%n == 0 {
			return errUnavailable
		}
		return send(ctx, outputs)
	}
}

// numberedJob emits the numbers from 1, a few for each event, to each of its sinks.
func numberedJob(d *disk, events, each int, more ...*Sink[string]) (j *job, want []Output[string]) {
	j = newJob(d, logOf(make([]event, events), ErrEnd))
	for i, sink := range more {
		j.Parts[fmt.Sprint("more", i)] = sink
	}
	j.Build = func(events *Flow[event]) {
		events.Each(func(e event) {
			for i := range each {
				for _, sink := range append([]*Sink[string]{&j.sink}, more...) {
					sink.Emit(fmt.Sprint(int(e.Position-1)*each + i + 1))
				}
			}
		})
	}
	for i := range uint64(events * each) {
		want = append(want, Output[string]{i + 1, fmt.Sprint(i + 1)})
	}
	return j, want
}

func TestFailingReceiversGetEachOutputOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			small := rapid.IntRange(1, 6)
			var second []Output[string]
			other := &Sink[string]{Max: small.Draw(t, "other max"), Send: func(_ context.Context, outputs []Output[string]) error {
				second = append(second, outputs...)
				return nil
			}}
			d := newDisk()
			d.sync = time.Millisecond // several batches share an append
			j, want := numberedJob(d, 3*small.Draw(t, "events"), small.Draw(t, "each"), other)
			j.Batch, j.sink.Max = small.Draw(t, "batch"), small.Draw(t, "max")
			j.SnapshotBytes = rapid.SampledFrom([]int{0, 1}).Draw(t, "snapshot bytes")
			failEach(1+small.Draw(t, "period"), &j.sink)
			failEach(1+small.Draw(t, "other period"), other)
			err := j.run()
			for starts := 0; errors.Is(err, errUnavailable) && starts < 4*len(want); starts++ {
				err = j.run()
			}
			require.NoError(t, err)
			require.NoError(t, j.run())
			require.Equal(t, want, j.got)
			require.Equal(t, want, second)
		})
	})
}

func TestCrashNearAReceiptLosesNoOutput(t *testing.T) {
	for step, crashed := 1, true; crashed; step++ {
		d := newDisk()
		d.crashAt, crashed = step, false
		j, want := numberedJob(d, 4, 5)
		j.Batch, j.sink.Max = 2, 2
		failEach(3, &j.sink)
		for starts, err := 0, j.run(); err != nil; starts, err = starts+1, j.run() {
			require.Less(t, starts, 20, "%v", err)
			if errors.Is(err, errCrash) {
				d.crashAt, crashed = 0, true
			}
		}
		require.Len(t, j.distinct(t), len(want))
	}
}

func TestSlowReceiverGoesOnAfterClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j, want := numberedJob(newDisk(), 1, 20)
		j.sink.Max = 1
		send := j.sink.Send
		j.sink.Send = func(ctx context.Context, outputs []Output[string]) error {
			select {
			case <-time.After(closeGrace * 2 / 7):
				return send(ctx, outputs)
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		task := must(Start(j.Config))
		synctest.Wait()
		require.ErrorIs(t, task.Close(), context.Canceled)
		require.EqualValues(t, 3, task.Metrics().Outputs)
		require.NoError(t, j.run())
		require.Equal(t, want, j.got)
	})
}

// The advice for a changed type is to start and close the previous program. That must work if no output is left to send.
func TestStartThatOnlyFindsReceiptsLetsASinkChangeItsType(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lossy := &Sink[string]{AtMostOnce: true, Send: func(context.Context, []Output[string]) error { return errUnavailable }}
		j, want := numberedJob(newDisk(), 1, 3, lossy)
		j.Sources[0].Read = logOf(make([]event, 1), nil)
		require.ErrorIs(t, j.run(), errUnavailable)
		j.runFor(t, time.Second)
		require.Equal(t, want, j.got)
		j.Parts["sink"] = &Sink[int]{Send: func(context.Context, []Output[int]) error { return nil }}
		j.runFor(t, time.Second)
	})
}
