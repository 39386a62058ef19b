package twophase

import (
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
	// Resource takes part in transactions under this node's name. It is nil for a node that only coordinates, which
	// votes No. NewCore ignores it: the caller of a Core answers the Core's events instead.
	Resource txn.Participant

	PrepareTimeout time.Duration // from the start of voting until the coordinator aborts; default 5 s
	Resend         time.Duration // until the coordinator repeats an unanswered message, then twice as long, up to 16 times; default 250 ms
	InquireAfter   time.Duration // without news until a participant asks, then twice as long, up to 16 times; default 1 s
	MaxOpen        int           // unfinished transactions of each participant, in each role; default 65,536
	Log            *slog.Logger  // Start only; nil is silent

	// Peers lists the nodes with which this node shares transactions; Start only. The node remembers their journals, and refuses
	// a peer that returns with an empty journal or an older copy, or that belongs to another group. A node that is not listed
	// may take part too, unchecked. Set it in every service, once no node runs release 1 or 2. Without it Start logs a warning.
	Peers *Peers

	// AcceptJournal makes the other nodes accept this node's journal, although they have met a later one; Start only. Set it for one
	// start after a restore of the whole group, or after a copy has run beside this node.
	// If the journal lacks a vote or a decision, a decision can split.
	AcceptJournal bool
}

func (c Config) withDefaults() Config {
	if c.PrepareTimeout == 0 {
		c.PrepareTimeout = 5 * time.Second
	}
	if c.Resend == 0 {
		c.Resend = 250 * time.Millisecond
	}
	if c.InquireAfter == 0 {
		c.InquireAfter = time.Second
	}
	if c.MaxOpen == 0 {
		c.MaxOpen = 1 << 16
	}
	return c
}

func (c Config) validate() error {
	v := valid.New("twophase: Config.")
	v.Refuse(c.ID == "", "ID is required")
	v.Refuse(len(c.ID) > 255, "ID has %d bytes, over 255", len(c.ID))
	v.Refuse(c.PrepareTimeout < 0, "PrepareTimeout is negative")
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
