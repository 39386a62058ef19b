package signed

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
)

// A replica that has lost its journal may contradict its earlier votes, so it is one of the f faulty replicas. Two such replicas
// of four could fork the history. Therefore a replica drops the votes of a peer whose later directory it knows, until that peer's
// protocol has proved that the forgotten votes cannot matter. All other messages pass, because they carry their own proofs.
//
// The letters of the gate travel in the announcements. A Core that runs without a Node has no gate: it cannot generate an identity.

var (
	errPeerLost = errors.New("its votes count again when it has proved itself up to date; that needs a quorum of other replicas")
	errOwnLoss  = errors.New("this replica has lost its disk or runs on an older copy, unless the peer is faulty; " +
		`see "Lost disks in other groups" in docs/groups.md`)
)

// gate is the greeting.Gate of a replica, with its record. It gets only fresh letters with the signature of their sender. So a
// replica can lie about its own directory alone, and each replica judges its peers by their own words. The signatures also name the group.
type gate struct {
	*greeting.Gate
	record  greeting.Record
	backlog greeting.Backlog
	source  rand.Source
	letters coterie.Outbox   // the handshakes, before they are signed
	refused []coterie.NodeID // the peers whose newest handshake is rejected
}

// limitsPending is the mark in the record of a replica whose limits are not agreed yet; see Terms.bootstrapping. The mark is 0 afterwards.
// Release 7 wrote the record only then.
const limitsPending = 1

func (g *gate) start() {
	if !g.record.HasIdentity() {
		g.record.SetMark(limitsPending)
	}
	g.record.Start(g.Gate, g.source, g.say)
	g.ExpectEnvelopes()
	g.SetSettled(g.limitsAgreed())
}

func (g *gate) limitsAgreed() bool { return g.record.HasIdentity() && g.record.Mark() != limitsPending }

func (g *gate) agreeOnLimits() {
	g.record.SetMark(0)
	g.SetSettled(true)
}

func (g *gate) say() { g.Say(g.record.Directory(), false, greeting.AsNode()) }

// proveAgain makes each proof later than the last one, so that repeated proofs convince a peer that is ahead.
func (g *gate) proveAgain(position uint64) { g.Prove(max(position, g.Proved()) + 1) }

// takeLetters returns the letters that are due, a record to save before they leave, and the time of the next call.
func (g *gate) takeLetters(now time.Time) coterie.Ready {
	g.record.Remember(g.Flush(now, &g.letters))
	if g.record.Unsaved() {
		g.letters.Save(g.record.Take())
	}
	return g.letters.Take()
}

// Run adds the duties of a Node, before the replay: the gate, and the limits of the driver's sessions. With accept the
// replica answers each accusation by a proof without a reason.
//
// The source must not come from a seed of the user, which may be the same for an empty directory and for the lost one.
func (t *Terms) Run(driver consensus.Config, accept bool, source rand.Source) {
	t.own.sessions = sessionLimits(driver)
	t.own.sessionsSignature = t.group.Sign(t.key, sessionsText(t.own.sessions))
	t.peers[t.me].said = t.own
	id := t.group.IDs[t.me]
	t.gate = &gate{
		Gate:   greeting.NewGate(greeting.Config{ID: id, Peers: t.group.IDs}),
		record: greeting.NewRecord(id),
		source: source,
	}
	t.own.incarnation, t.accept = source.Uint64(), accept
	if accept {
		t.out.Emit(replica.Warning{Text: "Config.AcceptJournal is set, so this node counts even if it has lost data; unset it for the next start"})
	}
}

// refusedByGate returns an error if the gate rejects so many peers that the others are no quorum.
func (t *Terms) refusedByGate() error {
	if t.gate == nil || len(t.group.IDs)-len(t.gate.refused) >= t.group.Quorum {
		return nil
	}
	return fmt.Errorf("call refused, because %d replicas are rejected: %w", len(t.gate.refused), t.gate.Refusal(t.gate.refused[0]))
}

// Restore takes a record for which greeting.IsRecord reports true.
func (t *Terms) Restore(record []byte) error {
	if t.gate == nil {
		return nil
	}
	return t.gate.record.Replay(record)
}

// Save saves the record of the gate again, because the Core releases its older records.
func (t *Terms) Save() {
	if t.gate != nil && t.gate.record.HasIdentity() {
		t.out.Save(t.gate.record.Encode())
	}
}

// Counts reports whether a vote of a replica counts. The payload is still in its envelope.
func (t *Terms) Counts(from int, payload []byte) bool {
	return t.gate == nil || t.gate.backlog.Admit(t.gate.Gate, t.group.IDs[from], payload) == greeting.Open
}

// StepEarly gives step the votes that have waited for the last announcement. Call it after Step.
func (t *Terms) StepEarly(step func(payload []byte) error) (err error) {
	early := t.early
	t.early = nil
	for _, payload := range early {
		err = cmp.Or(err, step(payload))
	}
	return err
}

// Accusers returns the number of peers that wait for a proof from this replica. Up to f of them may lie.
func (t *Terms) Accusers() int {
	if t.gate == nil || t.accept {
		return 0
	}
	return t.gate.Accusers()
}

// Prove tells the peers that no forgotten vote of this replica can matter any more. The replica has executed through a position.
func (t *Terms) Prove(position uint64) {
	if t.gate != nil {
		t.gate.proveAgain(position)
	}
}

// Take takes the effects of a batch from the Outbox, and names this incarnation in the messages. Call it last in each Ready.
func (t *Terms) Take() coterie.Ready {
	if t.gate == nil {
		return t.out.Take()
	}
	return t.gate.Seal(t.out.Take())
}

// takeLetter passes the letter in a fresh announcement to the gate.
func (t *Terms) takeLetter(from int, letter []byte, position uint64) error {
	if t.gate == nil || len(letter) == 0 {
		return nil
	}
	r, err := t.gate.Step(t.group.IDs[from], letter, position, &t.gate.letters)
	t.early = t.gate.backlog.Take(t.gate.Gate, t.group.IDs[from])
	t.gate.refused = slices.DeleteFunc(slices.Clone(t.group.IDs), func(id coterie.NodeID) bool { return t.gate.Refusal(id) == nil })
	if r.News && r.Err != nil {
		t.out.Emit(replica.Warning{Text: "peer refused", Peer: r.Peer, Err: r.Err})
	}
	if r.News && r.Disk.Lost() && t.gate.Verdict(r.Peer) != greeting.Open {
		t.out.Emit(replica.Warning{Text: "peer has lost its disk, or runs on an older copy", Peer: r.Peer, Err: errPeerLost})
	}
	if r.News && r.Ours.Lost() {
		t.out.Emit(replica.Warning{Text: "peer knows a later directory of this replica", Peer: r.Peer, Err: errOwnLoss})
	}
	if t.accept && t.gate.Accusers() > 0 {
		t.gate.proveAgain(position)
	}
	return err
}

// postLetters puts the new letters of the gate into the announcements.
func (t *Terms) postLetters(r coterie.Ready) {
	for _, record := range r.Save {
		t.out.Save(record)
	}
	for _, e := range r.Send {
		for i, id := range t.group.IDs {
			if p := &t.peers[i]; id == e.To {
				p.letter, p.payload, p.due = e.Payload, nil, true
			}
		}
	}
	t.out.Wake(r.Wake)
}
