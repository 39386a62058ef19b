package greeting

import (
	"bytes"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/wire"
)

func goldenLetter() letter {
	return letter{
		Handshake: Handshake{
			Directory: Directory{Group: 1, Disk: 2, Starts: 300, Incarnations: []ID{5, 4, 3}},
			Version:   1, serial: 2, Settings: []Setting{Equal("Alpha", 3), Least("MaxBytes", 1<<20)},
		},
		heard: 0x0102030405060708, disk: OlderDisk, ask: true,
	}
}

// TestGoldenFormat pins the format of a handshake, which has the format of a Directory in it. UPDATE_GOLDEN=1 writes the file
// of a new format.
func TestGoldenFormat(t *testing.T) {
	file := filepath.Join("testdata", "golden", "greeting1")
	l := goldenLetter()
	if os.Getenv("UPDATE_GOLDEN") == "1" {
		require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o755))
		require.NoError(t, os.WriteFile(file, l.encode(), 0o600))
	}
	want, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Equal(t, want, l.encode())
	got, err := decode(want)
	require.NoError(t, err)
	require.Equal(t, l, got)
	got, err = decode(append(want, "a field of a newer version"...))
	require.NoError(t, err)
	require.Equal(t, l, got)
	var newer *coterie.FormatError
	_, err = decode([]byte{mark, format + 1})
	require.ErrorAs(t, err, &newer)
}

// FuzzStep gives Peers whatever comes. An accepted handshake reads the same after it was encoded again.
func FuzzStep(f *testing.F) {
	l := goldenLetter()
	f.Add(l.encode())
	f.Add((&Record{owner: "a", directory: l.Directory}).Encode())
	f.Fuzz(func(t *testing.T, payload []byte) {
		var out coterie.Outbox
		p := New(Config{ID: "a", Peers: []coterie.NodeID{"b"}})
		p.Say(Passing(rand.NewPCG(1, 1)), Equal("Alpha", 4))
		for _, from := range []coterie.NodeID{"b", "b", "stranger"} {
			_, _ = p.Step(from, payload, &out)
		}
		p.Ready(time.Unix(0, 0), &out)
		_ = Describe(payload)
		if IsRecord(payload) {
			_, _ = decodeRecord(payload)
		}
		if l, err := decode(payload); err == nil {
			again, err := decode(l.encode())
			if err != nil || !bytes.Equal(again.encode(), l.encode()) {
				t.Fatalf("%+v became %+v, %v", l, again, err)
			}
		}
	})
}

// net is a few nodes and the messages between them. It has no time but that of the test.
type net struct {
	t           *testing.T
	now         time.Time
	rand        *rand.PCG
	ids         []coterie.NodeID
	peers       map[coterie.NodeID]*Peers
	directories map[coterie.NodeID]Directory
	reports     map[coterie.NodeID][]Report // with News, at this node
	lose        func(from, to coterie.NodeID) bool
	sent        int
}

func newNet(t *testing.T, ids ...coterie.NodeID) *net {
	n := &net{
		t: t, now: time.Unix(1000, 0), rand: rand.NewPCG(1, 2), ids: ids, peers: map[coterie.NodeID]*Peers{},
		directories: map[coterie.NodeID]Directory{}, reports: map[coterie.NodeID][]Report{},
		lose: func(coterie.NodeID, coterie.NodeID) bool { return false },
	}
	for _, id := range ids {
		n.start(id, Directory{})
	}
	return n
}

// start begins an incarnation of a node on a directory.
func (n *net) start(id coterie.NodeID, f Directory, settings ...Setting) {
	f.Start(n.rand)
	n.directories[id] = f
	n.peers[id] = New(Config{ID: id, Peers: n.ids})
	n.peers[id].Say(f, settings...)
}

// run lets every node send what it owes, until none owes anything.
func (n *net) run() {
	n.t.Helper()
	for range 20 {
		quiet := true
		for _, id := range n.ids {
			var out coterie.Outbox
			n.peers[id].Ready(n.now, &out)
			for _, e := range out.Take().Send {
				quiet = false
				n.sent++
				if !n.lose(id, e.To) && n.peers[e.To] != nil {
					n.deliver(id, e.To, e.Payload)
				}
			}
		}
		if quiet {
			return
		}
	}
	n.t.Fatal("handshakes without end")
}

func (n *net) deliver(from, to coterie.NodeID, payload []byte) {
	var out coterie.Outbox
	r, err := n.peers[to].Step(from, payload, &out)
	require.NoError(n.t, err)
	if r.News {
		n.reports[to] = append(n.reports[to], r)
	}
}

// last returns what one node has been told of another, and forgets all reports.
func (n *net) last(at, of coterie.NodeID) (r Report) {
	for _, x := range n.reports[at] {
		if x.Peer == of {
			r = x
		}
	}
	n.reports = map[coterie.NodeID][]Report{}
	return r
}

// TestEveryNodeIsKnownInTheEnd: whatever is lost, all nodes know each other once messages arrive, and fall silent.
func TestEveryNodeIsKnownInTheEnd(t *testing.T) {
	testsize.Checks(t, 100, 10_000)
	rapid.Check(t, func(rt *rapid.T) {
		n := newNet(t, "a", "b", "c")
		n.lose = func(coterie.NodeID, coterie.NodeID) bool { return rapid.IntRange(0, 2).Draw(rt, "lost") > 0 }
		for range rapid.IntRange(0, 10).Draw(rt, "steps") {
			id := rapid.SampledFrom(n.ids).Draw(rt, "node")
			if rapid.Bool().Draw(rt, "restart") {
				n.start(id, n.directories[id])
			}
			n.run()
			n.now = n.now.Add(time.Second)
		}
		n.lose = func(coterie.NodeID, coterie.NodeID) bool { return false }
		n.now = n.now.Add(maxRetry * time.Second)
		n.run()
		for _, id := range n.ids {
			require.True(rt, n.peers[id].AllAnswered())
			for _, other := range n.ids {
				if other != id {
					g, ok := n.peers[id].Find(other)
					require.True(rt, ok)
					require.Equal(rt, n.directories[other], g.Directory)
					require.False(rt, n.peers[id].Disk(other).Lost())
				}
			}
		}
		n.now, n.sent = n.now.Add(time.Hour), 0
		n.run()
		require.Zero(rt, n.sent, "everything has been said")
	})
}

func TestPeerThatDoesNotAnswerIsGreetedRarely(t *testing.T) {
	n := newNet(t, "a", "b")
	delete(n.peers, "b")
	n.ids = n.ids[:1]
	for range 3600 {
		n.run()
		n.now = n.now.Add(time.Second)
	}
	require.Less(t, n.sent, 70)
	require.Greater(t, n.sent, 50)
	require.False(t, n.peers["a"].AllAnswered())
}

func TestGroupsDoNotMix(t *testing.T) {
	n := newNet(t, "a", "b")
	one, two := n.directories["a"], n.directories["b"]
	one.Group, two.Group = 1, 2
	n.start("a", one)
	n.start("b", two)
	n.run()
	for _, id := range n.ids {
		other := n.ids[0]
		if id == other {
			other = n.ids[1]
		}
		var mismatch *MismatchError
		require.ErrorAs(t, n.peers[id].Refusal(other), &mismatch)
		require.Equal(t, "group", mismatch.What)
		require.ErrorContains(t, mismatch, "0000000000000001")
		require.ErrorContains(t, mismatch, "0000000000000002")
	}
	// A node that has no group yet may enter any.
	two.Group = 0
	n.start("b", two)
	n.run()
	require.NoError(t, n.peers["a"].Refusal("b"))
	two.Group = 1
	n.peers["b"].Say(two)
	n.run()
	require.NoError(t, n.peers["a"].Refusal("b"))
	require.NoError(t, n.peers["b"].Refusal("a"))
}

// TestStrangersAreJudgedToo: the node is not in the other one's list, and both sides hear of the mismatch.
func TestStrangersAreJudgedToo(t *testing.T) {
	n := newNet(t, "a", "b")
	n.peers["b"].SetPeers()
	n.peers["a"].Say(Directory{Group: 1, Disk: 1, Starts: 1, Incarnations: []ID{1}})
	n.peers["b"].Say(Directory{Group: 2, Disk: 2, Starts: 1, Incarnations: []ID{2}})
	var out coterie.Outbox
	n.peers["a"].Ready(n.now, &out)
	greeted := out.Take().Send
	require.Len(t, greeted, 1)
	r, err := n.peers["b"].Step("a", greeted[0].Payload, &out)
	require.NoError(t, err)
	require.Error(t, r.Err)
	response := out.Take().Send
	require.Len(t, response, 1)
	n.deliver("b", "a", response[0].Payload)
	require.Error(t, n.peers["a"].Refusal("b"))
}

func TestWipedAndOlderDirectoriesAreRecognised(t *testing.T) {
	n := newNet(t, "a", "b")
	n.run()
	require.Equal(t, FirstDisk, n.last("a", "b").Disk)
	backup := n.directories["b"]
	for range 3 {
		n.start("b", n.directories["b"])
		n.run()
		require.Equal(t, SameDisk, n.last("a", "b").Disk)
	}

	n.start("b", backup)
	n.run()
	require.Equal(t, OlderDisk, n.peers["a"].Disk("b"))
	require.Equal(t, OlderDisk, n.last("b", "a").Ours, "it hears of that itself")

	n.start("b", Directory{})
	n.run()
	require.Equal(t, OtherDisk, n.peers["a"].Disk("b"))
	require.Equal(t, OtherDisk, n.last("b", "a").Ours)

	n.peers["a"].Adopt("b")
	n.run()
	require.Equal(t, SameDisk, n.peers["a"].Disk("b"))
	n.start("b", n.directories["b"])
	n.run()
	require.Equal(t, SameDisk, n.peers["a"].Disk("b"))
}

// TestPeersAreRecognisedAfterARestart: what was learned is saved, and recalled.
func TestPeersAreRecognisedAfterARestart(t *testing.T) {
	n := newNet(t, "a", "b")
	n.run()
	r := n.last("a", "b")
	require.True(t, r.Learned)
	record := r.Greeting.Append(nil)

	reader := wire.NewReader(record)
	known := ReadDirectory(&reader)
	require.NoError(t, reader.Done())
	n.start("a", n.directories["a"])
	n.peers["a"].Recall("b", known)
	n.start("b", Directory{})
	n.run()
	require.Equal(t, OtherDisk, n.peers["a"].Disk("b"))
}

// TestLateHandshakesChangeNothing: links reorder, and the handshake of a previous incarnation is no older copy.
func TestLateHandshakesChangeNothing(t *testing.T) {
	n := newNet(t, "a", "b")
	var late []byte
	n.lose = func(from, _ coterie.NodeID) bool { return from == "b" }
	var out coterie.Outbox
	n.peers["b"].Ready(n.now, &out)
	late = out.Take().Send[0].Payload
	n.lose = func(coterie.NodeID, coterie.NodeID) bool { return false }
	n.start("b", n.directories["b"])
	n.run()
	before, _ := n.peers["a"].Find("b")
	n.reports = map[coterie.NodeID][]Report{}
	n.deliver("b", "a", late)
	after, _ := n.peers["a"].Find("b")
	require.Equal(t, before, after)
	require.Empty(t, n.reports)
	require.Equal(t, FirstDisk, n.peers["a"].Disk("b"))
}

func TestSettingsAreCompared(t *testing.T) {
	n := newNet(t, "a", "b", "c")
	n.start("a", n.directories["a"], Equal("Timeout", time.Second), Least("Max", 10), Equal("New", 1))
	n.start("b", n.directories["b"], Equal("Timeout", time.Second), Least("Max", 5))
	n.start("c", n.directories["c"], Equal("Timeout", 2*time.Second), Least("Max", 7))
	n.run()
	a := n.peers["a"]
	require.NoError(t, a.Refusal("b"), "a setting that one side does not know is not compared")
	require.EqualError(t, a.Refusal("c"), "Timeout is 1s on a, but 2s on c: "+settingRemedy)
	require.EqualValues(t, 5, a.Least("Max"))

	// The corrected node is accepted at once.
	n.start("c", n.directories["c"], Equal("Timeout", time.Second), Least("Max", 7))
	n.run()
	require.NoError(t, a.Refusal("c"))
}

func TestDirectoryWithoutIdentityGetsOneLater(t *testing.T) {
	n := newNet(t, "a", "b")
	f := Passing(n.rand)
	n.peers["b"] = New(Config{ID: "b", Peers: n.ids})
	n.peers["b"].Say(f)
	n.run()
	require.True(t, n.peers["a"].AllAnswered())
	require.Equal(t, UnknownDisk, n.peers["a"].Disk("b"))
	incarnation := f.Incarnation()
	f.Start(n.rand)
	require.Equal(t, incarnation, f.Incarnation())
	n.peers["b"].Say(f)
	n.run()
	require.Equal(t, FirstDisk, n.peers["a"].Disk("b"))
}

// TestRenewAsksAgain: a peer may have been downgraded since its handshake.
func TestRenewAsksAgain(t *testing.T) {
	n := newNet(t, "a", "b")
	n.run()
	n.peers["a"].Renew()
	require.False(t, n.peers["a"].AllAnswered())
	n.run()
	require.True(t, n.peers["a"].AllAnswered())
	old := n.peers["b"]
	delete(n.peers, "b")
	n.ids = n.ids[:1]
	n.peers["a"].Renew()
	n.run()
	require.False(t, n.peers["a"].AllAnswered())
	require.NotNil(t, old)
}

// While c is down, b answers and stops too. So the three never run at one moment.
func TestResponseOfANewIncarnationAsksAllPeersAgain(t *testing.T) {
	n := newNet(t, "a", "b", "c")
	n.run()
	silent := coterie.NodeID("c")
	n.lose = func(from, to coterie.NodeID) bool { return from == silent || to == silent }
	n.peers["a"].Renew()
	n.run()
	silent = "b"
	n.start("c", n.directories["c"])
	n.run()
	require.False(t, n.peers["a"].AllAnswered())
	silent = ""
	n.start("b", n.directories["b"])
	n.run()
	require.True(t, n.peers["a"].AllAnswered())
}

func TestReportsAreLogged(t *testing.T) {
	n := newNet(t, "a", "b")
	n.run()
	n.start("b", Directory{}, Equal("Alpha", 3))
	n.run()
	var text bytes.Buffer
	log := slog.New(slog.NewTextHandler(&text, nil))
	for _, r := range append(n.reports["a"], n.reports["b"]...) {
		r.Log(log)
	}
	require.Contains(t, text.String(), "level=INFO msg=\"peer found\" node=a peer=b")
	require.Contains(t, text.String(), "level=WARN msg=\"peer has lost its disk")
	require.Contains(t, text.String(), "level=WARN msg=\"a peer reports that this node's data directory was wiped or replaced\" node=b peer=a")
}
