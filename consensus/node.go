package consensus

import (
	"cmp"
	"errors"
	"io"
	"iter"
	"log/slog"
	"maps"
	"path/filepath"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/exposure"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/resend"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/tcp"
)

// NodeConfig holds the settings that the nodes of all protocols share: a directory and an address, or the caller's own
// journal, snapshots and transport. The Config of a protocol has these fields too, and passes them on. Errors name the
// fields of the protocol's Config: "raft: Config.Dir ...".
type NodeConfig struct {
	Protocol string         // required; the prefix of error messages
	ID       coterie.NodeID // required

	// Driver is the Config for Start. If its Transport, Journal or Snapshots is nil, StartNode opens it, and
	// it is closed with the driver.
	Driver Config
	// Dir is the directory for the files that StartNode opens: the journal in Dir/log, the snapshots in
	// Dir/snapshots.
	Dir string
	// Peers holds the addresses of the initial members, and may include this node. An address may be empty.
	Peers map[coterie.NodeID]string
	// Listen is the listen address for peers. Default this node's address in Peers.
	Listen string
	// Alone says that the cluster has no other member. Without an address the node then opens no port.
	// No peer could replace a lost journal, so StartNode returns [ErrLogMissing] for it, also before the
	// first snapshot.
	Alone bool
	// TLS enables mutual TLS between the nodes. Beyond the loopback, StartNode fails without it or Insecure.
	TLS *transport.Identity
	// Insecure permits traffic beyond the loopback without TLS. It is then unencrypted, and each host that
	// reaches the port can act as any node. With TLS or a Transport it has no effect.
	Insecure bool
	// MaxPayload is the longest message of the core, in bytes.
	MaxPayload int
	// ElectionTimeout is the silence after which the core suspects its leader. The node dials a peer again
	// after four times as much silence on the connection, but after 4 s at the earliest and 15 s at the
	// latest. Default 0, which gives 15 s.
	ElectionTimeout time.Duration
	// AcceptUnknown accepts nodes that are not among Peers, if their certificates prove their names. A
	// cluster whose members change needs it: a node that is still unknown here may already lead.
	AcceptUnknown bool
	// Forward lets every node forward session requests to the leader, if Driver.Forward is not set. It uses
	// the network that StartNode opens, or the side channel of a transport.SideCarrier, such as a channel of
	// a transport.Mux. StartNode rejects a wrapper that hides that side. Forward must be the same on all
	// nodes, and is only for protocols whose nodes trust each other.
	Forward bool
	// Builtin is set by the Start of raft and paxos, whose cores have no wrapper. Forwarded calls then need
	// no side channel; see [Owner].Forwards. It must be the same on all nodes.
	Builtin bool
	// Observe gets each event before Driver.Event does, and never after Close. It must not block. Optional.
	Observe func(event any)
	// Addresses yields the addresses in an event of the core, or returns nil if the event has none. The
	// transport gets these addresses and those in Peers, if it has a transport.Locator.
	Addresses func(event any) iter.Seq2[coterie.NodeID, string]
	// Departed returns the node that an event of the core reports as removed, or "". The transport keeps only
	// the address that its owner has set for the node, until Addresses yields the node again. Optional.
	Departed func(event any) coterie.NodeID
	// Greets is set if the core uses this library's internal handshake with its peers, and emits the
	// handshake reports.
	Greets bool
	// Log receives messages about files and connections, and the driver's messages if Driver.Log is nil.
	// Default slog.Default from Warn up.
	Log *slog.Logger
}

// Validate returns all errors in the config, joined. Each error names its field in the protocol's Config.
func (cfg NodeConfig) Validate() error {
	v := valid.New(cfg.Protocol + ": Config.")
	d := cfg.Driver
	v.Refuse(d.StateMachine == nil, "StateMachine is nil")
	v.Add(replica.CheckWrappers(cfg.Protocol, replica.Find(d.StateMachine), d.Journal)) // before the directory gets a mark
	// The files would land in the working directory. After a start from another directory, the node would lack its votes and entries.
	v.Refuse(cfg.Dir == "" && (d.Journal == nil || d.Snapshots == nil), "Dir is empty, and Journal and Snapshots are not both given; "+
		"in a test, use new(host.MemoryJournal) and new(host.MemorySnapshots) of package transport/host")
	switch {
	case d.Transport == nil && cfg.listen() == "" && !cfg.Alone:
		v.Fail("Listen is empty, and this node has no address among the members")
	case d.Transport == nil:
		if cfg.TLS == nil && !cfg.Insecure {
			err := exposure.CheckNode(cfg.ID, cfg.listen(), cfg.Peers)
			v.Refuse(err != nil, "TLS is nil, and %w", err)
		}
	// With another ID on the transport, the peers would count this node's votes and acknowledgements for the wrong member.
	case d.Transport.LocalID() != cfg.ID:
		v.Fail("Transport belongs to %q, not to %q", d.Transport.LocalID(), cfg.ID)
	case cfg.TLS != nil:
		v.Fail("TLS has no effect when Transport is set")
	// The other nodes would forward their calls on a side to which this node does not listen.
	case cfg.Forward && !cfg.Builtin && d.Forward == nil && sideOf(d.Transport) == nil && wrapsSide(d.Transport):
		v.Fail("Transport is a %T, which hides the side that carries the forwarded calls; "+
			"set Driver.Forward to the Side of the channel, with a wrapper of its own", d.Transport)
	}
	if err := cfg.checkAddressMethods(); err != nil {
		v.Fail("Transport: %w", err)
	}
	return v.Err()
}

func (cfg NodeConfig) listen() string { return cmp.Or(cfg.Listen, cfg.Peers[cfg.ID]) }

// StartNode starts the node of a protocol. It opens the parts that the config lacks: a log and snapshots on disk, and a
// TCP transport. It gives the transport the addresses that the log has for the members. The driver's Close closes these parts.
//
// A Node without protocol-specific methods is just:
//
//	type Node struct{ *consensus.Driver[*Core] }
func StartNode[C Core](core C, cfg NodeConfig) (*Driver[C], error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	runs, own, err := cfg.open()
	if err != nil {
		return nil, errors.Join(err, closeAll(own))
	}
	d, err := Start(core, runs)
	if err != nil {
		return nil, errors.Join(err, closeAll(own))
	}
	d.own = own
	// Without the mark, a restarted copy could dial an original; see displacement.wasDisplaced.
	if runs.members != nil {
		runs.members.markStart()
	}
	if cfg.Driver.Transport == nil {
		d.fit.assume(cfg.MaxPayload)
	}
	return d, nil
}

// open opens the parts that Driver lacks. It returns the complete Config, and the opened parts in the order in which
// they must be closed.
func (cfg NodeConfig) open() (d Config, own []io.Closer, err error) {
	d = cfg.Driver
	d.alone = cfg.Alone
	d.builtin = cfg.Builtin
	d.observe = cfg.Observe
	cfg.Log = notice.Log(cfg.Log)
	d.Log = cmp.Or(d.Log, cfg.Log)
	if d.Journal == nil {
		log, err := wal.Open(wal.Config{Dir: filepath.Join(cfg.Dir, "log"), Owner: cfg.ID, Log: cfg.Log})
		if err != nil {
			return d, own, err
		}
		d.Journal = log
		own = append(own, log)
	}
	if d.Snapshots == nil {
		directory, err := wal.OpenSnapshots(filepath.Join(cfg.Dir, "snapshots"))
		if err != nil {
			return d, own, err
		}
		d.Snapshots = directory
		d.ownFiles = true
	}
	peers := maps.Clone(cfg.Peers)
	maps.DeleteFunc(peers, func(id coterie.NodeID, address string) bool { return id == cfg.ID || address == "" })
	if d.Transport == nil && cfg.listen() == "" {
		d.Transport = transport.NewNetwork(transport.NetworkConfig{}).Join(cfg.ID)
		own = append([]io.Closer{d.Transport}, own...)
	}
	var places *addresses
	book := transport.Locator(d.Transport)
	switch {
	case !cfg.Forward || d.Forward != nil:
	case cfg.Builtin:
		d.side = sideOf(d.Transport)
	default:
		d.Forward = sideOf(d.Transport)
	}
	if d.Transport == nil {
		places = newAddresses(peers)
		places.handshakes = cfg.Greets
		t, err := tcp.Start(tcp.Config{
			ID: cfg.ID, Listen: cfg.listen(), Peers: peers, TLS: cfg.TLS, Insecure: cfg.Insecure, AcceptUnknown: cfg.AcceptUnknown, Log: cfg.Log,
			MaxPayload: cfg.MaxPayload, QueueBytes: max(16<<20, 2*cfg.MaxPayload), Dial: places.dial,
			DialledIdleTimeout: resend.ConnectionTimeout(cfg.ElectionTimeout),
		})
		if err != nil {
			return d, own, err
		}
		d.Transport = t
		book = ownBook{places, t}
		own = append([]io.Closer{t}, own...)
		if cfg.Forward {
			mux := transport.NewMux(t)
			d.Transport = mux.Channel(0)
			d.Forward = mux.Channel(1)
		}
	}
	if book != nil && cfg.Addresses != nil {
		if d.members, err = cfg.addressBook(book, peers, d); err != nil {
			return d, own, err
		}
		d.follow = cfg.follow(d.members, places)
		own = append([]io.Closer{d.members}, own...)
	} else if cfg.Addresses != nil {
		d.follow = cfg.warnOfHiddenAddresses()
	}
	return d, own, nil
}

func (cfg NodeConfig) addressBook(book transport.PeerLocator, peers map[coterie.NodeID]string, opened Config) (*addressBook, error) {
	file, found, err := openMark(cfg.Dir, opened.Snapshots)
	if err != nil {
		return nil, err
	}
	file.journal = opened.Journal
	d := newAddressBook(cfg.ID, book, peers, cfg.Log)
	// A stranger gets no place. After its restarts, place.mayBeForeign would pause the responses that keep it from bootstrapping.
	if own, ok := book.(ownBook); ok {
		d.strangers.locator = own.link
	}
	listen := cfg.Listen
	// The true listener tells a copy from its original. With a wrong address, a copy could dial the originals; see displacement.mayBeCopy.
	if l, ok := coterie.As[transport.Listener](cfg.Driver.Transport); ok && l.Addr() != nil {
		listen = l.Addr().String()
	} else if cfg.Driver.Transport == nil {
		listen = cfg.listen()
	}
	d.file = file
	d.displacement = displacement{config: placement{self: cfg.ID, listen: listen, all: maps.Clone(cfg.Peers), peers: peers}, found: found}
	return d, nil
}

// follow returns a handler of events that tells the transport of addresses. places is nil on a transport of the caller.
func (cfg NodeConfig) follow(members *addressBook, places *addresses) func(time.Time, any) {
	return func(now time.Time, event any) {
		// The newest addresses must come first. A copy that matched an older address would pass for its original; see displacement.mayBeCopy.
		if logged, ok := event.(replica.Logged); ok {
			members.compare(now, logged)
		}
		if found := cfg.Addresses(event); found != nil {
			members.learn(now, found)
		}
		if cfg.Departed != nil {
			members.forget(cfg.Departed(event))
		}
		// Without this call, a copy among copies would end its displacement, and would dial the originals; see displacement.mayBeCopy.
		if r, ok := event.(greeting.Report); ok && r.Answers {
			members.answered()
		}
		if r, ok := event.(greeting.Report); ok && places != nil {
			if r.Foreign {
				places.reject(r.Peer)
			} else {
				places.meet(r.Peer)
			}
		}
	}
}

func closeAll(own []io.Closer) error {
	var errs []error
	for _, c := range own {
		errs = append(errs, c.Close())
	}
	return errors.Join(errs...)
}
