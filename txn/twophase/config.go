package twophase

import (
	"cmp"
	"log/slog"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/txn"
)

// Config describes a node. ID is required; Start also needs Transport and Journal.
type Config struct {
	ID        coterie.NodeID    // required; at most 255 bytes
	Transport coterie.Transport // required by Start; NewCore ignores it
	Journal   coterie.Journal   // required by Start; NewCore ignores it
	// Resource takes part in transactions under this node's name. It is nil for a node that only coordinates,
	// which votes No. NewCore ignores it: the caller of a Core handles the Core's events instead.
	Resource txn.Participant

	PrepareTimeout time.Duration // how long the coordinator waits for votes before it aborts; default 5 s
	// Resend is the coordinator's first retransmission delay, which doubles up to 16 * Resend. Default
	// 250 ms.
	Resend time.Duration
	// InquireAfter is the delay before a participant asks for the outcome, with the backoff of Resend.
	// Default 1 s.
	InquireAfter time.Duration
	// MaxOpen limits the unfinished transactions per participant, in each role. Default 65,536.
	MaxOpen int
	// Log receives the errors of the resource's Commit and Abort, and names a call of the resource that has
	// not returned for a minute. Only Start uses it. Default slog.Default from Warn up.
	Log *slog.Logger

	// Peers lists the nodes with which this node shares transactions; Start only. The node remembers their
	// journals. It rejects a peer that returns with an empty journal or an older copy, or that belongs to
	// another group. An unlisted node may take part too, without these checks. Always set Peers in
	// production. Without it Start logs a warning.
	Peers *Peers

	// AcceptJournal makes the other nodes accept this node's journal, although they have seen a newer one;
	// Start only. Set it for one start after restoring the whole group, or after a copy of this node has run
	// at the same time. If the journal lacks a vote or a decision, a transaction can commit on some nodes and
	// abort on others.
	AcceptJournal bool
}

func (c Config) withDefaults() Config {
	c.PrepareTimeout = valid.Clamp(cmp.Or(c.PrepareTimeout, 5*time.Second), 2)
	if c.Resend == 0 {
		c.Resend = 250 * time.Millisecond
	}
	if c.InquireAfter == 0 {
		c.InquireAfter = time.Second
	}
	c.MaxOpen = valid.Clamp(cmp.Or(c.MaxOpen, 1<<16), 2)
	return c
}

func (c Config) validate() error {
	v := valid.New("twophase: Config.")
	v.Refuse(c.ID == "", "ID is required")
	v.Refuse(len(c.ID) > 255, "ID has %d bytes, over 255", len(c.ID))
	v.Refuse(c.PrepareTimeout < 0, "PrepareTimeout is negative")
	v.Unit("PrepareTimeout", c.PrepareTimeout)
	v.Refuse(c.Resend < 0, "Resend is negative")
	v.Refuse(c.InquireAfter < 0, "InquireAfter is negative")
	v.Refuse(c.MaxOpen < 0, "MaxOpen is negative")
	return v.Err()
}

// Peers is an immutable list of nodes. Unlike a slice, a pointer to it keeps [Config] comparable. nil lists no node.
type Peers struct{ ids []coterie.NodeID }

// NewPeers returns a list for Config.Peers.
func NewPeers(ids ...coterie.NodeID) *Peers { return &Peers{slices.Clone(ids)} }

func (p *Peers) list() []coterie.NodeID {
	if p == nil {
		return nil
	}
	return p.ids
}
