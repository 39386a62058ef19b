package primary

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// byMember holds a number for each member.
type byMember [part.MaxMembers]uint64

type leadership struct {
	start        uint64   // the length of the view's first log
	joined       part.Set // these members have saved that log
	established  bool     // they are a majority, so that log is committed
	sent         uint64
	saved        byMember // the length of each log
	pendingBytes int      // the size of the entries that are not emitted

	round     uint64 // numbers the heartbeats, and the Prepares that follow a read
	roundDue  bool
	answered  byMember
	confirmed uint64 // the newest round that a majority has answered
	reads     part.Reads
}

// ofMajority returns the highest number that a majority has reached.
func (r *Replica) ofMajority(numbers byMember) uint64 {
	n := len(r.Roster.IDs)
	slices.Sort(numbers[:n])
	return numbers[n-r.Roster.Majority()]
}

func (r *Replica) becomePrimary() {
	last := r.log.last()
	_, pending := r.log.page(r.emitted, last, math.MaxInt)
	r.Transfer.Abort()
	r.role = role{primary: r.Roster.Self, lead: &leadership{start: last, sent: last, roundDue: true, pendingBytes: pending}}
	r.saveNormal()
	r.extend()
}

func (r *Replica) saveNormal() {
	r.normal = r.view
	r.out.Save(r.Report(views))
}

// Propose appends a command, if this replica is the primary of an established view.
func (r *Replica) Propose(now time.Time, id uint64, command []byte) {
	var err error
	switch {
	case len(command) > maxCommandBytes:
		err = fmt.Errorf("%w: an entry of %d bytes is over the limit of %d", coterie.ErrTooLarge, len(command), maxCommandBytes)
	case r.lead == nil || !r.lead.established:
		err = &coterie.NotLeaderError{Leader: r.leader()}
	case r.lead.pendingBytes >= maxPendingBytes:
		err = fmt.Errorf("%w: %d bytes of entries wait for a commit", coterie.ErrOverloaded, r.lead.pendingBytes)
	default:
		r.lead.pendingBytes += len(command) + entryOverhead
		r.log.add(consensus.Entry{ID: id, Term: r.view, Command: command})
		return
	}
	r.advance(now)
	r.out.Emit(consensus.Rejected{ID: id, Err: err})
}

// abandonProposals answers the open proposals. The entries of the current batch are not saved yet, so they leave the log.
func (r *Replica) abandonProposals() {
	for index := r.emitted + 1; index <= r.log.last(); index++ {
		if e := r.log.at(index); e.ID != 0 {
			r.out.Emit(consensus.Rejected{ID: e.ID, Err: coterie.ErrUnknownOutcome})
			e.ID = 0
		}
	}
	r.log.truncate(r.lead.sent)
}

func (r *Replica) sendPrepares() {
	l := r.lead
	if l.roundDue {
		l.round++
	}
	for l.roundDue || l.sent < r.log.last() {
		m := r.pageAfter(Prepare, l.sent)
		m.Start, m.Round = l.start, l.round
		l.sent, l.roundDue = m.last(), false
		payload := m.Encode()
		if len(m.Entries) > 0 {
			r.out.Save(payload)
		}
		wrapped := r.Roster.Wrap(payload)
		for member, id := range r.Roster.IDs {
			switch {
			case member == r.Roster.Self:
				r.send(member, Message{Kind: PrepareOK, Normal: r.view, Index: l.sent, Round: l.round})
			case l.established && r.Roster.Trusted().Has(member):
				r.out.SendEarly(id, wrapped) // a primary that loses these entries in a crash never leads this view again
			default:
				r.Roster.Send(member, payload)
			}
		}
	}
}

func (r *Replica) handlePrepareOK(from int, m *Message) {
	l := r.lead
	if m.Index > l.sent || m.Round > l.round {
		return
	}
	if m.Normal == r.view {
		l.joined, l.saved[from] = l.joined.With(from), max(l.saved[from], m.Index)
		l.established = l.joined.Len() >= r.Roster.Majority()
		r.commit = max(r.commit, r.ofMajority(l.saved))
	}
	if m.Round > l.answered[from] {
		l.answered[from] = m.Round
		if round := r.ofMajority(l.answered); round > l.confirmed {
			l.confirmed = round
			r.extend()
		}
	}
	if l.established {
		l.reads.Confirmed(l.confirmed, r.answerRead)
	}
}
