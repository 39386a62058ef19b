// Package ricart is for study: mutual exclusion among peers by permission of all. A node enters when every other node has
// answered its request. A node that holds the name, or that asked earlier, defers its response until it leaves.
//
// The nodes get a name in the order in which they asked, without a server and without a log. The message count grows with the
// number of nodes, and every node is needed. A service takes lock/leased; package lock lists the reasons.
//
// # What it guarantees
//
// No two nodes hold a name at one time, as long as every node keeps its journal. Messages may be lost, repeated,
// delayed and reordered, nodes may crash and restart, and clocks do not matter.
//
// Names are entered in the order of the Lamport times of their requests, ties in the order of node ids. Every request
// is granted eventually if all nodes are up, no link loses everything, and holders release.
//
// The fencing token is that Lamport time, then the node's place in the order of ids. It rises strictly with each entry
// of a name. The next holder has a later time for one of two reasons: it asked after it had answered the previous
// holder, or the previous holder deferred its later request.
//
// Replies need no token for that, but a node must never forget the times that it has seen. Its journal holds an upper
// bound of them, which is durable before any message that depends on it leaves. After a restart the node's times
// continue from the bound.
//
// # Which faults block it
//
// Any fault blocks it. A node enters no name while another node is down, paused or cut off from it. No node ever
// assumes that another is dead, so no such assumption can be wrong.
//
// A restarted node holds nothing and asks for nothing. It answers the repeated requests of the nodes that it kept
// waiting: they continue within 16 times Resend of its return. If a holder crashed, its writes may still be in flight
// when the next node enters. A lock.Fence rejects such a write once a newer token was used.
//
// The set of nodes is fixed. A node whose journal was wiped must not return under its old id. Nodes must not be added
// or removed while new tokens are compared with earlier ones. Byzantine nodes are not tolerated: they can break all
// guarantees, and one message with a time near 2^53 blocks the algorithm for good.
//
// # What it costs
//
// An entry of n nodes costs 2(n-1) messages, with or without contention: a request to every other node and a reply from
// it. It takes one message delay from the exit of a holder to the next entry. A disk sync is made about once in a
// thousand requests.
//
// A deferred response looks like a lost one. A node without a response after Config.Resend therefore repeats its request
// to the silent nodes, at intervals that double up to 16 times Resend. These repeats, and the responses to them, are
// additional. An entry that waits for less than Resend has none. If the count matters, make Resend longer than the time
// for which names are held and waited for.
//
// # Kept permissions
//
// With [Config.Keep] a response stays valid until its sender asks for the name. A node that enters a name again without
// contention sends nothing, and no entry costs more than 2(n-1) messages. Take it where one node uses a name many times
// in a row.
//
//   - Names are no longer entered in the order of their requests. Every request is still granted eventually.
//   - Tokens still rise. A token is the Lamport time of the entry, and every response carries the time of its sender.
//   - A node keeps permissions in memory only, for at most Config.MaxNames idle names. After a restart it asks again.
//   - Nodes with and without Keep reject each other's messages, so entries pause until all nodes have the setting.
//   - Keep cannot be turned off again, because tokens could go back. A node rejects such a journal.
//
// # Papers
//
// Ricart and Agrawala, "An Optimal Algorithm for Mutual Exclusion in Computer Networks", Communications of the ACM
// 24(1), 1981. Its three processes, which invoke the exclusion, receive requests and receive replies, are the files
// request.go and reply.go; its sequence numbers, after Lamport (1978), are the times of this package.
//
// Kept permissions are the idea of Carvalho and Roucairol (1983), in the file keep.go.
package ricart

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/internal/peer"
)

var _ lock.PeerCore = (*Core)(nil)

const (
	placeBits = 10      // the low bits of a token, which name the node: there are at most peer.MaxPeers
	maxTime   = 1 << 53 // the largest Lamport time: a token fits into 64 bits, with one bit to spare
	maxWait   = 16      // the longest pause between repeats of a request, in multiples of Resend

	// spareTimes is by how much the durable bound is ahead of the times: one record serves so many.
	spareTimes = 1024
)

// Core is one node of the algorithm, for any number of names. All names share one Lamport clock. Otherwise a node keeps
// state only for the names that it holds or asks for itself, and its kept permissions. Invariants, held between calls:
//
//   - no message or event contains a time above the durable bound, and a restarted node's clock is not below that bound
//   - a name is held only if every other node has answered the request, or this node has kept its permission
//   - a response is deferred only by a node that holds the name or asked for it earlier
//   - at most Config.MaxNames names are held or asked for; only beyond them a name is queued
//
// A Core is not safe for concurrent use.
type Core struct {
	cfg   peer.Config
	keep  bool             // Config.Keep
	peers []coterie.NodeID // all, sorted
	self  int              // place in peers

	clock uint64 // Highest_Sequence_Number: the largest time seen or used
	bound uint64 // saved: the clock never gets larger without a new one

	names  map[string]*request
	kept   map[string][]bool // with Keep: the permissions for idle names, by place
	queued []string          // beyond MaxNames, first come first served
	wake   time.Time         // when the next repeat may be due; zero if none is
	resent uint64

	out   peer.Outbox
	spare uint64 // spareTimes; tests have less
}

// request is one name that this node holds or asks for.
type request struct {
	name     string
	time     uint64   // Our_Sequence_Number; with Keep, the time of the entry once the name is held
	held     bool     // all have answered
	answered []bool   // by place; the paper counts these down in Outstanding_Reply_Count
	missing  int      // Outstanding_Reply_Count
	deferred []uint64 // by place, Reply_Deferred: the time of the newest request to answer on leaving; 0 if none
	wait     time.Duration
	repeatAt time.Time
}

// NewCore makes a node without history; Replay restores the history. The error names the field of Config that is wrong.
// Only Start uses Transport, Journal, TryWait and Log.
func NewCore(cfg Config) (*Core, error) {
	common, err := cfg.common().Prepare("ricart")
	if err != nil {
		return nil, err
	}
	self, _ := slices.BinarySearch(common.Peers, cfg.ID)
	return &Core{
		cfg: common, keep: cfg.Keep, peers: common.Peers, self: self,
		names: map[string]*request{}, kept: map[string][]bool{}, spare: spareTimes,
	}, nil
}

// Replay restores a bound of the times seen: the clock continues from the largest bound.
func (c *Core) Replay(record []byte) error {
	m, err := decode(record)
	if err != nil {
		return err
	}
	if m.kind != kindBound {
		return fmt.Errorf("ricart: record of kind %d: %w", m.kind, wire.ErrMalformed)
	}
	if m.keep && !c.keep {
		return errors.New("ricart: the journal was written with Config.Keep; set Keep again, or tokens could go back")
	}
	c.bound = max(c.bound, m.time)
	c.clock = c.bound
	return nil
}

// Step takes a message of another node.
func (c *Core) Step(_ time.Time, from coterie.NodeID, payload []byte) error {
	place, ok := slices.BinarySearch(c.peers, from)
	if !ok || place == c.self {
		return fmt.Errorf("ricart: message from %q, which is no other peer", from)
	}
	m, err := decode(payload)
	if err != nil {
		return err
	}
	if m.keep != c.keep {
		return fmt.Errorf("ricart: Config.Keep is %t at %q and %t here; set it on all nodes", m.keep, from, c.keep)
	}
	switch m.kind {
	case kindPermission:
		c.receivePermission(place, m)
	case kindRequest:
		c.receiveRequest(place, m)
	case kindReply:
		c.receiveReply(place, m)
	default:
		return fmt.Errorf("ricart: message of kind %d: %w", m.kind, wire.ErrMalformed)
	}
	return nil
}

// Tick repeats the requests that were not answered in time.
func (c *Core) Tick(now time.Time) {
	if c.wake.IsZero() || now.Before(c.wake) {
		return
	}
	c.wake = time.Time{}
	var due []*request
	for _, r := range c.names {
		switch {
		case r.held:
		case now.Before(r.repeatAt):
			c.wakeAt(r.repeatAt)
		default:
			due = append(due, r)
		}
	}
	slices.SortFunc(due, func(a, b *request) int { return cmp.Compare(a.time, b.time) })
	for _, r := range due {
		c.repeat(now, r)
	}
}

// Ready ends a batch.
func (c *Core) Ready() coterie.Ready {
	c.out.Wake(c.wake)
	return c.out.Take()
}

// Holding reports whether the node holds a name, and by which token.
func (c *Core) Holding(name string) (token uint64, held bool) {
	r := c.names[name]
	if r == nil || !r.held {
		return 0, false
	}
	return c.token(r), true
}

// Resent returns the number of messages that this node has repeated because a response was missing.
func (c *Core) Resent() uint64 { return c.resent }

// Describe returns a short text for a message or a record.
func (c *Core) Describe(payload []byte) string {
	m, err := decode(payload)
	switch {
	case err != nil:
		return fmt.Sprintf("not ricart's: %v", err)
	case m.kind == kindBound:
		return fmt.Sprintf("Bound time=%d", m.time)
	case m.kind == kindPermission:
		return fmt.Sprintf("Permission %q time=%d answer=%d request=%d", m.name, m.time, m.response, m.request)
	case m.kind == kindRequest:
		return fmt.Sprintf("Request %q time=%d", m.name, m.time)
	}
	return fmt.Sprintf("Reply %q time=%d", m.name, m.time)
}

// token is larger the later the request, and no two nodes have the same.
func (c *Core) token(r *request) uint64 { return r.time<<placeBits | uint64(c.self) }

// exhausted reports whether the clock has no room for another request. With Keep, the entry takes a time of its own.
func (c *Core) exhausted() bool { return c.clock >= maxTime || c.keep && c.clock+1 == maxTime }

// advance raises the clock. Before that it raises the durable bound if necessary.
func (c *Core) advance(to uint64) {
	c.clock = max(c.clock, to)
	if c.clock > c.bound {
		c.bound = min(c.clock+c.spare, maxTime)
		c.out.Save(message{kind: kindBound, keep: c.keep, time: c.bound}.encode())
		c.out.Keep(1)
	}
}

func (c *Core) wakeAt(at time.Time) {
	if c.wake.IsZero() || at.Before(c.wake) {
		c.wake = at
	}
}
