package part

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
)

// conflictTimeouts is the number of election timeouts for which a call counts. A candidate calls again within two.
const conflictTimeouts = 5

// Conflict is the state of a lone voter that another cluster calls as its member. The zero value means no conflict.
//
// Suppose that a cluster has grown from the only voter a. Then a is wiped, and its program calls Found while a is cut off. Or a still
// has the Config with which release 7 let it grow, see ErrAlone. It has no peer to ask, so it bootstraps a second cluster.
// Only the calls of the first cluster show that. A wrong address causes the same calls, so the node discards nothing.
// It rejects requests if it has no data, and otherwise only reports the conflict.
type Conflict struct {
	problem   error
	empty     bool
	callers   []coterie.NodeID // the nodes that have got a response
	until     Instant
	respondAt Instant
}

// Call is a message of a leader or candidate of another cluster.
type Call struct {
	From         coterie.NodeID
	Ours, Theirs greeting.ID   // the two clusters
	Timeout      time.Duration // the election timeout; longer if the caller is quiet
}

// ConflictFound is an event: a Conflict has begun. A Node logs it as a warning.
type ConflictFound struct{ Problem error }

// Hear notes a call. hasData reports whether this node has commands or restored state. Once in a timeout Hear returns true.
// The node then sends its handshake to the caller, so that the other cluster reports the conflict too.
func (c *Conflict) Hear(now Instant, call Call, hasData func() bool, out *coterie.Outbox) (respond bool) {
	if c.problem == nil {
		c.empty = !hasData()
		c.problem = call.explain(c.empty)
		out.Emit(ConflictFound{c.problem})
	}
	c.until = max(c.until, now+conflictTimeouts*call.Timeout)
	if now < c.respondAt {
		return false
	}
	c.respondAt = now + call.Timeout
	if !slices.Contains(c.callers, call.From) {
		c.callers = append(c.callers, call.From)
	}
	return true
}

func (call Call) explain(empty bool) error {
	effect := "This node has data, and goes on. Save that data before you empty its directory"
	if empty {
		effect = "This node has no data, and rejects requests meanwhile"
	}
	return fmt.Errorf("node %q of cluster %v lists this node as a member, but this node is the only voter of cluster %v. %s. "+
		"If the other cluster is outdated, as after UnsafeRecover, stop its nodes. If it has a wrong address, correct that. "+
		"If this node has lost its disk, restart it with an empty directory, Config.Join, and the members in Config.Voters",
		call.From, call.Theirs, call.Ours, effect)
}

// Expire ends a conflict whose calls have stopped. It then returns the callers, whose addresses the node can forget.
func (c *Conflict) Expire(now Instant) (callers []coterie.NodeID) {
	if c.problem == nil || now < c.until {
		return nil
	}
	callers = c.callers
	*c = Conflict{}
	return callers
}

// Rejection returns the error for proposals, reads and membership changes, or nil if the node serves them.
func (c *Conflict) Rejection() error {
	if !c.empty {
		return nil
	}
	return c.problem
}

// Problem describes the conflict on either side: this node is called, or members respond from another cluster than own.
// It is empty if there is none.
func (c *Conflict) Problem(peers *greeting.Gate, own greeting.ID) string {
	if c.problem != nil {
		return c.problem.Error()
	}
	if own == 0 {
		return ""
	}
	var reasons []string
	for m := range peers.Members() {
		if m.Refusal != nil && m.Handshake.Group != 0 && m.Handshake.Group != own {
			reasons = append(reasons, m.Refusal.Error())
		}
	}
	return strings.Join(reasons, "; ")
}

// Setup holds the commands that a driver proposes by itself in a new cluster: the limits and the rules of the state machine.
type Setup [][]byte

// SetupOf takes a state machine that has applied nothing, or nil.
func SetupOf(machine coterie.StateMachine) (s Setup) {
	methods := replica.Find(machine)
	for _, method := range []func() []byte{methods.Settle, methods.Upgrade} {
		if method == nil {
			continue
		}
		if command := method(); len(command) > 0 {
			s = append(s, command)
		}
	}
	return s
}

// IsData reports whether a command of the log may hold a user's data. The setup, ticks, epochs and empty sessions hold none.
func (s Setup) IsData(command []byte) bool {
	body := command[len(command)-consensus.CommandBytes(command):]
	if len(body) == 0 { // a user's command may be empty too
		return len(command) == 0 || command[0] == replica.KindPlain || command[0] == replica.KindSession
	}
	return !slices.ContainsFunc(s, func(own []byte) bool { return bytes.Equal(own, body) })
}
