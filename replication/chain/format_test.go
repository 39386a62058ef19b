package chain

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/testkit/gatetest"
	"github.com/coterie-go/coterie/internal/wire"
)

var update = flag.Bool("update", false, "write the golden files again")

var testEpoch = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

func samples() []message {
	view := View{Epoch: 3, Chain: []coterie.NodeID{"a", "b"}, Learners: []coterie.NodeID{"c"}}
	snapshot := Snapshot{Name: "s", Size: 5, Checksum: 6}
	entries := []Entry{{Origin: "b", Boot: 1, ID: 7, Floor: 6, Command: []byte("x=1")}, {Command: []byte("v")}}
	return []message{
		{kind: kindUpdate, term: term{3, 2}, seq: 9, at: term{2, 1}, wrote: term{3, 1}, time: 11, want: true, entries: entries},
		{kind: kindRequest, term: term{epoch: 3}, boot: 1, floor: 6, entries: []Entry{{ID: 7, Command: []byte("x=1")}}},
		{kind: kindStable, term: term{3, 2}, seq: 9},
		{kind: kindCommit, term: term{3, 2}, seq: 9},
		{kind: kindBeat, term: term{3, 2}, round: 1<<32 + 5, echo: 4, seq: 9, stable: 8, committed: 7, want: true},
		{kind: kindView, view: view},
		{kind: kindQuery, term: term{epoch: 3}, round: 1<<32 + 1},
		{kind: kindVersion, term: term{3, 2}, round: 1<<32 + 1, seq: 9},
		{kind: kindOffer, term: term{epoch: 3}, seq: 9, at: term{3, 1}, time: 11, snapshot: snapshot},
		{kind: kindFetch, snapshot: Snapshot{Name: "s"}, offset: 4},
		{kind: kindChunk, snapshot: Snapshot{Name: "s"}, offset: 4, data: []byte("d")},
		{kind: kindSaved, boot: 1, term: term{epoch: 3}, seq: 9, at: term{3, 2}},
		{kind: kindState, node: "a", boot: 1, view: view, joined: 2, waits: true, seq: 9, at: term{3, 1}, time: 11, snapshot: snapshot},
		{kind: kindState, node: "a", boot: 1, joined: never},
	}
}

// namedSamples are messages of a chain with an identity.
func namedSamples() []message {
	entries := []Entry{{Origin: "b", Boot: 1, ID: 7, Floor: 6, Command: []byte("x=1")}}
	all := append(samples(),
		message{kind: kindAsk, term: term{epoch: 3}, seq: 8, at: term{2, 1}, committed: 9, wrote: term{3, 1}},
		message{kind: kindReturn, term: term{3, maxBoot}, seq: 8, at: term{2, 1}, wrote: term{3, 1}, time: 11, entries: entries},
	)
	for i := range all {
		all[i].group = 0x0102030405060708
	}
	return all
}

func sampleHeader(tb testing.TB) []byte {
	tb.Helper()
	m := newMachine(registers{}, compaction.Spacing{})
	for id := range uint64(3) {
		require.NoError(tb, m.apply(id+1, []Entry{{Origin: "b", Boot: 2, ID: 2*id + 1, Floor: id}}, func(*Entry, []byte) {}))
	}
	write, err := m.snapshot()
	require.NoError(tb, err)
	var b bytes.Buffer
	require.NoError(tb, write(&b))
	header, err := readHeader(bufio.NewReader(&b))
	require.NoError(tb, err)
	return header
}

func TestGoldenFormats(t *testing.T) {
	var b strings.Builder
	for _, m := range samples() {
		fmt.Fprintf(&b, "%v %x\n", m.kind, m.encode())
	}
	fmt.Fprintf(&b, "header %x\n", sampleHeader(t))
	fmt.Fprintf(&b, "decree %x\n", decree{kind: decreeRemove, epoch: 3, id: "b"}.encode())
	master, err := NewMaster("a", "b")
	require.NoError(t, err)
	fmt.Fprintf(&b, "result %x\n", master.result(nil))
	name := filepath.Join("testdata", "golden", "format1.txt")
	if *update {
		require.NoError(t, os.MkdirAll(filepath.Dir(name), 0o755))
		require.NoError(t, os.WriteFile(name, []byte(b.String()), 0o644))
	}
	want, err := os.ReadFile(name)
	require.NoError(t, err)
	require.Equal(t, string(want), b.String())
	requireReadable(t, string(want))
}

// TestGoldenNamedFormat pins what a chain with an identity writes.
func TestGoldenNamedFormat(t *testing.T) {
	var b strings.Builder
	for _, m := range namedSamples() {
		fmt.Fprintf(&b, "%v %x\n", m.kind, m.encode())
	}
	own := greeting.Directory{Group: 1, Disk: 2, Starts: 3, Incarnations: []greeting.ID{4, 5}}
	known := greeting.Directory{Group: 1, Disk: 6, Starts: 1, Incarnations: []greeting.ID{7}}
	directory := own.Append([]byte{formatNamed, byte(kindDirectory)}) // the short record, which is only read
	directory = known.Append(wire.AppendString(append(directory, 1), "b"))
	c, err := NewCore(Config{ID: "a"})
	require.NoError(t, err)
	require.NoError(t, c.Replay(directory))
	require.Equal(t, own, c.identity.directory)
	require.Equal(t, known, c.identity.memory.Known("b"))
	fmt.Fprintf(&b, "Folder %x\n", directory)
	name := filepath.Join("testdata", "golden", "format2.txt")
	if *update {
		require.NoError(t, os.WriteFile(name, []byte(b.String()), 0o644))
	}
	want, err := os.ReadFile(name)
	require.NoError(t, err)
	require.Equal(t, string(want), b.String())
	requireReadable(t, string(want))
}

func requireReadable(t *testing.T, golden string) {
	t.Helper()
	for line := range strings.Lines(golden) {
		what, text, _ := strings.Cut(strings.TrimSpace(line), " ")
		p, err := hex.DecodeString(text)
		require.NoError(t, err)
		switch what {
		case "header":
			_, err = decodeHeader(p)
		case "decree":
			_, err = decodeDecree(p)
		case "result":
			_, err = decodeResult(p)
		case "Folder":
			var c *Core
			c, err = NewCore(Config{ID: "a"})
			require.NoError(t, err)
			require.NoError(t, c.Replay(p))
			c.saveDirectory()
			require.Equal(t, p[1:], c.Ready().Save[0][1:len(p)], "a short record is the beginning of the full one")
		default:
			var m message
			m, err = decode(p, nil)
			require.Equal(t, p, m.encode(), line)
		}
		require.NoError(t, err, line)
	}
}

func TestNewerFormatsAreTold(t *testing.T) {
	var newer *coterie.FormatError
	core := begun(t, "a", View{Epoch: 1, Chain: []coterie.NodeID{"a", "b"}})
	require.ErrorAs(t, core.Step(testEpoch, "b", []byte{formatEpochs + 1, byte(kindStable)}), &newer)
	require.Equal(t, byte(formatEpochs), newer.Max)
	require.ErrorAs(t, core.Replay([]byte{formatEpochs + 1, byte(kindState)}), &newer)
	_, err := decodeHeader([]byte{snapshotEpochs + 1})
	require.ErrorAs(t, err, &newer)
	_, err = decodeDecree([]byte{format + 1})
	require.ErrorAs(t, err, &newer)
	_, err = decodeResult([]byte{format + 1})
	require.ErrorAs(t, err, &newer)
	require.ErrorAs(t, new(Master).Restore(bytes.NewReader([]byte{format + 1})), &newer)
}

func (m *message) encode() []byte { return m.append(nil) }

// begun is a core whose start is durable.
func begun(tb testing.TB, id coterie.NodeID, v View) *Core {
	tb.Helper()
	return begunWith(tb, Config{ID: id, View: v})
}

func begunWith(tb testing.TB, cfg Config) *Core {
	tb.Helper()
	core, err := NewCore(cfg)
	require.NoError(tb, err)
	core.Tick(testEpoch)
	meet(tb, core)
	core.Tick(testEpoch)
	settle(tb, core)
	return core
}

// meet lets a core that has begun take part. As a head, it takes its history for the longest.
func meet(tb testing.TB, core *Core) {
	tb.Helper()
	gatetest.Meet(tb, core.now, core.cfg.ID, core, core.identity.gate, core.others()...)
	core.recovery.done = true
	core.takePart()
}

// settle performs what the core asks for, but for messages to others, which it returns.
func settle(tb testing.TB, core *Core) (sent []coterie.Envelope) {
	tb.Helper()
	for {
		ready := core.Ready()
		mine := 0
		for _, e := range ready.Send {
			if e.To == core.cfg.ID {
				mine++
				require.NoError(tb, core.Step(core.now, core.cfg.ID, e.Payload))
			} else if !greeting.Is(e.Payload) {
				sent = append(sent, e)
			}
		}
		if mine == 0 {
			return sent
		}
	}
}

// changeable is all of a core that a message may change.
func changeable(c *Core) string {
	return fmt.Sprint(c.view, c.term, c.hist.base, c.hist.last(), c.durable, c.matched, c.committed, c.acks.confirmed, c.lease.heardOf,
		c.lease.held, c.reads.known, c.fetch, len(c.batch.entries), c.joined, c.snapshots.current)
}

func FuzzMessage(f *testing.F) {
	for _, m := range append(samples(), namedSamples()...) {
		f.Add(m.encode())
	}
	view := View{Epoch: 3, Chain: []coterie.NodeID{"a", "b", "d"}, Learners: []coterie.NodeID{"c"}}
	f.Fuzz(func(t *testing.T, p []byte) {
		m, err := decode(p, nil)
		for _, id := range view.Chain {
			core := begun(t, id, view)
			require.NoError(t, core.Step(testEpoch, core.predecessorOr("b"), (&message{
				kind: kindUpdate, term: term{3, 2}, seq: 0, wrote: term{3, 2}, entries: []Entry{{Origin: "a", Boot: 2, ID: 1, Command: []byte("x")}},
			}).encode()))
			settle(t, core)
			for _, from := range []coterie.NodeID{"a", "b", "c", "z"} {
				before := changeable(core)
				stepped := core.Step(testEpoch, from, p)
				if stepped != nil && changeable(core) != before {
					t.Errorf("an error changed something: %v", stepped)
				}
				if err != nil && stepped == nil {
					t.Error("malformed and taken")
				}
				core.Ready()
				if err := core.check(); err != nil {
					t.Error(err)
				}
			}
		}
		if err != nil {
			return
		}
		again, err := decode(m.encode(), nil)
		if err != nil || !bytes.Equal(again.encode(), m.encode()) {
			t.Errorf("%+v reads back as %+v, %v", m, again, err)
		}
	})
}

func (c *Core) predecessorOr(id coterie.NodeID) coterie.NodeID {
	if p := c.predecessor(); p != "" {
		return p
	}
	return id
}

func FuzzRecord(f *testing.F) {
	for _, m := range samples() {
		f.Add(m.encode(), m.encode())
	}
	f.Fuzz(func(t *testing.T, p, q []byte) {
		core, err := NewCore(Config{ID: "a"})
		require.NoError(t, err)
		if core.Replay(p) != nil || core.Replay(q) != nil || core.journal.torn {
			return
		}
		core.Tick(testEpoch)
		core.Ready()
		if err := core.check(); err != nil {
			t.Error(err)
		}
	})
}

func FuzzMaster(f *testing.F) {
	f.Add(decree{kind: decreeRemove, epoch: 1, id: "b"}.encode(), []byte{})
	f.Add(decree{kind: decreeJoin, id: "c"}.encode(), []byte{1})
	f.Fuzz(func(t *testing.T, command, snapshot []byte) {
		m, err := NewMaster("a", "b")
		require.NoError(t, err)
		d, err := decodeResult(m.Apply(coterie.Entry{Command: command}))
		if d.View.validate() != nil {
			t.Errorf("%x gave %v, %v", command, d, err)
		}
		before := *m
		if err := m.Restore(bytes.NewReader(snapshot)); err != nil && !reflect.DeepEqual(*m, before) {
			t.Errorf("an error changed something: %v", err)
		}
	})
}

func FuzzSnapshotHeader(f *testing.F) {
	f.Add(wire.AppendBytes(nil, sampleHeader(f)))
	f.Fuzz(func(t *testing.T, p []byte) {
		m := newMachine(registers{}, compaction.Spacing{})
		before := m.Index
		if err := m.restore(bytes.NewReader(p)); err != nil && m.Index != before {
			t.Errorf("an error changed something: %v", err)
		}
	})
}

// What a hostile peer sends changes nothing: a message of the wrong kind, or what contradicts the committed.
func TestMalformedIsRejected(t *testing.T) {
	v := View{Epoch: 1, Chain: []coterie.NodeID{"a", "b"}}
	core := begun(t, "b", v)
	step := func(from coterie.NodeID, m message) error { return core.Step(testEpoch, from, m.encode()) }
	one := message{kind: kindUpdate, term: term{1, 1}, wrote: term{1, 1}, entries: []Entry{{Origin: "a", Boot: 1, ID: 1, Command: []byte("x")}}}
	require.NoError(t, step("a", one))
	require.NoError(t, step("a", message{kind: kindStable, term: term{1, 1}, seq: 1}))
	settle(t, core)
	require.Equal(t, uint64(1), core.committed)
	other := one
	other.term, other.wrote = term{1, 2}, term{1, 2}
	before := changeable(core)
	require.ErrorIs(t, step("a", other), wire.ErrMalformed)
	require.ErrorIs(t, step("a", message{kind: kindSaved}), wire.ErrMalformed)
	require.ErrorIs(t, step("b", message{kind: kindStable}), wire.ErrMalformed)
	require.ErrorIs(t, step("a", message{kind: kindState, node: "a"}), wire.ErrMalformed)
	require.ErrorIs(t, step("a", message{kind: kindStable, seq: maxSeq + 1}), wire.ErrMalformed)
	require.ErrorIs(t, step("a", message{kind: kindStable, term: term{1, maxBoot + 1}}), wire.ErrMalformed)
	bad := (&message{kind: kindChunk, data: []byte("abc")}).encode()
	bad[len(bad)-1]++
	require.ErrorIs(t, core.Step(testEpoch, "a", bad), wire.ErrMalformed)
	require.Equal(t, before, changeable(core))
	require.ErrorContains(t, core.Replay((&message{kind: kindState, node: "z", boot: 1}).encode()), `belongs to "z"`)
	require.ErrorIs(t, core.Replay((&message{kind: kindStable}).encode()), wire.ErrMalformed)
}

func TestDescribe(t *testing.T) {
	core := begun(t, "a", View{Epoch: 1, Chain: []coterie.NodeID{"a"}})
	for _, m := range samples() {
		require.Contains(t, core.Describe(m.encode()), m.kind.String())
	}
	require.Contains(t, core.Describe([]byte("?")), "not of a chain")
	require.Equal(t, "kind(99)", kind(99).String())
	require.Equal(t, "3:[a b]+[c]", samples()[5].view.String())
}
