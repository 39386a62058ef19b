package replica

import (
	"bytes"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// Replicas that trust each other compare their results all the time. Some time after a command, the leader logs a claim:
//
//	claimMark | name of the leader | whether it follows verdicts | number of spans | spans
//
// Each claim ends a span of commands on all replicas, so a replica keeps only two running checksums. Under load, more commands
// enter the log before the claim does. Nobody can compare that span yet, and the next claim brings its whole checksum.
//
// A replica of release 7 takes a claim for a command of an expired session, and skips it.
const (
	claimMark = "\xffresults 01"
	// claimEvery is the least time between two claims.
	claimEvery = 30 * time.Second
)

// IsClaim reports whether an entry holds the checksums of a leader.
func IsClaim(entry []byte) bool { return bytes.HasPrefix(entry, []byte(claimMark)) }

// span sums up the commands between two claims. After a snapshot it begins later, because no snapshot holds a checksum.
type span struct {
	first, last uint64 // the indexes of its first and last command; 0 if it is empty
	results     uint64 // the checksum of the results
	verdicts    uint64 // the checksum of the indexes that Validate has rejected
	rejected    uint64 // the newest of these indexes, or 0

	unchecked bool // it has a verdict that this run has replayed after a crash; no claim holds this field
}

func (s *span) add(o outcome) {
	if s.first == 0 {
		s.first = o.index
	}
	s.last = o.index
	s.unchecked = s.unchecked || o.unchecked
	s.results += scramble(o.hash + o.index)
	if o.rejected {
		s.verdicts += scramble(o.index)
		s.rejected = o.index
	}
}

// scramble is the finalizer of SplitMix64. Without it, two results that have changed places would give the same sum.
func scramble(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// compare tells the known differences of two spans. Spans with different ends prove nothing.
func (s *span) compare(other span) (results, verdicts bool) {
	switch {
	case s.last != other.last:
		return false, false
	case s.first == other.first:
		return s.results != other.results, s.verdicts != other.verdicts
	}
	// One side has begun at a snapshot. Only the newest rejection can be compared, if it lies in the common part.
	inCommon := max(s.rejected, other.rejected) >= max(s.first, other.first)
	differs := inCommon && s.rejected != other.rejected
	return differs, differs
}

// claim is the entry with the checksums of a leader.
type claim struct {
	leader   coterie.NodeID
	verdicts bool // the state machine of the leader has a ValidateVersion, and the leader attests its verdicts
	spans    []span
}

func (c *claim) encode() []byte {
	b := wire.AppendString([]byte(claimMark), c.leader)
	b = wire.AppendBool(b, c.verdicts)
	b = wire.AppendUvarint(b, uint64(len(c.spans)))
	for _, s := range c.spans {
		b = wire.AppendUvarint(wire.AppendUvarint(b, s.first), s.last)
		b = wire.AppendUint64(wire.AppendUint64(b, s.results), s.verdicts)
		b = wire.AppendUvarint(b, s.rejected)
	}
	return b
}

func decodeClaim(entry []byte) (c claim, ok bool) {
	rest, ok := bytes.CutPrefix(entry, []byte(claimMark))
	if !ok {
		return c, false
	}
	r := wire.NewReader(rest)
	c.leader = coterie.NodeID(r.String())
	c.verdicts = r.Bool()
	for range r.Count(19) {
		c.spans = append(c.spans, span{first: r.Uvarint(), last: r.Uvarint(), results: r.Uint64(), verdicts: r.Uint64(), rejected: r.Uvarint()})
	}
	return c, r.Done() == nil
}

// audit holds the checksums that no claim has covered. A nil *audit follows nothing.
type audit struct {
	ended span // the span before the last claim, if that claim has not covered it
	open  span // the span behind the last claim

	propose func(entry []byte)
	timer   *time.Timer // nil unless this node waits for its next claim
}

// add leaves out ticks. Otherwise a group whose only entries are ticks would log claims too.
func (u *audit) add(command []byte, o outcome) {
	if u != nil && len(command) > 0 {
		u.open.add(o)
	}
}

func (u *audit) restored() {
	if u != nil {
		u.ended = span{}
		u.open = span{}
	}
}

func (u *audit) isEmpty() bool { return u.ended.last == 0 && u.open.last == 0 }

func (u *audit) spans() (spans []span) {
	for _, s := range [...]span{u.ended, u.open} {
		if s.last != 0 {
			spans = append(spans, s)
		}
	}
	return spans
}

// cut ends the open span at a claim.
func (u *audit) cut(c claim) {
	u.ended = u.open
	u.open = span{}
	for _, s := range c.spans {
		if s.last == u.ended.last {
			u.ended = span{}
		}
	}
	u.disarm()
}

func (u *audit) disarm() {
	if u != nil && u.timer != nil {
		u.timer.Stop()
		u.timer = nil
	}
}

// Audit makes the replica compare its results with the leader's. The function propose logs an entry, which must reach
// [Applier.TakeClaim] and no state machine. A lost proposal is repeated. Call Audit before the first entry, and not in a simulation.
func (a *Applier) Audit(propose func(entry []byte)) { a.cfg.Machine.audit = &audit{propose: propose} }

// scheduleClaim sets the timer of a leader that has unclaimed results.
func (a *Applier) scheduleClaim() {
	u := a.cfg.Machine.audit
	if u == nil || u.timer != nil || u.isEmpty() || !a.cfg.Leader.Leads() {
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(claimEvery, func() {
		a.Put(func() {
			if u.timer == timer { // otherwise a claim has come in between
				a.proposeClaim()
			}
		})
	})
	u.timer = timer
}

func (a *Applier) proposeClaim() {
	m := a.cfg.Machine
	m.audit.disarm()
	if !m.audit.isEmpty() && a.cfg.Leader.Leads() {
		// Suppose that all replicas crash, and restart with an edited Validate. If the leader attested the verdicts of its replay,
		// the program that has decided these entries could never start again.
		attests := m.results != nil && !m.audit.ended.unchecked && !m.audit.open.unchecked
		c := claim{leader: a.cfg.Node, verdicts: attests, spans: m.audit.spans()}
		m.audit.propose(c.encode())
	}
}

// TakeClaim compares the own results with an entry, if that entry is a claim. Call it within Machine.Advance. An error is final.
//
// Results also differ after a harmless change of an error text, and a stop would take a healthy group down. So such a difference
// is only reported. Another verdict of Validate means that this replica has dropped a write, or has executed a rejected write.
func (a *Applier) TakeClaim(entry []byte) error {
	m := a.cfg.Machine
	c, ok := decodeClaim(entry)
	if !ok || m.audit == nil {
		return nil
	}
	for _, own := range m.audit.spans() {
		for _, theirs := range c.spans {
			results, verdicts := own.compare(theirs)
			if verdicts && c.verdicts && m.results != nil {
				if err := a.rejectVerdicts(own, c.leader); err != nil {
					return err
				}
			}
			if results {
				a.reportResults(own.first, own.last, c.leader)
			}
		}
	}
	m.audit.cut(c)
	return nil
}

// rejectVerdicts returns the error for a span whose verdicts differ from the logged ones, unless the operator has waived the check.
func (a *Applier) rejectVerdicts(own span, leader coterie.NodeID) error {
	m := a.cfg.Machine
	r := m.results
	if r.waived && !m.last.After(r.started) {
		a.keeper.demand() // without a snapshot behind this entry, the next start would stop here
		return nil
	}
	remedy := verdictRemedy
	switch {
	// A restart would restore the wrong state, and could not compare the entries in it.
	case r.hasSnapshotSince(own.first):
		a.markDiverged()
		remedy = divergedRemedy
	// Without settings the next start would waive the check.
	case r.fresh:
		a.storeLabels()
	}
	return fmt.Errorf("%s: kv.Config.Validate gives a command among the entries %d to %d another verdict than the leader %s has logged: %s",
		a.cfg.Directory.Package, own.first, own.last, leader, remedy)
}

// reportResults reports that the results of some entries differ from the results that a node has had.
func (a *Applier) reportResults(first, last uint64, peer coterie.NodeID) {
	if a.warnings.Due(claimMark) {
		a.cfg.Log.Error("the results of this replica differ from the results of the peer; "+
			`unless a deploy has changed only the text of a result, follow "Compare the states of the replicas" in docs/groups.md`,
			"replica", a.cfg.Node, "peer", peer, "from", first, "through", last)
	}
	if a.cfg.ResultsDiffer != nil {
		a.cfg.ResultsDiffer(last, peer)
	}
}
