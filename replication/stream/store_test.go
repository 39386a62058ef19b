package stream

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/wal"
)

func TestRecoveryReadsOneSnapshotAndTheJournalAfterIt(t *testing.T) {
	d, events := newDisk(), make([]event, 3000)
	for i := range events {
		events[i].Value.key = fmt.Sprint(i % 1000)
	}
	j := newJob(d, logOf(events, ErrEnd))
	j.Batch, j.SnapshotBytes = 5, 1
	task := must(Start(j.Config))
	<-task.Done()
	m := task.Metrics()
	require.Less(t, m.JournalBytes, 200*m.Batches, "a batch has only the changes")
	require.Less(t, m.Snapshots, m.Batches/10, "the interval grows with the state")
	require.NoError(t, j.run())
	require.Less(t, d.read, 5*m.SnapshotBytes/2)
	require.Len(t, d.files, 1)
	require.Equal(t, 1000, j.counts.Len())
	require.Len(t, j.got, len(events))
}

func TestTaskWritesNoSnapshotAfterItsLogIsGone(t *testing.T) {
	d, dir := newDisk(), t.TempDir()
	log := must(wal.Open(wal.Config{Dir: dir, NoSync: true}))
	defer log.Close()
	require.NoError(t, os.RemoveAll(dir))
	j := newJob(d, logOf(make([]event, 1), ErrEnd))
	j.Journal = log
	require.ErrorContains(t, j.run(), "renamed, removed or replaced")
	require.Empty(t, d.files)
}

func TestSavepointOpensAfterAnUpgrade(t *testing.T) {
	d, w := newDisk(), ids(Tumbling(seconds(10)))
	old := newJob(d, logOf(at(1, 11), nil)).withWindow(w)
	task := must(Start(old.Config))
	require.NoError(t, task.Await(t.Context(), 0, 2))
	require.NoError(t, task.Savepoint(t.Context(), "v1"))
	require.ErrorIs(t, task.Savepoint(t.Context(), "v1"), fs.ErrExist)
	require.ErrorContains(t, task.Savepoint(t.Context(), "../v1"), "letters")
	require.NoError(t, task.Close())

	j := newJob(d, logOf(at(1, 11, 12), ErrEnd), logOf(nil, ErrEnd))
	j.From = "v1"
	require.ErrorContains(t, j.run(), "use an empty journal")
	j.Journal = newDisk()
	require.ErrorIs(t, j.run(), ErrCorrupt, "the journal may be lost")
	delete(d.files, "job.checkpoint.1")
	j.From = "v2"
	require.ErrorIs(t, j.run(), fs.ErrNotExist)
	j.From = "v1"
	require.ErrorIs(t, j.run(), ErrMismatch, "the window has no operator")
	j.Build = func(events *Flow[event]) {
		w.On(events, "added").Each(j.emitPane)
		w.On(events, "window").Each(j.emitPane)
	}
	require.NoError(t, j.run())
	require.NoError(t, j.run(), "From may stay")
	require.Equal(t, "[{2 10-20[12]} {3 10-20[11 12]}]", j.outputs())

	require.ErrorContains(t, j.withWindow(w).run(), `"added"`)
	j.Drop = []string{"added"}
	require.NoError(t, j.run())
	j.Drop = nil
	require.NoError(t, j.run(), "the state is gone")
}

func TestStructMayOnlyGrowAtItsEnd(t *testing.T) {
	var first Value[struct{ a int }]
	var second Value[struct{ a, b int }]
	j := newJob(newDisk(), logOf(at(1), ErrEnd))
	j.Parts["v"], j.Build = &first, func(events *Flow[event]) { events.Each(func(event) { first.Set(struct{ a int }{7}) }) }
	require.NoError(t, j.run())
	j.Parts["v"] = &second
	require.NoError(t, j.run())
	require.Equal(t, 7, second.Get().a)
	for _, j.Parts["v"] = range []Part{&first, new(Value[struct{ b, a int }]), new(Value[struct{ a, b uint }])} {
		require.ErrorIs(t, j.run(), ErrMismatch)
	}
}

// fullJob has each kind of saved state. It reads some events, and then gets an error.
func fullJob(d *disk, events int, end error) *job {
	j := newJob(d, logOf(letters("aab.aabbab.b")[:events], end))
	build := j.Build
	j.Batch, j.Build = 2, func(events *Flow[event]) {
		build(events)
		for i, assign := range []Assign{Tumbling(seconds(4)), Sliding(seconds(4), seconds(2)), Session(seconds(2))} {
			ids(assign).On(events, fmt.Sprint("window", i)).Each(j.emitPane)
		}
		pattern(5, isA, isB).On(events, "pattern").Each(func(m Match[event, string]) { j.sink.Emit(fmt.Sprint(m.Start.Unix(), m.End.Unix())) })
	}
	return j
}

// usedDisk has a snapshot with state, and batches after it.
func usedDisk() *disk {
	d := newDisk()
	j := fullJob(d, 2, errPause)
	j.Parts["old"] = new(Value[int])
	j.run()
	j = fullJob(d, 6, errPause)
	j.Drop = []string{"old"}
	j.run()
	return d
}

func TestFormat1StaysReadable(t *testing.T) {
	d, calm := usedDisk(), fullJob(newDisk(), 12, ErrEnd)
	stored := testkit.ReadGolden(t, "format-1.golden", must(json.MarshalIndent([]any{d.records, d.files}, "", " ")))
	d = newDisk()
	require.NoError(t, json.Unmarshal(stored, &[]any{&d.records, &d.files}))
	j := fullJob(d, 12, ErrEnd)
	require.NoError(t, errors.Join(calm.run(), j.run()))
	require.Equal(t, calm.got[10:], j.got)
	require.Equal(t, map[string]int{"": 12}, maps.Collect(j.counts.All()))
}

func TestWrongDataIsATypedErrorAndStaysUnchanged(t *testing.T) {
	sound := usedDisk()
	name := must(sound.Names())[0]
	start := func(spoil func(*disk, *job)) error {
		d := sound.clone()
		j := fullJob(d, 12, ErrEnd)
		spoil(d, j)
		err := j.run()
		require.Zero(t, d.steps)
		return err
	}
	flip := func(data []byte, i int) []byte { data = slices.Clone(data); data[i] ^= 2; return data }
	for i := 1; i < len(sound.files[name]); i += 7 {
		require.ErrorIs(t, start(func(d *disk, _ *job) { d.files[name] = flip(d.files[name], i) }), ErrCorrupt)
		require.ErrorIs(t, start(func(d *disk, _ *job) { d.files[name] = d.files[name][:i-1] }), ErrCorrupt)
	}
	other := newDisk()
	fullJob(other, 0, errPause).run()
	for _, spoil := range []func(*disk, *job){
		func(d *disk, _ *job) { d.records[1] = flip(d.records[1], 50) },
		func(d *disk, _ *job) { d.records = nil },
		func(d *disk, _ *job) { d.records = d.records[1:] },
		func(d *disk, _ *job) { d.records = slices.Delete(d.records, 1, 2) },
		func(d *disk, _ *job) { clear(d.files) },
		func(d *disk, _ *job) { d.files[name] = other.files[must(other.Names())[0]] },
	} {
		require.ErrorIs(t, start(spoil), ErrCorrupt)
	}
	require.ErrorAs(t, start(func(d *disk, _ *job) { d.files[name] = flip(d.files[name], 0) }), new(*coterie.FormatError))
	require.ErrorAs(t, start(func(d *disk, _ *job) { d.records[0] = flip(d.records[0], 0) }), new(*coterie.FormatError))
	require.ErrorIs(t, start(func(_ *disk, j *job) { j.Name = "other" }), ErrOtherTask)

	j := newJob(newDisk(), logOf(nil, ErrEnd), logOf(nil, ErrEnd))
	require.NoError(t, j.run())
	slices.Reverse(j.Sources)
	require.ErrorIs(t, j.run(), ErrMismatch)
	j.Sources = j.Sources[1:]
	require.ErrorIs(t, j.run(), ErrMismatch)
}

func TestFailedRestoreKeepsTheState(t *testing.T) {
	o := must(ids(Tumbling(seconds(10))).Open())
	feed(o, at(1)...)
	require.ErrorIs(t, o.Restore(nil), ErrCorrupt)
	require.ErrorIs(t, o.Restore(must(must(ids(Tumbling(time.Hour)).Open()).Save())), ErrMismatch)
	require.Equal(t, "0-10[1]", show(feed(o, at(10)...)))
}

// FuzzRecover adds a right checksum, so that the input reaches the decoders of all parts.
func FuzzRecover(f *testing.F) {
	sound := usedDisk()
	name := must(sound.Names())[0]
	for _, data := range append(slices.Clone(sound.records), sound.files[name]) {
		f.Add(data[:len(data)-8])
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		data = wire.AppendUint64(slices.Clone(data), xxhash.Sum64(data))
		asRecord, asSnapshot := sound.clone(), sound.clone()
		asRecord.records, asSnapshot.files[name] = [][]byte{sound.records[0], data}, data
		for _, d := range []*disk{asRecord, asSnapshot} {
			r := &runner[item]{Config: fullJob(d, 0, nil).Config}
			r.graph = must(r.build(&r.saved, &r.names)).graph
			s := &store{task: r.Name, journal: d, parts: r.parts}
			s.directory.Files = d
			err := r.recover(s)
			if err == nil {
				_, err = s.send(t.Context(), true)
			}
			if err != nil && !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrMismatch) && !errors.Is(err, ErrOtherTask) {
				require.ErrorAs(t, err, new(*coterie.FormatError))
			}
		}
	})
}

func TestSinkKeepsItsNumbersWhenItsTypeChanges(t *testing.T) {
	d := newDisk()
	old := newJob(d, logOf(at(1, 2), errPause))
	send := old.sink.Send
	old.sink.Send = func(context.Context, []Output[string]) error { return errCrash }
	require.ErrorIs(t, old.run(), errCrash)

	var got []Output[int]
	sink := &Sink[int]{Send: func(_ context.Context, outputs []Output[int]) error {
		got = append(got, outputs...)
		return nil
	}}
	j := newJob(d, logOf(at(1, 2, 30), errPause))
	j.Parts["sink"] = sink
	j.Build = func(events *Flow[event]) { events.Each(func(e event) { sink.Emit(e.Value.id) }) }
	require.ErrorContains(t, j.run(), "unsent outputs of its previous type")

	old.sink.Send = send
	old.Sources[0].Read = logOf(at(1, 2), nil)
	require.NoError(t, must(Start(old.Config)).Close())
	require.Equal(t, "[{1 1} {2 2}]", old.outputs())
	require.ErrorIs(t, j.run(), errPause)
	require.Equal(t, []Output[int]{{3, 30}}, got)

	j.Parts = map[string]Part{"counts": sink}
	j.Drop = []string{"sink"}
	require.ErrorIs(t, j.run(), ErrMismatch, "a State cannot become a Sink")
	j.Parts = map[string]Part{"counts": &j.counts, "renamed": sink}
	log := j.keepLog()
	require.ErrorIs(t, j.run(), errPause)
	require.Regexp(t, "WARN.*counts from 1.*sink=sink", log.String())
}
