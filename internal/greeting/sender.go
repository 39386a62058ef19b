package greeting

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// Verdict is the state of a peer's incarnation. The package comment shows the transitions.
type Verdict uint8

// The verdicts. A [Policy] says which messages pass under each of them.
const (
	Unjudged   Verdict = iota // the sender's incarnation has not sent a handshake yet; the Gate asks it to
	Open                      // the message counts
	Refused                   // the sender's settings do not fit
	Stale                     // this node knows a later directory of the sender, and the sender may not have heard so
	Recovering                // the sender has saved that its disk does not count, and waits for the protocol's proof
)

// Lost reports whether the sender may have lost data that it acknowledged.
// Its vote could then elect a leader without that data.
func (v Verdict) Lost() bool { return v == Stale || v == Recovering }

// sender holds the verdict on one member or visitor. A handshake that is not accepted ends the admission of its own incarnation,
// and of no other incarnation.
type sender struct {
	id              coterie.NodeID
	said            Handshake // its newest handshake that was not of another group
	usesEnvelopes   bool      // it reads envelopes, and sends them
	tag             Tag       // the tag of said; 0 before the first handshake
	verdict         Verdict   // the verdict on said
	admitted        Tag       // the last incarnation that was Open; it may still run, beside a stranger with its name
	mayOmitEnvelope bool      // it may not know yet that this node's directory has an identity
	noHandshake     bool      // it has spoken without a handshake; see Gate.NoteMissingHandshake

	history directoryHistory
	probe   probe

	ask   bool      // a message was dropped in this batch
	asked time.Time // the time of the last handshake for that reason
}

// judgeHandshake notes a handshake, and the verdict on its incarnation. own is this node's directory.
//
// Only Open lets the sender vote. With other settings, its quorums may not meet this node's quorums. With a lost disk, it could
// elect a leader without an entry that it has acknowledged.
func (s *sender) judgeHandshake(own *Directory, said *Handshake, rejected error, stale bool) {
	theirs := statusOf(said)
	// The exception ends with the peer's incarnation, because the vote of a wiped peer has no envelope either; see Gate.judgeBare.
	s.mayOmitEnvelope = own.Disk == 0 || (s.mayOmitEnvelope && s.tag == said.Tag())
	s.said = *said
	s.usesEnvelopes = said.usesEnvelopes()
	s.tag = said.Tag()
	switch {
	case rejected != nil:
		s.verdict = Refused
	case theirs.lost:
		s.verdict = Recovering
	case stale:
		s.verdict = Stale
	default:
		s.verdict = Open
		s.admitted = s.tag
		return
	}
	// Otherwise the handshake of a later incarnation would let the late messages of this one pass again.
	// Among them may be the vote of a lost disk, which lacks acknowledged writes.
	if s.admitted == s.tag {
		s.revoke()
	}
}

// deferVerdict notes the handshake of a lost disk that may be late. Its messages wait until its directory is the known one.
// Otherwise that disk could be proved and acknowledge writes, while this node would still accept the previous disk.
func (s *sender) deferVerdict(own *Directory, said *Handshake, rejected error) {
	s.judgeHandshake(own, said, rejected, true)
	if s.verdict == Recovering {
		s.verdict = Unjudged
	}
}

// judgeEnvelope returns the verdict on the incarnation that a message names.
//
// A verdict on one incarnation says nothing about another. Suppose that b is Open and is then wiped, and its new handshake is lost.
// Under the old verdict, the empty b could vote.
func (s *sender) judgeEnvelope(tag Tag) Verdict {
	switch tag {
	case s.tag:
		s.requireEnvelopes()
		return s.verdict
	case s.admitted:
		return Open
	}
	return Unjudged
}

func (s *sender) revoke() { s.admitted = 0 }

// forgetHandshake keeps only the facts about the incarnation that has counted.
func (s *sender) forgetHandshake() {
	*s = sender{id: s.id, admitted: s.admitted, history: directoryHistory{since: s.history.since}}
}

// senderTable holds a sender for each member, and for a bounded number of visitors. It never evicts a member.
type senderTable struct {
	all      []*sender                  // the oldest first
	index    map[coterie.NodeID]*sender // nil without Config.Clients: a search among a few members is faster
	visitors int                        // the bound
	asking   bool                       // a sender has ask
}

// maxVisitors bounds the senders that are not members, as far as this node knows. A new leader can be one.
const maxVisitors = 64

func newSenderTable(clients int) senderTable {
	t := senderTable{visitors: max(maxVisitors, clients)}
	if clients > 0 {
		t.index = map[coterie.NodeID]*sender{}
	}
	return t
}

func (t *senderTable) find(id coterie.NodeID) *sender {
	if t.index != nil {
		return t.index[id]
	}
	for _, s := range t.all {
		if s.id == id {
			return s
		}
	}
	return nil
}

// add adds a node that the table lacks. It may take the place of the oldest visitor.
func (t *senderTable) add(id coterie.NodeID, members *Peers) *sender {
	if len(t.all) >= members.Len()+t.visitors {
		// An evicted member would lose its history, and an outdated proof could let its older copy vote; see Gate.mayReplaceDirectory.
		oldest := slices.IndexFunc(t.all, func(s *sender) bool { return !members.Has(s.id) })
		delete(t.index, t.all[oldest].id)
		t.all = slices.Delete(t.all, oldest, oldest+1)
	}
	s := &sender{id: id}
	t.all = append(t.all, s)
	if t.index != nil {
		t.index[id] = s
	}
	return s
}

// ask notes that a sender should get another handshake.
func (t *senderTable) ask(s *sender) {
	s.ask = true
	t.asking = true
}

// takeAsked returns the senders that need a handshake now. It drops the request for a sender that got a handshake within the pause.
func (t *senderTable) takeAsked(now time.Time, pause time.Duration) (ids []coterie.NodeID) {
	t.asking = false
	for _, s := range t.all {
		if s.ask && now.Sub(s.asked) >= pause {
			s.asked = now
			ids = append(ids, s.id)
		}
		s.ask = false
	}
	return ids
}
