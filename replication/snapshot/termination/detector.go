package termination

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/internal/link"
)

// ErrIdle is returned when an idle node sends work. Call Idle only after the last Sent.
var ErrIdle = errors.New("termination: an idle node must not send work")

// Detector is the three calls by which a worker reports to any of the algorithms. See [Node] for their contracts.
type Detector interface {
	Sent(to coterie.NodeID, work []byte) error
	Received(from coterie.NodeID, message []byte) (work []byte, ok bool, err error)
	Idle()
}

// Config describes one node of one job. Members, Root and Job are equal on all nodes.
type Config struct {
	ID      coterie.NodeID   // this node; required
	Members []coterie.NodeID // all nodes, in any order; required
	Root    coterie.NodeID   // the member that starts busy and learns the end; all others start idle; required
	Job     uint64           // identifies the job; messages of another job are rejected
	// Send queues a message for Received at another node or at this node. It must not call a Node. Required.
	// A panic in Send can lose work or repeat a signal, so give up the job afterwards.
	Send     func(to coterie.NodeID, message []byte)
	MaxBytes int // limits the unacknowledged work; default 64 MiB
}

// The kinds of message. Each algorithm has its own kinds, so a member with another algorithm is rejected.
const (
	kindTreeWork byte = iota + 1
	kindSignal
	kindWeightedWork
	kindReturn
	kindAsk
	kindGrant
	kindCountedWork
	kindWhiteToken
	kindBlackToken
)

// algorithm is the part of a Node that differs between the papers.
type algorithm interface {
	sent(to coterie.NodeID, work []byte)
	// received reports false, and changes nothing, if the message is impossible in this state.
	received(from coterie.NodeID, kind byte, value uint64) bool
	// passive runs after each event that leaves the node idle.
	passive()
}

// Node is a [Detector]. It is deterministic and has no goroutine, so a [coterie.Core] may hold it. It is not safe for
// concurrent use.
type Node struct {
	cfg        Config
	links      *link.Endpoint
	algorithm  algorithm
	heldBytes  int // the size of the work that the algorithm has not passed to the links yet
	busy, done bool
}

func newNode(cfg Config, build func(*Node) algorithm) (*Node, error) {
	v := valid.New("Config.", link.CheckMembers(cfg.ID, cfg.Members))
	v.Require(slices.Contains(cfg.Members, cfg.Root), "Root %q is not in Config.Members", cfg.Root)
	v.Refuse(cfg.Send == nil, "Send is required")
	v.Refuse(cfg.MaxBytes < 0, "MaxBytes %d is negative", cfg.MaxBytes)
	if err := v.Err(); err != nil {
		return nil, fmt.Errorf("termination: %w", err)
	}
	cfg.MaxBytes = cmp.Or(cfg.MaxBytes, 64<<20)
	n := &Node{cfg: cfg, links: link.New(cfg.Job, cfg.Members, cfg.Send), busy: cfg.ID == cfg.Root}
	n.algorithm = build(n)
	return n, nil
}

// Sent counts a piece of work, and passes a copy with a header to Config.Send, now or later. The node must be busy.
// Beyond Config.MaxBytes the error is [coterie.ErrOverloaded], or [coterie.ErrTooLarge] if the work can never fit.
func (n *Node) Sent(to coterie.NodeID, work []byte) error {
	switch waiting := n.links.Bytes() + n.heldBytes; {
	case !n.busy:
		return ErrIdle
	case !n.links.Knows(to):
		return fmt.Errorf("termination: receiver %q is not in Config.Members", to)
	case len(work) > n.cfg.MaxBytes:
		return fmt.Errorf("termination: %w: work of %d bytes is over Config.MaxBytes, %d", coterie.ErrTooLarge, len(work), n.cfg.MaxBytes)
	case waiting+len(work) > n.cfg.MaxBytes:
		return fmt.Errorf("termination: %w: %d bytes wait and Config.MaxBytes is %d", coterie.ErrOverloaded, waiting, n.cfg.MaxBytes)
	}
	n.algorithm.sent(to, work)
	return nil
}

// Received takes a message from another node's Config.Send. If ok is true, the message brought new work, and the node
// is busy until Idle. The work is a part of the message. After an error nothing has changed.
func (n *Node) Received(from coterie.NodeID, message []byte) (work []byte, ok bool, err error) {
	err = n.links.Receive(from, message, func(body []byte) error {
		r := wire.NewReader(body)
		kind, value := r.Byte(), r.Uvarint()
		if ok = kind == kindTreeWork || kind == kindWeightedWork || kind == kindCountedWork; ok {
			work = r.Rest()
		}
		if r.Done() == nil && !n.algorithm.received(from, kind, value) {
			r.Fail("kind %d with value %d is not expected; all members need the same algorithm and Config.Root", kind, value)
		}
		return r.Err()
	})
	if err != nil {
		return nil, false, fmt.Errorf("termination: message from %q: %w", from, err)
	}
	if n.busy = n.busy || ok; !n.busy {
		n.algorithm.passive()
	}
	return work, ok, nil
}

// Idle reports that the node has finished all work that it has received. A repeated call is harmless.
func (n *Node) Idle() {
	n.busy = false
	n.algorithm.passive()
}

// Terminated reports whether the job has finished. It becomes true at Config.Root only, within Received or Idle.
func (n *Node) Terminated() bool { return n.done }

// Resend repeats unacknowledged messages. If links lose messages, call it at intervals of a few round trips.
func (n *Node) Resend() { n.links.Resend() }

func (n *Node) isRoot() bool { return n.cfg.ID == n.cfg.Root }

func (n *Node) send(to coterie.NodeID, kind byte, value uint64, work []byte) {
	n.links.Send(to, append(wire.AppendUvarint([]byte{kind}, value), work...))
}
