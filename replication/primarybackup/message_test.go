package primarybackup

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/testkit/gatetest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/wire"
)

var update = flag.Bool("update", false, "write the golden files again")

var (
	someView = View{Epoch: 3, Primary: "a", Backups: []coterie.NodeID{"b", "c"}, Learners: []coterie.NodeID{"d"}, Mode: SemiSync, Acks: 1, MinBackups: -1}
	nextView = View{Epoch: 4, Primary: "a", Backups: []coterie.NodeID{"b"}, MinBackups: 2}
	someMeta = Meta{Name: "7-x", Index: 7, Term: Term{2, 5}, Time: -3, Size: 9, Checksum: 0xfeedface}
	someTerm = Term{3, 6}
)

// everyKind is one message of each kind, every field set that it has.
func everyKind() []message {
	return []message{
		{
			kind: kindAppend, term: someTerm, index: 7, at: Term{2, 5}, commit: 6, round: 12, view: someView, entries: []Entry{
				{Term: Term{2, 5}, Time: 1e18, Internal: true}, {Term: someTerm, Time: 1e18 + 1, Command: []byte("cmd")},
			},
		},
		{kind: kindAck, term: someTerm, index: 7, round: 12, status: conflicts, rejected: 9},
		{kind: kindRejected, sealed: 5, view: someView},
		{kind: kindSeal, sealed: 5},
		{kind: kindSealed, sealed: 5, index: 7, at: Term{2, 5}},
		{kind: kindInstall, term: someTerm, index: 4, meta: someMeta, offset: 3, data: []byte("chunk")},
		{kind: kindInstalled, term: someTerm, index: 7, offset: 8},
		{kind: kindView, view: nextView},
		{kind: kindSaved, term: someTerm, index: 7},
		{kind: kindState, term: someTerm, start: 6, sealed: 5, view: someView, pending: nextView},
		{kind: kindBase, term: someTerm, start: 6, sealed: 5, view: someView, pending: nextView, meta: someMeta, index: 8, entries: []Entry{{Term: someTerm, Command: []byte("x")}}},
	}
}

// TestGoldenNamedMessages pins what a group with an identity writes.
func TestGoldenNamedMessages(t *testing.T) {
	var text strings.Builder
	for _, m := range append(everyKind(),
		message{kind: kindForgot, term: someTerm}, message{kind: kindAsk, term: someTerm, index: 6, at: Term{2, 5}, commit: 7, start: 3},
		message{kind: kindReturn, term: someTerm, index: 6, at: Term{2, 5}, round: 3, entries: []Entry{{Term: someTerm, Command: []byte("x")}}},
	) {
		m.group = 0x0102030405060708
		payload := m.encode()
		fmt.Fprintf(&text, "%x %v\n", payload, &m)
		back, err := decode(payload)
		require.NoError(t, err)
		require.Equal(t, m, back)
	}
	own := greeting.Directory{Group: 1, Disk: 2, Starts: 3, Incarnations: []greeting.ID{4, 5}}
	known := greeting.Directory{Group: 1, Disk: 6, Starts: 1, Incarnations: []greeting.ID{7}}
	directory := own.Append(wire.AppendString([]byte{formatNamed, byte(kindDirectory)}, "a")) // the short record, which is only read
	directory = known.Append(wire.AppendString(append(directory, 1), "b"))
	fmt.Fprintf(&text, "%x folder\n", directory)
	again := mustCore(t, "a", Config{})
	require.NoError(t, again.Replay(directory))
	require.Equal(t, own, again.identity.directory)
	require.Equal(t, known, again.identity.memory.Known("b"))
	require.ErrorIs(t, mustCore(t, "b", Config{}).Replay(directory), errJournal)

	golden := filepath.Join("testdata", "formats2.golden")
	if *update {
		require.NoError(t, os.WriteFile(golden, []byte(text.String()), 0o644))
	}
	want, err := os.ReadFile(golden)
	require.NoError(t, err)
	require.Equal(t, string(want), text.String())
}

func TestGoldenMessages(t *testing.T) {
	var text strings.Builder
	for _, m := range everyKind() {
		payload := m.encode()
		fmt.Fprintf(&text, "%x %v\n", payload, &m)
		back, err := decode(payload)
		require.NoError(t, err)
		require.Equal(t, m, back)
	}
	for _, c := range []Change{
		{Group: "g", Prev: 3, View: nextView, Seals: []Position{{Node: "b", Epoch: 4, Term: Term{2, 5}, Index: 7}}, Force: true},
		{View: nextView, Prepared: true},
	} {
		fmt.Fprintf(&text, "%x %+v\n", c.encode(), c)
		back, err := decodeChange(c.encode())
		require.NoError(t, err)
		require.Equal(t, c, back)
	}
	s := Views{groups: map[string]View{"": someView, "g": nextView}}
	write, err := s.Snapshot()
	require.NoError(t, err)
	var snapshot bytes.Buffer
	require.NoError(t, write(&snapshot))
	fmt.Fprintf(&text, "%x views\n", snapshot.Bytes())
	var back Views
	require.NoError(t, back.Restore(&snapshot))
	require.Equal(t, s.groups, back.groups)

	golden := filepath.Join("testdata", "formats.golden")
	if *update {
		require.NoError(t, os.MkdirAll("testdata", 0o755))
		require.NoError(t, os.WriteFile(golden, []byte(text.String()), 0o644))
	}
	want, err := os.ReadFile(golden)
	require.NoError(t, err)
	require.Equal(t, string(want), text.String())
}

func TestNewerFormatsAreTold(t *testing.T) {
	var newer *coterie.FormatError
	payload := (&message{kind: kindSeal, sealed: 3}).encode()
	payload[0] = formatEpochs + 1
	core := mustCore(t, "a", Config{})
	require.ErrorAs(t, core.Step(time0, "b", payload), &newer)
	require.ErrorAs(t, core.Replay(payload), &newer)
	require.ErrorAs(t, new(Views).Restore(bytes.NewReader([]byte{viewsFormat + 1})), &newer)
	change := (&Change{View: nextView}).encode()
	change[0] = viewsFormat + 1
	_, err := decodeChange(change)
	require.ErrorAs(t, err, &newer)
	_, _, err = decodeResponse([]byte{viewsFormat + 1})
	require.ErrorAs(t, err, &newer)
}

// Every cut and every changed byte is an error or another message: never a panic.
func TestMalformedMessagesAreErrors(t *testing.T) {
	for _, m := range everyKind() {
		payload := m.encode()
		for cut := range payload {
			_, err := decode(payload[:cut])
			require.Error(t, err, "%v cut at %d", &m, cut)
			for _, bit := range []byte{1, 0x40, 0x80} {
				wrong := bytes.Clone(payload)
				wrong[cut] ^= bit
				if other, err := decode(wrong); err == nil {
					_ = other.String()
					again, err := decode(other.encode())
					require.NoError(t, err)
					require.Equal(t, other, again)
				}
			}
		}
		_, err := decode(append(bytes.Clone(payload), 0))
		require.Error(t, err)
	}
}

// A malformed or foreign message changes nothing.
func TestMalformedMessagesChangeNothing(t *testing.T) {
	c := mustCore(t, "b", Config{})
	c.Tick(time0)
	require.NoError(t, c.Adopt(time0, someView))
	gatetest.Meet(t, time0, "b", c, c.identity.gate, "a", "c")
	c.Ready()
	for name, x := range map[string]struct {
		from coterie.NodeID
		m    message
	}{
		"append of one that is not primary": {"c", message{kind: kindAppend, term: Term{3, 1}}},
		"view of another epoch":             {"a", message{kind: kindAppend, term: Term{5, 1}, view: someView}},
		"view of another primary":           {"c", message{kind: kindAppend, term: Term{3, 1}, view: someView}},
		"a record":                          {"a", message{kind: kindState, view: someView}},
		"another's saved":                   {"a", message{kind: kindSaved, term: someTerm}},
		"own append":                        {"b", message{kind: kindAppend, term: Term{1, 1}}},
	} {
		before := fmt.Sprintf("%+v", *c)
		require.Error(t, c.Step(time0, x.from, x.m.encode()), name)
		require.Equal(t, before, fmt.Sprintf("%+v", *c), name)
	}
}

func drawView(t *rapid.T) View {
	ids := rapid.Permutation([]coterie.NodeID{"a", "b", "c", "d", "e"}).Draw(t, "ids")
	n := rapid.IntRange(0, 4).Draw(t, "backups")
	v := View{
		Epoch: rapid.Uint64Range(1, 1<<60).Draw(t, "epoch"), Primary: ids[0], Backups: ids[1 : 1+n], Learners: ids[1+n:],
		Mode: Mode(rapid.IntRange(0, 2).Draw(t, "mode")), MinBackups: rapid.IntRange(-1, 3).Draw(t, "least"),
	}
	if v.Mode == SemiSync {
		if n == 0 {
			v.Mode = Sync
		} else {
			v.Acks = rapid.IntRange(1, n).Draw(t, "acks")
		}
	}
	return v.sorted()
}

func TestViewsSurviveEncoding(t *testing.T) {
	testsize.Checks(t, 300, 20_000)
	rapid.Check(t, func(t *rapid.T) {
		v := drawView(t)
		m, err := decode((&message{kind: kindView, view: v}).encode())
		require.NoError(t, err)
		require.True(t, v.equal(&m.view), "%v %v", v, m.view)
	})
}

func FuzzDecode(f *testing.F) {
	for _, m := range everyKind() {
		f.Add(m.encode())
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		m, err := decode(payload)
		if err != nil {
			return
		}
		_ = m.String()
		again, err := decode(m.encode())
		if err != nil {
			t.Fatalf("%v: %v", &m, err)
		}
		require.Equal(t, m.encode(), again.encode())
		c := mustCore(t, "b", Config{Initial: View{Primary: "a", Backups: []coterie.NodeID{"b"}}, Manual: true})
		c.Tick(time0)
		for _, from := range []coterie.NodeID{"a", "b", "c"} {
			_ = c.Step(time0, from, payload)
			c.Ready()
			require.NoError(t, c.check())
		}
		replayed := mustCore(t, "b", Config{})
		_ = replayed.Replay(payload)
		_ = replayed.Replay(payload)
	})
}

func FuzzChange(f *testing.F) {
	f.Add((&Change{Group: "g", Prev: 3, View: nextView, Seals: []Position{{Node: "b", Epoch: 4}}}).encode())
	f.Add((&Change{View: someView, Force: true}).encode())
	f.Fuzz(func(t *testing.T, command []byte) {
		s := Views{groups: map[string]View{"": someView}}
		response := s.Apply(coterie.Entry{Command: command})
		if _, _, err := decodeResponse(response); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Query(command); err != nil && errors.Is(err, coterie.ErrClosed) {
			t.Fatal(err)
		}
		_ = s.Restore(bytes.NewReader(command))
	})
}
