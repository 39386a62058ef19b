package swim

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/groupname"
	"github.com/coterie-go/coterie/internal/valid"
)

// Config configures a member. It requires ID, and Group or Keys. Start also requires Transport.
type Config struct {
	ID coterie.NodeID // required: this member's ID
	// Transport is required by Start, and is usually from package udp. The Node does not close it.
	// On a tcp.Transport, set AcceptUnknown. Otherwise a seed rejects each new member that is not among its
	// peers.
	Transport coterie.Transport
	// Seed determines all random choices. It must be different for every member and every start, because the
	// nonces of encrypted packets follow from it. Required by NewCore; if it is 0, Start chooses one at
	// random.
	Seed uint64

	// Address is the "host:port" to advertise. The default is the Transport's Addr(), if it has that method.
	// A channel of a transport.Mux does not. A member without an Address gets responses only from members
	// whose transport knows it already.
	Address string
	// Seeds are the members to contact at startup. The Transport must know their addresses. If only an
	// address is known, use transport.At(address). Its host may be a DNS name with the addresses of many
	// members. Without seeds, the default, this member waits for others to join it.
	Seeds []coterie.NodeID
	Meta  []byte // metadata, at most MaxMeta bytes; default none
	// Keys are AES keys of 16, 24 or 32 bytes: the first encrypts, all decrypt; default no encryption. They
	// protect only the packets of this package. To protect other channels of a transport.Mux too, such as a
	// replicated CRDT, use TLS on the transport.
	Keys [][]byte

	// Group names the group, and is required without Keys. The member rejects packets without this name, so
	// two services do not merge when an IP address is reused. Services that share Keys need names too. A name
	// costs 9 bytes a packet, and is no secret: only Keys or TLS keep an attacker out.
	Group string
	// UnsafeAcceptUnnamed permits an empty Group, and makes a named member accept unnamed members. Two
	// groups can then merge. It lets a running group get its name: deploy Group with this option on all
	// members, then deploy again without the option.
	UnsafeAcceptUnnamed bool

	ProbeInterval time.Duration // P, the time between probes; default 500 ms
	ProbeTimeout  time.Duration // how long a direct probe waits for its ack, less than P; default 0.4 P
	SuspicionMult int           // a suspicion lasts at least SuspicionMult * max(1, log10 n) * P; default 6
	// SyncInterval is the time between comparisons of the full member list with another member. Default 10 s.
	SyncInterval time.Duration
	// RetryInterval is the time between attempts to reach unreachable members and to resolve seeds. Default
	// 10 s.
	RetryInterval time.Duration
	// ForgetAfter is the time until Unreachable becomes Dead, and until Dead and Left are removed. Default
	// 24 h.
	ForgetAfter time.Duration
	// MaxPacket is the largest unfragmented packet in bytes, 512 to 65,000. Default 1400, filled to 1100.
	MaxPacket int

	// RoundTrips receives the round-trip times of probes. An example is a coordinate.Tracker. Default none.
	RoundTrips RoundTrips

	// Log receives malformed packets from other members, and seeds that do not resolve or do not respond.
	// Default slog.Default from Warn up.
	Log *slog.Logger

	fill     int  // bytes to which packets are filled: with names of 60 bytes they then fit into 1280 bytes
	plain    bool // runs SWIM without Lifeguard, for comparisons
	resolves bool // a Node resolves the host names of seeds
}

// RoundTrips is a hook that measures network latency from the probes. The Core calls it within Step, so its methods must
// not block or call the Node. Members without the hook ignore the notes. A panic stops the node: see [Node.Err].
type RoundTrips interface {
	// Note returns the bytes to add to an acknowledgement. A note over MaxNote bytes is left out.
	Note() []byte
	// Observe reports a probe that the peer acknowledged directly, by datagram. The note is empty if the peer sent none. It
	// is valid only during the call.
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
	suspicionMax   = 6 // beta of Lifeguard: an unconfirmed suspicion lasts this many times the minimum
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
	v.Require(c.Seed != 0, "Seed is required, and must differ for each member and each start")
	v.Require(len(c.Address) <= maxID, "Address is longer than %d bytes", maxID)
	v.Require(len(c.Meta) <= MaxMeta, "Meta of %d bytes is over MaxMeta, %d", len(c.Meta), MaxMeta)
	for _, seed := range c.Seeds {
		v.Require(seed != "" && len(seed) <= maxID, "Seeds has an id of %d bytes, must be 1 to %d", len(seed), maxID)
	}
	if len(c.Keys) == 0 {
		groupname.Require(v, c.Group, c.UnsafeAcceptUnnamed)
	}
	if _, err := newKeyring(c.Keys); err != nil {
		v.Fail("Keys: %w", err)
	}
	const most = 24 * 365 * time.Hour
	for _, d := range []struct {
		name  string
		value time.Duration
	}{
		{"ProbeInterval", c.ProbeInterval}, {"ProbeTimeout", c.ProbeTimeout}, {"SyncInterval", c.SyncInterval},
		{"RetryInterval", c.RetryInterval}, {"ForgetAfter", c.ForgetAfter},
	} {
		v.Unit(d.name, d.value)
		v.Require(d.value > 0 && d.value <= most, "%s is %v, must be between 1ms and %v", d.name, d.value, most)
	}
	v.Require(c.ProbeTimeout < c.ProbeInterval, "ProbeTimeout %v is not less than ProbeInterval %v", c.ProbeTimeout, c.ProbeInterval)
	v.Require(c.SuspicionMult >= 1 && c.SuspicionMult <= 1000, "SuspicionMult is %d, must be between 1 and 1000", c.SuspicionMult)
	v.Require(c.MaxPacket >= leastPacket && c.MaxPacket <= 65_000, "MaxPacket is %d, must be between 512 and 65,000", c.MaxPacket)
	return v.Err()
}
