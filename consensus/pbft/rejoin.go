package pbft

import (
	"bytes"
	"slices"

	"github.com/coterie-go/coterie/consensus/internal/signed"
	"github.com/coterie-go/coterie/internal/wire"
)

// A replica that has lost its journal has forgotten its votes. It waits until they cannot matter, as in the recovery of the
// TOCS version. Its bounds come from certificates, so no faulty replica can lower them.
//
//  1. It proposes a command that never existed before. A quorum commits that probe with a number s, in a view v.
//  2. Each checkpoint from before the loss is below s, so each forgotten vote is below s+L. The replica fills the log until a
//     checkpoint from s+L on is stable. Its VIEW-CHANGE need not list those votes then.
//  3. No quorum had left v before the loss. So the replica had voted in no later view, and had asked for v+1 at most. It keeps
//     that possible promise: it leaves v, and votes again from v+1 on.

// rejoining is the progress of a replica that has lost its journal. It knows of the loss from Config.Rejoin, or from f+1 peers.
// Fewer peers could lie, and so keep a correct replica from voting. The zero value is a replica that has its journal.
type rejoining struct {
	probe   []byte // nil unless the replica is rejoining
	asked   bool   // the probe is among the own requests
	horizon uint64 // s+L; 0 until the probe is executed
	view    uint64 // v
}

// rejoined is an event: the replica votes again.
type rejoined struct{}

// forgetful is an event: the log holds requests of this replica that its journal lacks. They carry its own signature.
type forgetful struct{}

// probeBytes is more than the length of a probe.
const probeBytes = 32

func (c *Core) beginRejoin() {
	c.rejoin.probe = signed.Filler(wire.AppendUint64(wire.AppendUint64(nil, c.cfg.Seed), uint64(c.now.UnixNano())))
}

// binds reports whether a message of the kind is a promise, which a replica without its journal could break.
func (k kind) binds() bool {
	return k == kindPrePrepare || k == kindPrepare || k == kindCommit || k == kindViewChange || k == kindNewView
}

// abstains reports whether the replica must sign no pre-prepare, prepare, commit or VIEW-CHANGE.
func (c *Core) abstains() bool { return c.rejoin.probe != nil }

// noteProbe takes an own request that was just executed, and the view that committed it.
func (c *Core) noteProbe(q *request, view uint64) {
	r := &c.rejoin
	if r.probe != nil && r.horizon == 0 && slices.ContainsFunc(q.commands, func(b []byte) bool { return bytes.Equal(b, r.probe) }) {
		r.horizon, r.view = c.state.seq+c.group.window, view
	}
}

// advanceRejoin takes the next step.
func (c *Core) advanceRejoin() {
	switch r := &c.rejoin; {
	case r.probe == nil:
		if c.terms.Accusers() > c.group.faulty && c.cfg.MaxCommandBytes >= probeBytes {
			c.beginRejoin()
			c.advanceRejoin()
		}
	case r.horizon == 0:
		if !r.asked {
			r.asked = true
			c.own.add(0, r.probe)
		}
	case c.stable.seq < r.horizon:
		if c.own.pending == 0 {
			c.own.add(0, signed.Filler(nil))
		}
	default:
		next := r.view + 1
		*r = rejoining{}
		c.save(kindIncarnation, c.incarnation) // and with it the stable checkpoint
		if c.view < next {
			c.startViewChange(next)
		} else if !c.active {
			c.sendViewChange()
		}
		c.terms.Prove(c.state.seq)
		c.out.Emit(rejoined{})
	}
}
