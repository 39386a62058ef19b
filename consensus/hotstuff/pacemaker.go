package hotstuff

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie/consensus/internal/ledger"
)

// The paper leaves the pacemaker open. Here a replica wishes for the next view when a request has waited too long. It joins
// the wish of f+1 replicas, and enters a view when a quorum wishes for it. Until then it goes on voting, so a replica that
// was cut off neither deposes a good leader nor drops out.

// report is a replica's NEW-VIEW.
type report struct {
	view    uint64
	highest ledger.Statement
}

// onBeat proposes the next block, on a leader. Empty blocks follow a request until it is committed.
func (r *replica) onBeat() {
	if r.leader() != r.Me || r.collecting() {
		return
	}
	high := r.highest()
	if high.Round < r.view && !r.informed(high) {
		return
	}
	requests := r.Gather(high.Digest)
	if len(requests) == 0 && !r.unfinished(high) {
		if r.announced != high.Digest { // no proposal will carry the last certificate
			r.announced = high.Digest
			r.Send(ledger.All, ledger.Message{Certificate: high})
		}
		return
	}
	b := r.NewBlock(high.Height+1, r.view, high.Digest, requests)
	if r.safeNode(high) && compare(b.Statement(ledger.Confirm, r.view), r.voted) > 0 {
		r.Send(ledger.All, ledger.Message{Vote: r.vote(b), Certificate: high, Block: b})
	}
}

// informed reports whether a quorum has sent a NEW-VIEW with no higher certificate. No correct replica then has a higher lock.
func (r *replica) informed(high ledger.Certificate) bool {
	count := 0
	for _, report := range r.reports {
		if report.view == r.view && compare(report.highest, high.Statement) <= 0 {
			count++
		}
	}
	return count >= r.Quorum
}

// unfinished reports whether another block is needed: to commit requests, or to show that the new view works.
func (r *replica) unfinished(high ledger.Certificate) bool {
	return r.Tip().Round < r.view || slices.ContainsFunc(r.Branch(high.Digest), hasRequests)
}

func hasRequests(b *ledger.Block) bool { return len(b.Requests) > 0 }

// watchLeader wishes for the next view if a request has waited too long. It returns the deadline.
func (r *replica) watchLeader() time.Time {
	since, waiting := r.Waiting()
	if !waiting || r.wish > r.view {
		return time.Time{}
	}
	if r.entered.After(since) {
		since = r.entered
	}
	if deadline := since.Add(r.Backoff(r.view - r.Tip().Round)); r.Now.Before(deadline) {
		return deadline
	}
	r.wishFor(r.view + 1)
	return time.Time{}
}

func (r *replica) wishFor(view uint64) {
	if view > r.wish {
		r.wish = view
		r.save()
		r.sendWish(ledger.All)
		r.sendWish(r.Me)
	}
}

func (r *replica) sendWish(to int) {
	r.Send(to, ledger.Message{Vote: r.Vote(ledger.Statement{Phase: ledger.Wish, Round: r.wish})})
}

func (r *replica) onReceiveWish(v ledger.Vote) {
	r.wishes[v.Signature.From] = max(r.wishes[v.Signature.From], v.Round)
	r.wishFor(ledger.Reached(r.wishes, r.Faulty+1))
	r.enterView(ledger.Reached(r.wishes, r.Quorum))
}

// enterView is the paper's onNextSyncView.
func (r *replica) enterView(view uint64) {
	if view <= r.view {
		return
	}
	r.view, r.wish, r.entered = view, max(r.wish, view), r.Now
	r.Counts.Rounds++
	// A peer that knows the certificate of a dropped block also holds that block.
	r.Release(func(b *ledger.Block) bool { return b.Certificate.Phase == 0 && b.Digest != r.voted.Digest })
	r.save()
	r.SetLeader(r.leader(), view)
	r.sendNewView()
	r.Resubmit(r.leader())
}

func (r *replica) sendNewView() {
	high := r.highest()
	v := r.Vote(ledger.Statement{Phase: ledger.NewView, Round: r.view, Digest: high.Digest})
	r.Send(r.leader(), ledger.Message{Vote: v, Certificate: high})
}

func (r *replica) onReceiveNewView(from int, m ledger.Message) {
	if last := &r.reports[m.Vote.Signature.From]; m.Vote.Round >= last.view {
		*last = report{m.Vote.Round, m.Certificate.Statement}
	}
	r.onReceiveCertificate(from, m.Certificate)
}

func (r *replica) onReceiveCertificate(from int, c ledger.Certificate) {
	r.update(c)
	if compare(c.Statement, r.highest().Statement) > 0 {
		r.Fetch(from)
	}
}
