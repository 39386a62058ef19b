package greeting

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/groupname"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/wire"
)

// stored is the data directory of a gated node.
type stored struct {
	Directory
	lost    bool
	memory  []byte
	history []ID // the incarnations whose promises the directory keeps: the oracle
}

// gated is a node of a pair.
type gated struct {
	*Gate
	disk stored
	out  coterie.Outbox
}

// pair is the nodes a and b of group 1.
type pair struct {
	t        require.TestingT
	now      time.Time
	rand     *rand.PCG
	position uint64
	nodes    map[coterie.NodeID]*gated
}

// newPair returns two nodes that have met, and store each other's directories.
func newPair(t require.TestingT) *pair {
	p := &pair{t: t, now: time.Unix(1000, 0), rand: rand.NewPCG(1, 2), nodes: map[coterie.NodeID]*gated{}}
	p.start("a", stored{})
	p.start("b", stored{})
	p.talk()
	return p
}

func (p *pair) start(id coterie.NodeID, disk stored, settings ...Setting) *gated {
	disk.Group = 1
	disk.Start(p.rand)
	disk.history = append(slices.Clip(disk.history), disk.Incarnation())
	n := &gated{Gate: NewGate(Config{ID: id, Peers: []coterie.NodeID{"a", "b"}}), disk: disk}
	n.Say(disk.Directory, disk.lost, settings...)
	if disk.memory != nil {
		r := wire.NewReader(disk.memory)
		n.Restore(ReadMemory(&r))
		require.NoError(p.t, r.Done())
	}
	p.nodes[id] = n
	return n
}

// flush ends a batch of a node, and returns its messages.
func (p *pair) flush(id coterie.NodeID) []coterie.Envelope {
	n := p.nodes[id]
	m, changed := n.Flush(p.now, &n.out)
	if changed {
		n.disk.memory = m.Append(nil)
	}
	sends := n.out.Take().Send
	n.seal(sends)
	return sends
}

// sendHandshake carries the handshakes of a node, and reports whether it had any.
func (p *pair) sendHandshake(from coterie.NodeID) (sent bool) {
	for _, e := range p.flush(from) {
		n := p.nodes[e.To]
		_, err := n.Step(from, e.Payload, p.position, &n.out)
		require.NoError(p.t, err)
		sent = true
	}
	return sent
}

// talk carries handshakes until none is due.
func (p *pair) talk() {
	for range 20 {
		a := p.sendHandshake("a")
		if b := p.sendHandshake("b"); !a && !b {
			return
		}
	}
	require.Fail(p.t, "handshakes without end")
}

// sealed returns a message of b as it travels. The handshakes of its batch are lost.
func (p *pair) sealed() []byte {
	p.nodes["b"].out.Send("a", []byte("promise"))
	sends := p.flush("b")
	return sends[len(sends)-1].Payload
}

// verdict returns a's verdict on a message of b.
func (p *pair) verdict(payload []byte) Verdict {
	message, tag := Unwrap(payload)
	require.Equal(p.t, "promise", string(message))
	return p.nodes["a"].judge("b", tag)
}

// wait lets every handshake become due.
func (p *pair) wait() { p.now = p.now.Add(maxRetry * time.Second) }

// recoverDisk takes b one step on its way back, if it has heard that it needs one.
func (p *pair) recoverDisk(promises []ID) {
	switch b := p.nodes["b"]; {
	case b.disk.lost:
		p.prove(promises)
	case b.find("a").ours.Lost():
		b.disk.Disk, b.disk.lost = 0, true
		b.disk.Start(p.rand)
		b.Say(b.disk.Directory, true)
		p.flush("b")
	}
}

func (p *pair) prove(promises []ID) {
	b := p.nodes["b"]
	p.position++
	b.disk.lost, b.disk.history = false, append(slices.Clip(promises), b.disk.Incarnation())
	b.Prove(p.position)
}

// TestStaleNodeNeverCounts: b restarts on any directory that it ever had, a restarts too, and any handshake may be lost. A message of b
// counts only if its directory keeps the promises of the last incarnation that counted. In the end an intact directory counts.
func TestStaleNodeNeverCounts(t *testing.T) {
	testsize.Checks(t, 500, 100_000)
	rapid.Check(t, func(t *rapid.T) {
		p := newPair(t)
		copies, all := []stored{{}}, []ID(nil) // all: every incarnation so far
		counted := p.nodes["b"].disk.Incarnation()
		check := func() Verdict {
			b := p.nodes["b"]
			all = append(all, b.disk.Incarnation())
			v := p.verdict(p.sealed())
			if v == Open {
				require.Contains(t, b.disk.history, counted)
				require.False(t, b.disk.lost)
				counted = b.disk.Incarnation()
			}
			return v
		}
		starts := 0
		restart := func(t *rapid.T, disk stored) {
			if starts++; starts >= remembered {
				t.Skip("beyond the limit of a Directory")
			}
			p.start("b", disk)
		}
		t.Repeat(map[string]func(*rapid.T){
			"restart a":           func(*rapid.T) { p.flush("a"); p.start("a", p.nodes["a"].disk) },
			"restart b":           func(t *rapid.T) { restart(t, p.nodes["b"].disk) },
			"copy":                func(*rapid.T) { copies = append(copies, p.nodes["b"].disk) },
			"put back":            func(t *rapid.T) { restart(t, rapid.SampledFrom(copies).Draw(t, "copy")) },
			"a sends a handshake": func(*rapid.T) { p.wait(); p.sendHandshake("a") },
			"b sends a handshake": func(*rapid.T) { p.wait(); p.sendHandshake("b") },
			"lose":                func(*rapid.T) { p.flush("a") },
			"way back":            func(*rapid.T) { p.recoverDisk(all) },
			"":                    func(*rapid.T) { check() },
		})
		for range 4 {
			check()
			p.wait()
			p.talk()
			p.recoverDisk(all)
		}
		require.Equal(t, Open, check())
	})
}

func TestGateIsClosedUntilTheIncarnationHasGreeted(t *testing.T) {
	p := newPair(t)
	require.Equal(t, Open, p.verdict(p.sealed()))
	p.start("b", p.nodes["b"].disk)
	require.Equal(t, Unjudged, p.verdict(p.sealed()), "without an envelope: b has not heard a yet")
	p.sendHandshake("a") // the dropped message has made a ask
	require.Equal(t, Unjudged, p.verdict(p.sealed()), "with an envelope")
	p.now = p.now.Add(time.Second / asksPerRetry)
	p.talk()
	require.Equal(t, Open, p.verdict(p.sealed()))
}

func TestDroppedMessagesCauseFewHandshakes(t *testing.T) {
	p := newPair(t)
	p.start("b", p.nodes["b"].disk)
	handshakes := 0
	for range 1000 {
		p.now = p.now.Add(time.Millisecond)
		p.verdict(p.sealed())
		handshakes += len(p.flush("a"))
	}
	require.Equal(t, asksPerRetry, handshakes)
}

func TestPeerWithOtherSettingsIsRejected(t *testing.T) {
	p := newPair(t)
	p.start("a", p.nodes["a"].disk, Equal("Size", 1))
	p.start("b", p.nodes["b"].disk, Equal("Size", 2))
	p.talk()
	require.Equal(t, Refused, p.verdict(p.sealed()))
	p.start("b", p.nodes["b"].disk, Equal("Size", 1))
	p.talk()
	require.Equal(t, Open, p.verdict(p.sealed()))
}

// TestProvenDiskCountsAtAPeerThatWasAway: a second loss for the sake of a could leave the group without a majority.
func TestProvenDiskCountsAtAPeerThatWasAway(t *testing.T) {
	p := newPair(t)
	previous := p.nodes["b"].disk
	p.start("b", stored{lost: true})
	p.prove(nil)
	p.talk()
	require.Equal(t, Open, p.verdict(p.sealed()))
	p.start("a", p.nodes["a"].disk)
	p.start("b", previous)
	p.talk()
	require.Equal(t, Stale, p.verdict(p.sealed()))
}

// TestPromiseFromBeforeTheLossStaysStale: b votes, and hears the verdict in the same batch.
func TestPromiseFromBeforeTheLossStaysStale(t *testing.T) {
	p := newPair(t)
	b := p.start("b", stored{})
	p.talk()
	b.disk.Start(p.rand)
	b.Say(b.disk.Directory, true)
	promise := p.sealed()
	p.wait()
	p.talk()
	require.Equal(t, Unjudged, p.verdict(promise))
	require.Equal(t, Recovering, p.verdict(p.sealed()))
}

// TestStrangerWithTheNameOfAMemberDoesNotLockItOut: a wrong address leads an empty node, or a node of another group, to a.
func TestStrangerWithTheNameOfAMemberDoesNotLockItOut(t *testing.T) {
	for _, group := range []ID{0, 2} {
		p := newPair(t)
		stranger := Directory{Group: group}
		stranger.Start(p.rand)
		l := letter{Handshake: Handshake{Directory: stranger, Version: Version, Settings: []Setting{status{lost: true}.setting()}}}
		a := p.nodes["a"]
		_, err := a.Step("b", l.encode(), 0, &a.out)
		require.NoError(t, err)
		require.Equal(t, Open, p.verdict(p.sealed()))
		require.Equal(t, p.nodes["b"].disk.Directory, a.find("b").known)
	}
}

func TestBareMessageWithoutAHandshakeCountsOnlyWhileNothingIsKnown(t *testing.T) {
	p := newPair(t)
	a := p.nodes["a"]
	first := NewGate(Config{ID: "a", Peers: []coterie.NodeID{"b"}})
	first.Say(Passing(p.rand), false)
	require.Equal(t, Open, first.judge("b", 0))
	first.Say(a.disk.Directory, false)
	require.Equal(t, Unjudged, first.judge("b", 0), "it may be a wiped member")
}

func TestVisitorsAreBounded(t *testing.T) {
	p := newPair(t)
	a := p.nodes["a"]
	for i := range 1000 {
		require.Equal(t, Unjudged, a.judge(coterie.NodeID(fmt.Sprint(i)), 7))
	}
	require.Len(t, a.senders.all, 1+maxVisitors)
	require.Equal(t, Open, p.verdict(p.sealed()))
}

// TestGoldenFormatsOfTheGate pins the envelope, the status and the records. UPDATE_GOLDEN=1 writes the files of new formats.
func TestGoldenFormatsOfTheGate(t *testing.T) {
	own := status{lost: true, settled: true, proved: 300}
	setting := own.setting()
	memory := Memory{proved: 300, peers: []knownDirectory{{"b", goldenLetter().Directory, 200}}}
	guard := Record{owner: "a", directory: goldenLetter().Directory, lost: true, mark: 7, agreed: 8, memory: memory}
	for name, got := range map[string][]byte{
		"envelope1": (&Gate{tag: 0x01020304}).Envelope(nil), "standing1": setting.append(nil), "memory1": memory.Append(nil),
		"guard1": guard.Encode(), "label1": groupname.PrefixOf("prod"),
	} {
		file := filepath.Join("testdata", "golden", name)
		if os.Getenv("UPDATE_GOLDEN") == "1" {
			require.NoError(t, os.WriteFile(file, got, 0o600))
		}
		want, err := os.ReadFile(file)
		require.NoError(t, err)
		require.Equal(t, want, got, name)
	}
	require.Equal(t, own, statusOf(&Handshake{Settings: []Setting{setting}}))
	r := wire.NewReader(memory.Append(nil))
	require.Equal(t, memory, ReadMemory(&r))
	decoded, err := decodeRecord(guard.Encode())
	require.NoError(t, err)
	require.Equal(t, guard, decoded)
}

// TestOriginalBesideItsCopyIsToldSo: a copy of b's directory has run for a moment, and b has never stopped.
func TestOriginalBesideItsCopyIsToldSo(t *testing.T) {
	p := newPair(t)
	original := p.nodes["b"]
	p.start("b", original.disk)
	p.talk()
	p.nodes["b"] = original
	for range 2 {
		require.Equal(t, Open, p.nodes["b"].judge("a", p.nodes["a"].tag))
		require.NotEqual(t, Open, p.verdict(p.sealed()))
		p.wait()
		p.talk()
	}
	require.Equal(t, OlderDisk, original.find("a").ours)
	p.recoverDisk(nil)
	p.talk()
	p.recoverDisk(nil)
	p.talk()
	require.Equal(t, Open, p.verdict(p.sealed()))
}

func TestLateHandshakeOfAnEarlierStartIsNoLoss(t *testing.T) {
	p := newPair(t)
	a, b := p.nodes["a"], p.nodes["b"]
	b.Renew()
	late := p.flush("b")[0].Payload
	b = p.start("b", b.disk)
	for range 3 {
		p.talk()
		r, err := a.Step("b", late, 0, &a.out)
		require.NoError(t, err)
		require.Zero(t, r)
	}
	p.talk()
	require.Equal(t, SameDisk, b.find("a").ours)
	require.Equal(t, Open, p.verdict(p.sealed()))
}

func TestSameSeedAtEachStart(t *testing.T) {
	p := newPair(t)
	for range 4 {
		p.rand = rand.NewPCG(7, 7)
		p.start("b", p.nodes["b"].disk)
		p.talk()
	}
	p.start("a", p.nodes["a"].disk)
	p.talk()
	require.Equal(t, Open, p.verdict(p.sealed()))
}

// TestRestartsDoNotRenewAnOlderCopy: b never hears the verdict, and restarts more often than a directory remembers.
func TestRestartsDoNotRenewAnOlderCopy(t *testing.T) {
	p := newPair(t)
	copied := p.nodes["b"].disk
	p.start("b", copied)
	p.talk()
	for range 3 * remembered {
		copied = p.start("b", copied).disk
		p.sendHandshake("b")
		require.Equal(t, OlderDisk, p.nodes["a"].Disk("b"))
		p.flush("a")
		p.start("a", p.nodes["a"].disk)
	}
}

func TestRelayedMessageNeedsAnOpenAuthorAndSender(t *testing.T) {
	p := newPair(t)
	a, author := p.nodes["a"], p.nodes["b"].tag
	relayed := func(tag Tag) Verdict {
		policy := Policy[any, any]{Relayed: Always[any, any]}
		verdict, _ := policy.Admit(a.Gate, nil, "c", tag, nil)
		return verdict
	}
	require.Equal(t, Unjudged, relayed(author))
	relay := Handshake{Directory: Directory{Group: 1, Disk: 2, Incarnations: []ID{3}}, Settings: []Setting{status{}.setting()}}
	a.sender("c").judgeHandshake(&a.self.Directory, &relay, nil, false)
	require.Equal(t, Open, relayed(author))
	require.Equal(t, Unjudged, relayed(author+1))
	a.sender("c").judgeHandshake(&a.self.Directory, &relay, nil, true)
	require.Equal(t, Stale, relayed(author))
}

// TestProofOfANodeWithoutAGroupReplacesNoDirectory: the position may be of another group.
func TestProofOfANodeWithoutAGroupReplacesNoDirectory(t *testing.T) {
	p := newPair(t)
	a, directory := p.nodes["a"], Directory{}
	directory.Start(p.rand)
	l := letter{Handshake: Handshake{Directory: directory, Version: Version, Settings: []Setting{status{proved: 5}.setting()}}}
	_, err := a.Step("b", l.encode(), 0, &a.out)
	require.NoError(t, err)
	require.Equal(t, Stale, a.judge("b", directory.Tag()))
	require.Equal(t, p.nodes["b"].disk.Directory, a.Known("b"))

	l.Group, l.serial = 1, 1
	_, err = a.Step("b", l.encode(), 0, &a.out)
	require.NoError(t, err)
	require.Equal(t, Open, a.judge("b", directory.Tag()), "it has learned the Group since")
}

// TestHandshakeOfAStrangerEndsWithTheWrongAddress: the member has no reason to repeat the handshake by itself.
func TestHandshakeOfAStrangerEndsWithTheWrongAddress(t *testing.T) {
	p := newPair(t)
	member := p.nodes["b"]
	stranger := &gated{Gate: NewGate(Config{ID: "b", Peers: []coterie.NodeID{"a"}})}
	stranger.Say(Passing(p.rand), false)
	p.nodes["b"] = stranger
	p.talk()
	require.Equal(t, OtherDisk, p.nodes["a"].Disk("b"))
	p.nodes["b"] = member
	require.Equal(t, Open, p.verdict(p.sealed()))
	p.talk()
	require.Equal(t, SameDisk, p.nodes["a"].Disk("b"))
}
