// Package maekawa is for study: mutual exclusion among peers, in which a node asks only about √n of the n nodes.
//
// It needs no server, and its messages are few and evenly spread. But a node that fails for good or stays away long blocks
// other nodes. A service takes lock/leased; package lock lists the reasons.
//
// # Guarantees and faults
//
// Two nodes never hold a name at once. This holds under loss, repetition, reordering, partitions, pauses and crashes
// with restart, with clocks of any kind, because no timeout decides anything.
//
// Tokens of a name rise strictly, even across restarts of any nodes. A token is the Lamport time of the entry. The next
// holder has a later time, because both holders share an arbiter. For that an arbiter saves each grant before it sends
// the grant, and a holder saves its token before it enters.
//
// Until its release, only the holder's journal has that token. If this journal is lost, or the holder is removed from the
// peers, the next holder can get an equal or smaller token. A lock.Fence then cannot order the two holders.
// Package lock/leased has no such limit.
//
// A node that restarts has no request and holds nothing. Waiting nodes ask it, and it answers that.
//
// All nodes need the same Config.Peers and Config.Quorums. To change them, first stop the nodes that are not among the
// new peers, then restart all others with the new values. A node asks its peers for their values when it starts for the
// first time, or with a change. It enters no name before all have answered that theirs are the same.
//
// A request is blocked while a node that it needs is down, cut off or paused. It needs the arbiters of its quorum, the
// holder of the name, and each requester with a grant.
//
// A node that never returns blocks forever the names that it held or had grants for, and all nodes whose quorum contains
// it. It may return with an empty journal, and takes part again when each peer has left the names it held. It must not
// return with an older copy of its journal. It must not lose its journal again while messages from its previous return are
// in flight: it would take a late response for a new one, and a name could get two holders.
//
// # Messages
//
// K is the size of the quorum without the node itself, because messages of a node to itself do not use the network. An
// entry without contention costs exactly 3 K messages: REQUEST, GRANT (LOCKED in the paper), RELEASE. Contention adds
// FAILED, or INQUIRE and RELINQUISH; the paper counts at most 5 K. A request that is overtaken several times at one
// arbiter is granted again each time and may cost more. The mean of a run of the package's tests was 4.1 K at most.
//
// Quorums have about √n nodes if there is a finite projective plane of n points (3, 7, 13, 21, 31, 57, 73, 91), and
// about 2√n otherwise.
//
// A request that has waited for longer than Config.Resend asks again those arbiters that have not granted. They in turn
// ask the node that has their grant. These messages are additional, and are marked as repeated.
//
// # The algorithm
//
// Each node has a quorum of peers, its arbiters; two quorums always share one. An arbiter grants a name to one request
// at a time, and a node that has the grants of its whole quorum has entered. Requests are ordered by Lamport time, then
// by node.
//
// If an arbiter knows an older request than the one with its grant, it sends INQUIRE to the node with the grant. That
// node returns the grant (RELINQUISH) if another arbiter has sent it FAILED, so that it cannot enter yet. So the oldest
// request always makes progress: there is no deadlock and no starvation.
//
// Paper: M. Maekawa, "A √N Algorithm for Mutual Exclusion in Decentralized Systems", ACM TOCS 3(2), 1985. Section 4 is
// the algorithm, with the messages INQUIRE, RELINQUISH and FAILED that avoid deadlock.
//
// The package includes a correction by B. Sanders ("The Information Structure of Distributed Mutual Exclusion
// Algorithms", ACM TOCS 5(3), 1987). An arbiter sends FAILED to a waiting request also when an older request overtakes
// it later, and not only when it arrives.
package maekawa

import (
	"errors"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/internal/peer"
)

// Core is one node's part, as requester and as arbiter, for all names. Invariants, held between calls:
//
//   - a request has entered only if it has the grant of each node of its quorum
//   - if a request counts a grant, its arbiter has given that grant and gives no other meanwhile
//   - every waiting request was told FAILED, except the oldest if it is older than the request with the grant;
//     for that oldest request the arbiter has sent INQUIRE
//   - the Lamport time in a sent grant or token is at most the saved time
//
// A Core is not safe for concurrent use.
type Core struct {
	cfg    Config
	quorum []coterie.NodeID        // this node's arbiters
	askers map[coterie.NodeID]bool // true for the peers whose quorum contains this node, false for the other peers

	checksum uint64           // the checksum of Config.Peers and Config.Quorums
	untold   []coterie.NodeID // peers that have not confirmed the checksum; while there are any, this node requests no name
	askLists time.Time        // when to ask them again
	listWait time.Duration
	deferred []coterie.NodeID // peers that have asked for the list, and get it when this node holds nothing

	incarnation uint64 // counts restarts, and names the list; saved at the first call
	clock       uint64 // Lamport time, carried by every message
	started     bool

	requests map[string]*request // this node's requests, by name
	waiting  int                 // the number of requests that have not entered
	later    []string            // names to request when there is room
	sweep    time.Time           // when to look for requests that must be repeated; zero if no request waits
	arbiters map[string]*arbiter // names that a node has or wants
	cursor   string              // the name last asked about because there were many

	dirty   []string // names whose grant differs from the saved one
	unsaved bool     // something must be saved before this batch leaves
	records int      // the records in the journal since its last summary
	out     peer.Outbox
}

var (
	_ lock.PeerCore     = (*Core)(nil)
	_ coterie.Describer = (*Core)(nil)
)

// NewCore makes a Core. The error names the field of Config that is wrong. Transport, Journal and Log are not used.
func NewCore(cfg Config) (*Core, error) {
	common, err := cfg.common().Prepare("maekawa")
	if err == nil {
		err = cfg.checkQuorums()
	}
	if err != nil {
		return nil, err
	}
	cfg.Resend, cfg.MaxNames = common.Resend, common.MaxNames
	quorums := cfg.quorums()
	c := &Core{
		cfg: cfg, quorum: quorums[cfg.ID], askers: make(map[coterie.NodeID]bool),
		requests: make(map[string]*request), arbiters: make(map[string]*arbiter), checksum: cfg.checksum(quorums),
	}
	for _, peer := range cfg.Peers {
		for _, id := range quorums[peer] {
			c.askers[peer] = c.askers[peer] || id == cfg.ID
		}
	}
	return c, nil
}

// Replay restores one record.
func (c *Core) Replay(b []byte) error {
	rec, err := decodeRecord(b)
	if err != nil {
		return fmt.Errorf("maekawa: record: %w", err)
	}
	c.incarnation = max(c.incarnation, rec.incarnation)
	c.clock = max(c.clock, rec.clock)
	if rec.summary {
		clear(c.arbiters)
		c.records = 0
	}
	for _, g := range rec.grants {
		if g.number == 0 {
			delete(c.arbiters, g.name)
			continue
		}
		c.arbiters[g.name] = &arbiter{holder: entry{node: g.node, id: g.id}, grant: g.number}
	}
	c.records++
	return nil
}

// Tick repeats requests that have waited for long.
func (c *Core) Tick(now time.Time) {
	c.start()
	c.askForLists(now)
	if !c.sweep.IsZero() && !now.Before(c.sweep) {
		c.askAgain(now)
	}
}

// Step takes one message of a peer.
func (c *Core) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	m, err := decodeMessage(payload)
	if err != nil {
		return fmt.Errorf("maekawa: message of %s: %w", from, err)
	}
	if err := c.expects(from, m); err != nil {
		return err
	}
	c.start()
	c.clock = max(c.clock, m.clock)
	switch m.kind {
	case kindRequest:
		c.onRequest(from, m)
	case kindRelinquish:
		c.onRelinquish(from, m)
	case kindRelease:
		c.onRelease(from, m)
	case kindGrant:
		c.onGrant(from, m)
	case kindInquire:
		c.onInquire(from, m)
	case kindFailed:
		c.onFailed(from, m)
	case kindList:
		return c.onList(now, from, m)
	case kindRecord: // decodeMessage lets none pass
	}
	return nil
}

// expects returns an error for a message that this node should not get, because the peers' Configs differ.
func (c *Core) expects(from coterie.NodeID, m message) error {
	asks, known := c.askers[from]
	if !known {
		return fmt.Errorf("maekawa: message of %q, which is no peer", from)
	}
	if m.kind == kindList {
		if from == c.cfg.ID {
			return errors.New("maekawa: a list of this node itself")
		}
		return nil
	}
	toArbiter := m.kind == kindRequest || m.kind == kindRelinquish || m.kind == kindRelease
	if toArbiter && !asks {
		return fmt.Errorf("maekawa: %v of %s, in whose quorum this node is not", m.kind, from)
	}
	if list := listOf(m.id.incarnation); m.kind == kindRequest && list != 0 && list != c.list() {
		return fmt.Errorf("maekawa: request of %s, whose Config.Peers or Config.Quorums differ from this node's", from)
	}
	if !toArbiter && c.arbiterIndex(from) < 0 {
		return fmt.Errorf("maekawa: %v of %s, which is not in the quorum", m.kind, from)
	}
	return nil
}

// Ready returns the effects of a batch.
func (c *Core) Ready() coterie.Ready {
	if c.unsaved {
		c.save()
	}
	if c.waiting == 0 {
		c.sweep = time.Time{}
	}
	c.out.Wake(c.sweep)
	if len(c.untold) > 0 {
		c.out.Wake(c.askLists)
	}
	return c.out.Take()
}

// Holding reports whether the node holds a name, and by which token.
func (c *Core) Holding(name string) (token uint64, held bool) {
	r := c.requests[name]
	if r == nil {
		return 0, false
	}
	return r.token, r.token != 0
}

// advance moves the Lamport clock for something new.
func (c *Core) advance() uint64 {
	c.clock++
	return c.clock
}

func (c *Core) send(to coterie.NodeID, m message) {
	m.clock = c.clock
	c.out.Send(to, m.append(nil))
}

// Describe returns a short text for a message or a record.
func (c *Core) Describe(payload []byte) string {
	if m, err := decodeMessage(payload); err == nil {
		return m.String()
	}
	rec, err := decodeRecord(payload)
	if err != nil {
		return "undecodable: " + err.Error()
	}
	return rec.String()
}
