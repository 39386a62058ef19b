package swim

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
)

// Config configures a member. Only ID and, for Start, Transport are required.
type Config struct {
	ID        coterie.NodeID    // required: this member
	Transport coterie.Transport // required by Start: package udp, or another; not closed by the Node
	// Seed determines all random choices. It must be different for every member and every start, because the nonces of
	// encrypted packets follow from it. Required by NewCore; Start draws it if it is 0.
	Seed uint64

	Address string // where others reach the Transport; default its Addr(), if it has that method
	// Seeds are members to join by, whose addresses the Transport knows; default none: other members join this one.
	// Where only an address is known, use transport.At(address).
	Seeds []coterie.NodeID
	Meta  []byte   // metadata, at most MaxMeta bytes; default none
	Keys  [][]byte // AES keys of 16, 24 or 32 bytes: the first encrypts, all decrypt; default none: in the clear

	ProbeInterval time.Duration // P, the time between probes; default 500 ms
	ProbeTimeout  time.Duration // how long a direct probe waits for its answer, less than P; default 0.4 P
	SuspicionMult int           // a suspicion lasts at least SuspicionMult * max(1, log10 n) * P; default 6
	SyncInterval  time.Duration // between comparisons of the whole view with another member's; default 10 s
	RetryInterval time.Duration // between attempts to reach unreachable members; default 10 s
	ForgetAfter   time.Duration // Unreachable becomes Dead after so long, and Dead and Left are forgotten; default 24 h
	MaxPacket     int           // bytes of a packet that the network carries whole, 512 to 65,000; default 1400, filled to 1100

	RoundTrips RoundTrips // gets the round trips of probes, as a coordinate.Tracker does; default none

	Log *slog.Logger // gets the malformed packets of other members; default silent

	fill  int  // bytes to which packets are filled: with names of 60 bytes they then fit into 1280 bytes
	plain bool // runs SWIM without Lifeguard, for comparisons
}

// RoundTrips is a hook that measures the network by the probes. The Core calls it within Step, so its methods must not
// block or call the Node. Members without the hook, and older versions, ignore the notes.
type RoundTrips interface {
	// Note returns the bytes to add to an acknowledgement. A note over MaxNote bytes is left out.
	Note() []byte
	// Observe reports a probe that the peer itself answered by a datagram. The note is empty if the peer sent none. It is
	// valid only during the call.
	Observe(peer coterie.NodeID, roundTrip time.Duration, note []byte)
}

// Limits of ids, metadata and packets.
const (
	MaxMeta = 16 << 20 // bytes of metadata
	MaxNote = 64       // bytes that RoundTrips adds to an acknowledgement
	maxID   = 255      // bytes of an id or an address

	leastPacket = 512
)

// Constants of the protocol, as in the papers.
const (
	indirectProbes = 3 // k of SWIM
	fanout         = 3 // members that a round of gossip goes to
	retransmitMult = 4 // lambda: each change is sent lambda * ceil(log10(n+1)) times
	confirmations  = 3 // K of Lifeguard: independent suspicions that end the waiting early
	suspicionMax   = 6 // beta of Lifeguard: an unconfirmed suspicion lasts so many times the least
	maxHealth      = 8 // S of Lifeguard: the largest local health multiplier
	seekers        = 8 // expected number of members that check a suspicion of others at once
)

// withDefaults fills in the zero fields.
func (c Config) withDefaults() Config {
	c.ProbeInterval = cmp.Or(c.ProbeInterval, 500*time.Millisecond)
	c.ProbeTimeout = cmp.Or(c.ProbeTimeout, c.ProbeInterval*2/5)
	c.SuspicionMult = cmp.Or(c.SuspicionMult, 6)
	c.SyncInterval = cmp.Or(c.SyncInterval, 10*time.Second)
	c.RetryInterval = cmp.Or(c.RetryInterval, 10*time.Second)
	c.ForgetAfter = cmp.Or(c.ForgetAfter, 24*time.Hour)
	c.fill = cmp.Or(c.fill, c.MaxPacket, 1100)
	c.MaxPacket = cmp.Or(c.MaxPacket, 1400)
	return c
}

// validate returns an error that names every wrong field.
func (c Config) validate() error {
	v := valid.New("swim: Config.")
	v.Require(c.ID != "", "ID is required")
	v.Require(len(c.ID) <= maxID, "ID is longer than %d bytes", maxID)
	v.Require(c.Seed != 0, "Seed is required: another one for each member and each start")
	v.Require(len(c.Address) <= maxID, "Address is longer than %d bytes", maxID)
	v.Require(len(c.Meta) <= MaxMeta, "Meta has %d bytes, at most %d", len(c.Meta), MaxMeta)
	for _, seed := range c.Seeds {
		v.Require(seed != "" && len(seed) <= maxID, "Seeds has an id of %d bytes, not 1 to %d", len(seed), maxID)
	}
	if _, err := newKeyring(c.Keys); err != nil {
		v.Fail("Keys: %w", err)
	}
	const least, most = time.Millisecond, 24 * 365 * time.Hour
	for _, d := range []struct {
		name  string
		value time.Duration
	}{
		{"ProbeInterval", c.ProbeInterval}, {"ProbeTimeout", c.ProbeTimeout}, {"SyncInterval", c.SyncInterval},
		{"RetryInterval", c.RetryInterval}, {"ForgetAfter", c.ForgetAfter},
	} {
		v.Require(d.value >= least && d.value <= most, "%s is %v, not %v to %v", d.name, d.value, least, most)
	}
	v.Require(c.ProbeTimeout < c.ProbeInterval, "ProbeTimeout %v is not less than ProbeInterval %v", c.ProbeTimeout, c.ProbeInterval)
	v.Require(c.SuspicionMult >= 1 && c.SuspicionMult <= 1000, "SuspicionMult is %d, not 1 to 1000", c.SuspicionMult)
	v.Require(c.MaxPacket >= leastPacket && c.MaxPacket <= 65_000, "MaxPacket is %d, not 512 to 65,000", c.MaxPacket)
	return v.Err()
}
