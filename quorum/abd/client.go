package abd

import (
	"bytes"
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/quorum"
)

// query begins the first round: it asks a read quorum for its registers.
func (c *Core) query(now time.Time, op *operation) {
	c.begin(op, c.cfg.System.Read())
	op.request = message{kind: msgQuery, round: c.round, key: op.key, wantValue: !op.write}.encode()
	c.ask(now, op)
}

// writeBack begins the second round: a write quorum stores the chosen register.
func (c *Core) writeBack(now time.Time, op *operation) {
	c.begin(op, c.cfg.System.Write())
	op.storing = true
	op.request = message{kind: msgStore, round: c.round, key: op.key, register: op.chosen}.encode()
	c.ask(now, op)
}

// begin gives the operation a new round. Only answers to this round count.
func (c *Core) begin(op *operation, responses quorum.System) {
	c.endRound(op)
	c.round++
	op.tally, op.asked = quorum.NewTally(responses, c.round), 0
	c.rounds[c.round] = op
}

// repeatRounds discards the responses to the rounds in progress, and asks again. See recovery.go.
func (c *Core) repeatRounds() {
	for _, id := range slices.Sorted(maps.Keys(c.pending)) {
		if op := c.pending[id]; op.storing {
			c.writeBack(c.now, op)
		} else {
			op.reports = nil
			c.query(c.now, op)
		}
	}
}

// end removes the operation.
func (c *Core) end(op *operation) {
	c.endRound(op)
	delete(c.pending, op.id)
}

// endRound stops asking. A server whose link was full for the whole round never gets the request.
func (c *Core) endRound(op *operation) {
	delete(c.rounds, op.tally.Ballot())
	for _, id := range c.nodes {
		c.links[id].Withdraw(op.tally.Ballot())
	}
}

// ask offers the request of the current round to all servers that have not answered it. With Config.Hedge, the first
// call asks only a quorum.
func (c *Core) ask(now time.Time, op *operation) {
	if c.cfg.Hedge > 0 && op.asked == 0 {
		c.askFew(op)
		c.resendAt(now.Add(c.cfg.Hedge), op)
		return
	}
	if op.asked != 0 {
		c.demote(op)
	}
	for _, id := range c.nodes {
		if _, answered := op.tally.Answered(id); !answered {
			c.request(id, op)
		}
	}
	c.resendAt(now.Add(c.cfg.Resend), op)
}

// request sends the request of the current round, unless a copy is in flight, or the server may belong to another group.
func (c *Core) request(to coterie.NodeID, op *operation) {
	if !c.inGroup(to) {
		return
	}
	link := c.links[to]
	if link.Offer(c.now, op.tally.Ballot(), len(op.request)) {
		c.out.SendEarly(to, op.request)
	}
	switch id, due := link.Probe(c.now); {
	case !due:
	case (op.write || op.storing) && link.ServesAsProbe(op.tally.Ballot(), len(op.request)):
		c.out.SendEarly(to, op.request)
	default:
		c.out.SendEarly(to, message{kind: msgQuery, round: id}.encode())
	}
}

// responded sends a server the requests that its response has shown to be lost, or has made room for.
func (c *Core) responded(from coterie.NodeID, round uint64) {
	link := c.links[from]
	if link == nil {
		return
	}
	link.Responded(c.now, round)
	for round := range link.Due() {
		if op := c.rounds[round]; op != nil {
			if _, answered := op.tally.Answered(from); !answered {
				c.request(from, op)
			}
		}
	}
}

// askFew asks the first servers that form a quorum.
func (c *Core) askFew(op *operation) {
	system := c.cfg.System.Read()
	if op.storing {
		system = c.cfg.System.Write()
	}
	for _, id := range c.nodes {
		c.request(id, op)
		if op.asked |= system.Set(id); system.IsQuorum(op.asked) {
			return
		}
	}
}

// demote moves the servers that were asked first and have not answered to the end of the order.
func (c *Core) demote(op *operation) {
	var late []coterie.NodeID
	prompt := c.nodes[:0]
	for _, id := range c.nodes {
		_, answered := op.tally.Answered(id)
		if !answered && op.asked&c.cfg.System.Set(id) != 0 {
			late = append(late, id)
		} else {
			prompt = append(prompt, id)
		}
	}
	c.nodes = append(prompt, late...)
}

// resendAt records the time at which to ask again. The times may be out of order, because two intervals are in use.
func (c *Core) resendAt(at time.Time, op *operation) {
	c.retries = append(c.retries, retry{at, op.tally.Ballot()})
	for i := len(c.retries) - 1; i > 0 && c.retries[i-1].at.After(at); i-- {
		c.retries[i-1], c.retries[i] = c.retries[i], c.retries[i-1]
	}
}

// reported handles a server's response to the first round.
func (c *Core) reported(now time.Time, from coterie.NodeID, m message) {
	op := c.rounds[m.round]
	if op == nil || op.storing {
		return
	}
	if _, again := op.tally.Answered(from); again || !c.cfg.System.Read().Has(from) {
		return
	}
	op.reports = append(op.reports, report{from, m.register})
	if op.tally.Add(from, true) != quorum.Won {
		return
	}
	if op.write {
		c.chooseTimestamp(op)
		c.writeBack(now, op)
		return
	}
	c.chooseValue(now, op)
}

// chooseTimestamp chooses a timestamp greater than the timestamp of every completed write. In this quorum, at least
// Faulty+1 honest servers have each completed write. For this reason it takes the highest number that Faulty+1 servers
// have reached. This number is high enough, and an honest server has reported it or a higher one: Byzantine servers
// cannot use up the numbers.
func (c *Core) chooseTimestamp(op *operation) {
	slices.SortFunc(op.reports, func(a, b report) int { return b.at.compare(a.at) })
	seq := op.reports[min(c.cfg.Faulty, len(op.reports)-1)].at.seq
	c.lastSeq = max(c.lastSeq, seq) + 1
	op.chosen.at = timestamp{seq: c.lastSeq, writer: c.cfg.ID, nonce: c.nonce}
}

// chooseValue chooses the newest register that more than Faulty servers report alike. At least one of them is honest.
// For an atomic read, a write quorum stores the register first, so that no later read returns an older value. Without
// this second round, a read can return a value that only a minority holds. The next read can then return the previous
// value (CASSANDRA-12126).
func (c *Core) chooseValue(now time.Time, op *operation) {
	found, attested := register{}, false
	for _, r := range op.reports {
		if alike(op.reports, r.register) > c.cfg.Faulty && (!attested || r.at.after(found.at)) {
			found, attested = r.register, true
		}
	}
	if !attested {
		c.end(op)
		c.out.Emit(ReadDone{ID: op.id, Rounds: 1, Err: ErrConcurrent})
		return
	}
	op.chosen = found
	if c.cfg.Form == Atomic && !c.atRest(op) {
		c.writeBack(now, op)
		return
	}
	c.end(op)
	c.out.Emit(ReadDone{ID: op.id, Value: found.value, Rounds: 1})
}

// atRest reports whether a write quorum holds the chosen register. Then the second round is unnecessary. A register
// that was never written is at rest on all servers.
func (c *Core) atRest(op *operation) bool {
	write := c.cfg.System.Write()
	var holders quorum.Set
	for _, r := range op.reports {
		if r.at == op.chosen.at {
			holders |= write.Set(r.from)
		}
	}
	return op.chosen.at == timestamp{} || write.IsQuorum(holders)
}

func alike(reports []report, r register) (n int) {
	for _, other := range reports {
		if other.at == r.at && bytes.Equal(other.value, r.value) {
			n++
		}
	}
	return n
}

// stored handles a server's response to the second round.
func (c *Core) stored(_ time.Time, from coterie.NodeID, m message) {
	op := c.rounds[m.round]
	if op == nil || !op.storing || op.tally.Add(from, true) != quorum.Won {
		return
	}
	c.end(op)
	if op.write {
		c.out.Emit(WriteDone{ID: op.id})
		return
	}
	c.out.Emit(ReadDone{ID: op.id, Value: op.chosen.value, Rounds: 2})
}
