package consensus

import (
	"bytes"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

func (r *rig) names(t *testing.T) []string {
	t.Helper()
	names, err := r.store.Names()
	require.NoError(t, err)
	return slices.DeleteFunc(names, replica.IsLabel)
}

// The index and the state stand in one file, so that a restart applies each entry once (etcd-io/etcd#13766).
func TestSnapshotsAreTakenAndRestored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Config{SnapshotEntries: 10})
		for range 35 {
			r.mustPropose(t, 1)
			synctest.Wait()
		}
		var newest string
		r.mustDo(t, func(s *solo) {
			newest = s.snapshot.Name
			assert.Len(t, s.compacts, 3)
			assert.Equal(t, uint64(30), s.base)
		})
		synctest.Wait()
		assert.Equal(t, []string{newest}, r.names(t), "superseded snapshots stay")
		r.stop(t)

		r.store.files["orphan"] = nil
		r.start(t)
		synctest.Wait()
		assert.Equal(t, []string{newest}, r.names(t), "orphans stay")
		assert.Equal(t, 1, r.sm.restored)
		assert.Len(t, r.sm.entries, 5)
		assert.Equal(t, 36, r.mustPropose(t, 1))
		assert.Equal(t, uint64(36), r.Status().Applied)
	})
}

// A snapshot is due by the bytes of the log, and not before the log has grown by as much as the last one had.
func TestSnapshotDue(t *testing.T) {
	m := newMachine(Config{StateMachine: new(tally), SnapshotBytes: 1000})
	apply := func(n int) {
		for range n {
			e := envelope{kind: kindPlain, body: make([]byte, 27)} // 100 bytes with all around it
			_, err := m.Apply(Committed{m.Index() + 1, []Entry{{Command: e.append(nil)}}})
			require.NoError(t, err)
		}
	}
	apply(9)
	assert.False(t, m.app.SnapshotDue())
	apply(1)
	assert.True(t, m.app.SnapshotDue())
	_, err := m.capture()
	require.NoError(t, err)
	m.app.Written(2000)
	apply(19)
	assert.False(t, m.app.SnapshotDue())
	apply(1)
	assert.True(t, m.app.SnapshotDue())
	m.app.Spacing.Bytes = -1
	assert.False(t, m.app.SnapshotDue())
}

// gated is a tally whose snapshots wait, when they are written, for the gate.
type gated struct {
	*tally
	gate chan struct{}
}

func (g gated) Snapshot() (func(io.Writer) error, error) {
	write, err := g.tally.Snapshot()
	if g.total == 0 { // the first entry waits for the initial state
		return write, err
	}
	return func(w io.Writer) error { <-g.gate; return write(w) }, err
}

// A protocol that asks for a snapshot gets the state after the entries that it has emitted, and not after those it emits
// next; or none, while another one is being written.
func TestSnapshotDueEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, store, gate := &solo{id: "a"}, newMemory(), make(chan struct{})
		d, err := Start(core, Config{
			Transport: transport.NewNetwork(transport.NetworkConfig{}).Join("a"), Journal: new(host.MemoryJournal), Snapshots: store,
			StateMachine: gated{new(tally), gate}, SnapshotBytes: -1,
		})
		require.NoError(t, err)
		defer d.Close()
		do := func(f func(now time.Time)) {
			require.NoError(t, d.Do(t.Context(), func(now time.Time, _ *solo) { f(now) }))
			synctest.Wait()
		}
		compacted := func() (indexes []uint64) {
			do(func(time.Time) {
				for _, c := range core.compacts {
					indexes = append(indexes, c.Index)
				}
			})
			return indexes
		}
		propose := func(now time.Time, n string) {
			e := envelope{kind: kindPlain, body: []byte(n)}
			core.Propose(now, 0, e.append(nil))
		}
		do(func(now time.Time) {
			propose(now, "3")
			core.Emit(SnapshotDue{})
			propose(now, "4")
		})
		do(func(now time.Time) {
			propose(now, "5")
			core.Emit(SnapshotDue{}) // the first is still being written
			propose(now, "6")
		})
		close(gate)
		synctest.Wait()
		require.Equal(t, []uint64{1}, compacted())
		state, in := new(tally), core.compacts[0]
		m := newMachine(Config{StateMachine: state})
		require.NoError(t, NewSnapshotFiles("a", store).Load(in, func(r io.Reader) error { return m.Restore(in.Index, r) }))
		require.Equal(t, 3, state.total)

		do(func(now time.Time) {
			propose(now, "7")
			core.Emit(SnapshotDue{})
		})
		require.Equal(t, []uint64{1, 5}, compacted())
		do(func(time.Time) {})
		require.Equal(t, []uint64{1, 5}, compacted(), "what was missed is not made up for")
	})
}

func TestCorruptSnapshotStopsStart(t *testing.T) {
	for name, damage := range map[string]func(*memory, string){
		"flipped":   func(m *memory, n string) { m.files[n][len(m.files[n])/2] ^= 1 },
		"truncated": func(m *memory, n string) { m.files[n] = m.files[n][:len(m.files[n])-1] },
		"longer":    func(m *memory, n string) { m.files[n] = append(m.files[n], 0) },
		"missing":   func(m *memory, n string) { delete(m.files, n) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t, Config{})
				r.mustPropose(t, 7)
				require.NoError(t, r.Snapshot(t.Context()))
				require.NoError(t, r.Snapshot(t.Context()), "nothing has changed")
				r.stop(t)
				file := r.names(t)[0]
				damage(r.store, file)
				err := r.tryStart(t)
				require.Error(t, err)
				assert.ErrorContains(t, err, file)
				if name == "missing" {
					assert.ErrorIs(t, err, os.ErrNotExist)
				} else {
					assert.ErrorIs(t, err, ErrCorruptSnapshot)
				}
				assert.Equal(t, 0, r.sm.restored, "the state machine saw a corrupt snapshot")
			})
		})
	}
}

// A disk that takes no snapshot does not stop the log.
func TestSnapshotThatFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Config{SnapshotEntries: 2})
		r.store.fail = errors.New("disk full")
		r.mustPropose(t, 1)
		assert.ErrorIs(t, r.Snapshot(t.Context()), r.store.fail)
		for range 10 {
			r.mustPropose(t, 1)
		}
		synctest.Wait()
		r.mustDo(t, func(s *solo) { assert.Empty(t, s.compacts) })
		r.store.mu.Lock()
		r.store.fail = nil
		r.store.mu.Unlock()
		require.NoError(t, r.Snapshot(t.Context()))
		r.mustDo(t, func(s *solo) { assert.Len(t, s.compacts, 1) })
	})
}

func TestChunksTravel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, to := newRig(t, Config{}), newRig(t, Config{})
		from.mustPropose(t, 123456)
		require.NoError(t, from.Snapshot(t.Context()))
		var snap Snapshot
		from.mustDo(t, func(s *solo) { snap = s.snapshot })
		content := from.store.files[snap.Name]
		assert.Equal(t, snap, Snapshot{snap.Name, int64(len(content)), xxhash.Sum64(content)})
		snap.Name = "received"

		const size = 4
		for at := 0; at < len(content); at += size {
			from.mustDo(t, func(s *solo) {
				s.Emit(ReadChunk{ID: uint64(at), Name: from.names(t)[0], Offset: int64(at), Limit: size})
			})
			to.mustDo(t, func(s *solo) {
				s.Emit(WriteChunk{ID: uint64(at), Snapshot: snap, Offset: int64(at), Data: content[at:min(at+size, len(content))]})
			})
			synctest.Wait()
		}
		var want, written []any
		for at := 0; at < len(content); at += size {
			want = append(want, "read "+fmtChunk(at, content[at:min(at+size, len(content))]))
			written = append(written, "written "+strconv.Itoa(at)+" <nil>")
		}
		from.mustDo(t, func(s *solo) { assert.Equal(t, want, s.chunks) })
		to.mustDo(t, func(s *solo) { assert.Equal(t, written, s.chunks) })
		assert.Equal(t, content, to.store.files["received"])

		to.mustDo(t, func(s *solo) {
			s.base, s.committed, s.entries = 1, 1, nil
			s.Emit(Installed{Index: 1, Snapshot: snap})
		})
		synctest.Wait()
		assert.Equal(t, 123457, to.mustPropose(t, 1))
		assert.Equal(t, uint64(2), to.Status().Applied)
	})
}

func fmtChunk(id int, data []byte) string {
	var b strings.Builder
	b.WriteString(strconv.Itoa(id) + " ")
	b.WriteString(strconv.Quote(string(data)))
	b.WriteString(" <nil>")
	return b.String()
}

// A snapshot that a newer one overtook is removed and not given to the core.
func TestSnapshotOvertakenByAnInstall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ahead, r, gate := newRig(t, Config{}), newRig(t, Config{}), make(chan struct{})
		for range 5 {
			ahead.mustPropose(t, 1)
		}
		received := ahead.snapshot(t)
		r.stop(t)
		r.machine = gated{new(tally), gate}
		r.start(t)
		r.mustPropose(t, 1)
		r.emit(t, SnapshotDue{}, WriteChunk{Snapshot: received, Data: ahead.store.files[received.Name]})
		r.emit(t, Installed{5, received})
		close(gate)
		synctest.Wait()
		assert.Equal(t, []string{received.Name}, r.names(t))
		r.mustDo(t, func(s *solo) { assert.Empty(t, s.compacts) })
	})
}

// A log of a newer version stops the replica rather than be applied differently.
func TestNewerLogStopsTheReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Config{})
		r.mustDo(t, func(s *solo) {
			s.entries = append(s.entries, Entry{Command: []byte{maxKind + 1}})
			s.commit()
		})
		<-r.Done()
		var newer *coterie.FormatError
		require.ErrorAs(t, r.Err(), &newer)
		_, err := r.Propose(t.Context(), []byte("1"))
		assert.ErrorIs(t, err, coterie.ErrClosed)
		assert.ErrorAs(t, r.Close(), &newer)
	})
}

// A gap in the log is the core's fault and stops the replica.
func TestGapStopsTheReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Config{})
		r.mustDo(t, func(s *solo) { s.Emit(Committed{Index: 2, Entries: []Entry{{Internal: true}}}) })
		<-r.Done()
		assert.ErrorContains(t, r.Err(), "entry 2 committed after 0")
	})
}

// What no driver proposes is skipped by every replica alike.
func TestMalformedCommandChangesNothing(t *testing.T) {
	state := new(tally)
	m := newMachine(Config{StateMachine: state})
	for i, command := range [][]byte{nil, {}, {0}, {byte(kindPlain)}, {byte(kindSession), 0, 0, 0, 0, 0, 0, 0, 1, 1, 1, 1}, {byte(kindPlain), 0x80, 0, 0, 0, 0, 0, 0, 0}} {
		out, err := m.Apply(Committed{uint64(i + 1), []Entry{{ID: 1, Command: command}}})
		require.NoError(t, err)
		require.ErrorIs(t, out[0].Err, wire.ErrMalformed)
	}
	assert.Empty(t, state.entries)
	assert.Equal(t, time.Unix(0, 0).UTC(), m.Now())
}

// CheckCommand rejects exactly the commands that a replica would skip or stop at, and every prefix of a header is one.
func TestCheckCommand(t *testing.T) {
	testsize.Checks(t, 500, 50_000)
	rapid.Check(t, func(t *rapid.T) {
		e := drawEnvelope(t)
		command := e.append(nil)
		if err := CheckCommand(command); (err != nil) != (e.kind == kindRestore || e.kind == kindGap) {
			t.Fatalf("%v of a command as a driver makes it: %x", err, command)
		}
		command = slices.Concat(command[:rapid.IntRange(0, len(command)).Draw(t, "cut")], rapid.SliceOfN(rapid.Byte(), 0, 3).Draw(t, "more"))
		if len(command) > 0 {
			command[0] = rapid.ByteMax(maxKind+3).Draw(t, "kind")
		}
		m := newMachine(Config{StateMachine: new(tally)})
		out, stops := m.Apply(Committed{1, []Entry{{ID: 1, Command: command}}})
		err := CheckCommand(command)
		var newer *coterie.FormatError
		switch {
		case len(command) > 0 && command[0] > maxKind:
			if !errors.As(err, &newer) || stops == nil {
				t.Fatalf("a newer command: %v, and to apply it %v", err, stops)
			}
		case stops != nil:
			t.Fatalf("%x stops a replica (%v); checked: %v", command, stops, err)
		case len(command) > 0 && (kind(command[0]) == kindRestore || kind(command[0]) == kindGap):
			require.Error(t, err)
		case errors.Is(out[0].Err, wire.ErrMalformed) != (err != nil):
			t.Fatalf("%x: applied with %v, checked with %v", command, out[0].Err, err)
		}
	})
	if err := CheckCommand(nil); !errors.Is(err, wire.ErrMalformed) {
		t.Error(err)
	}
}

func drawEnvelope(t *rapid.T) envelope {
	e := envelope{kind: kind(rapid.IntRange(1, int(maxKind)).Draw(t, "kind")), stamp: rapid.Int64Min(0).Draw(t, "stamp")}
	switch e.kind {
	case kindPlain, kindRestore:
		e.body = rapid.SliceOf(rapid.Byte()).Draw(t, "body")
	case kindSession:
		e.tag.Session = rapid.Uint64().Draw(t, "session")
		e.tag.Seq = rapid.Uint64Min(1).Draw(t, "seq")
		e.tag.Low = rapid.Uint64Range(1, e.tag.Seq).Draw(t, "low")
		e.body = rapid.SliceOf(rapid.Byte()).Draw(t, "body")
	case kindOpen, kindLimits:
		e.limits = limits{rapid.Int64Min(0).Draw(t, "ttl"), rapid.IntRange(0, 1<<40).Draw(t, "count"), rapid.IntRange(0, 1<<60).Draw(t, "bytes")}
	case kindEnd:
		e.tag.Session = rapid.Uint64().Draw(t, "session")
	case kindEpoch:
		e.epoch = rapid.Uint64Min(1).Draw(t, "epoch")
	case kindGap:
		e.gap = rapid.Uint64().Draw(t, "gap")
	case kindTick:
	}
	return e
}

func TestEnvelopeRoundTrip(t *testing.T) {
	testsize.Checks(t, 500, 50_000)
	rapid.Check(t, func(t *rapid.T) {
		e := drawEnvelope(t)
		b := e.append(nil)
		if len(b) > len(e.body)+maxHeader {
			t.Fatalf("header of %d bytes", len(b)-len(e.body))
		}
		setStamp(b, 77)
		e.stamp = 77
		got, err := decode(b)
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(got.body, e.body) {
			t.Fatalf("body %q became %q", e.body, got.body)
		}
		got.body, e.body = nil, nil
		assert.Equal(t, e, got)
	})
}

func FuzzDecodeEnvelope(f *testing.F) {
	for _, e := range []envelope{{kind: kindPlain, body: []byte("x")}, {kind: kindSession, tag: Tag{300, 7, 5}, body: []byte("y")}, {kind: kindOpen, limits: limits{1, 2, 3}}, {kind: kindEnd, tag: Tag{Session: 1}}, {kind: kindTick}} {
		f.Add(e.append(nil))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		e, err := decode(b)
		if err != nil {
			return
		}
		again, err := decode(e.append(nil))
		require.NoError(t, err)
		assert.Equal(t, e, again)
	})
}

// sampleMachine has a little of everything in its state.
func sampleMachine(t require.TestingT) *machine {
	m := newMachine(Config{StateMachine: new(tally)})
	entries := []Entry{
		{Internal: true},
		{Command: (&envelope{kind: kindOpen, stamp: 1000, limits: limits{1 << 40, 10, 1000}}).append(nil)},
		{Command: (&envelope{kind: kindSession, stamp: 2000, tag: Tag{2, 1, 1}, body: []byte("40")}).append(nil)},
		{Command: (&envelope{kind: kindSession, stamp: 1500, tag: Tag{2, 3, 1}, body: []byte("2")}).append(nil)},
		{Command: (&envelope{kind: kindOpen, stamp: 3000, limits: limits{1 << 40, 10, 1000}}).append(nil)},
	}
	_, err := m.Apply(Committed{1, entries})
	require.NoError(t, err)
	return m
}

func capture(t require.TestingT, m *machine) []byte {
	write, err := m.capture()
	require.NoError(t, err)
	var b bytes.Buffer
	require.NoError(t, write(&b))
	return b.Bytes()
}

// The formats that came with epochs are pinned.
func TestGoldenWithEpoch(t *testing.T) {
	m := sampleMachine(t)
	begin := envelope{kind: kindEpoch, stamp: 4000, epoch: 1 << 40}
	open := envelope{kind: kindOpen, stamp: 4000, limits: limits{1 << 40, 10, 1000}}
	_, err := m.Apply(Committed{6, []Entry{{Command: begin.append(nil)}, {Command: open.append(nil)}}})
	require.NoError(t, err)
	taken := capture(t, m)
	mustMatchGolden(t, "epoch.golden", hex.EncodeToString(begin.append(nil))+"\n"+hex.EncodeToString(taken)+"\n")

	restored := newMachine(Config{StateMachine: new(tally)})
	require.NoError(t, restored.Restore(7, bytes.NewReader(taken)))
	require.Equal(t, taken, capture(t, restored))
	require.Equal(t, 3, restored.sessions.order.Len())
}

func mustMatchGolden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if os.Getenv("UPDATE_GOLDEN") != "" {
		require.NoError(t, os.WriteFile(path, []byte(got), 0o600))
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	assert.Equal(t, string(want), got)
}

// The formats of the log's commands and of snapshots are pinned.
func TestGolden(t *testing.T) {
	var got strings.Builder
	for _, e := range []envelope{
		{kind: kindPlain, stamp: 1, body: []byte("plain")},
		{kind: kindSession, stamp: 2, tag: Tag{300, 7, 5}, body: []byte("of a session")},
		{kind: kindOpen, stamp: 3, limits: limits{1000, 20, 30}},
		{kind: kindEnd, stamp: 4, tag: Tag{Session: 300}},
		{kind: kindTick, stamp: 1 << 62},
	} {
		got.WriteString(hex.EncodeToString(e.append(nil)) + "\n")
	}
	got.WriteString(hex.EncodeToString(capture(t, sampleMachine(t))) + "\n")
	mustMatchGolden(t, "formats.golden", got.String())
}

func TestRestoreRejectsWhatIsWrong(t *testing.T) {
	good := capture(t, sampleMachine(t))
	m := newMachine(Config{StateMachine: new(tally)})
	require.NoError(t, m.Restore(5, bytes.NewReader(good)))
	assert.Equal(t, good, capture(t, m))
	assert.Equal(t, 2, m.sessions.order.Len())
	assert.Equal(t, time.Unix(0, 3000).UTC(), m.Now())

	require.Error(t, m.Restore(6, bytes.NewReader(good)), "another index")
	newer := append([]byte{replica.SnapshotFormat + 1}, good[1:]...)
	var format *coterie.FormatError
	require.ErrorAs(t, m.Restore(5, bytes.NewReader(newer)), &format)
	for n := range len(good) - 2 { // the last two are the application's state
		require.Error(t, m.Restore(5, bytes.NewReader(good[:n])), "cut at %d", n)
		assert.Equal(t, uint64(5), m.Index())
	}
	assert.Equal(t, 2, m.sessions.order.Len())
}

func FuzzRestore(f *testing.F) {
	good := capture(f, sampleMachine(f))
	f.Add(good)
	f.Add(good[:len(good)-5])
	f.Fuzz(func(t *testing.T, b []byte) {
		header, _, err := readHeader(bytes.NewReader(b))
		if err != nil {
			return
		}
		in := wire.NewStream(nil, header)
		index := in.Uvarint()
		m := newMachine(Config{StateMachine: workload.Nothing{}})
		if m.Restore(index, bytes.NewReader(b)) != nil {
			require.Equal(t, 0, m.sessions.order.Len())
			return
		}
		before := headerOf(t, m)
		again := newMachine(Config{StateMachine: workload.Nothing{}})
		require.NoError(t, again.Restore(index, bytes.NewReader(capture(t, m))))
		require.Equal(t, before, headerOf(t, again))
		e := envelope{kind: kindTick, stamp: 1 << 62}
		_, _ = m.Apply(Committed{index + 1, []Entry{{Command: e.append(nil)}}})
	})
}
