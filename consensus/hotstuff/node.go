package hotstuff

import (
	"context"
	"crypto/ed25519"
	"log/slog"
	"net/http"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/ledger"
	"github.com/coterie-go/coterie/consensus/internal/signed"
	"github.com/coterie-go/coterie/transport"
)

// Config configures a Node or a Core. A Core needs ID, Voters, Keys and Key. A Node also needs StateMachine and Dir.
//
// Voters, Keys and Group identify the group, and never change. SnapshotBytes, MaxCommandBytes and MaxBatchBytes must be equal
// on all replicas. The replicas compare them, and log a difference.
type Config struct {
	ID     coterie.NodeID                       // names this replica forever
	Voters map[coterie.NodeID]string            // at most 256 replicas and their addresses; a Transport needs no addresses
	Keys   map[coterie.NodeID]ed25519.PublicKey // the public keys of all Voters
	Key    ed25519.PrivateKey                   // this replica's private key; keep it secret
	Group  string                               // names the chain; no signature counts under another name; default none

	StateMachine coterie.StateMachine // the application; equal states must give snapshots of equal bytes
	Dir          string               // the directory for the journal and the snapshots
	TLS          *transport.Identity  // mutual TLS between the replicas; required beyond the loopback
	Insecure     bool                 // permits unencrypted traffic beyond the loopback; votes stay signed
	Listen       string               // where to accept the peers; default this replica's address in Voters
	Transport    coterie.Transport    // instead of TCP; the Node does not close it
	Journal      coterie.Journal      // instead of Dir; the Node does not close it
	Snapshots    coterie.Snapshots    // instead of Dir
	Driver       consensus.Config     // limits of sessions and waiting calls; Start rejects resources, Check and snapshot intervals
	Log          *slog.Logger         // default slog.Default from Warn up

	// Timeout is how long a request may wait before the replica asks for the next leader. Choose at least ten round trips.
	// Each view without a commit adds half of it. Default 1 s.
	Timeout         time.Duration
	SnapshotBytes   int // least bytes of log between two snapshots; default 64 MiB, below 2 GiB
	MaxCommandBytes int // a longer command is coterie.ErrTooLarge; default 1 MiB, at most 8 MiB
	MaxBatchBytes   int // bytes of commands in a block; one command always fits; default 512 KiB, at most 8 MiB

	// AcceptJournal makes the other replicas count this replica's votes at once, although they have met a later journal. Set it
	// for one start if no quorum of other replicas can run. With more than f such or faulty replicas, the history can fork.
	AcceptJournal bool
}

// Node is a running replica, and a [consensus.Replica] whose caller trusts this one machine. Every replica takes proposals and
// reads. Every method is safe for concurrent use:
//
//	Propose(ctx, command) ([]byte, error)        replicates a command, as coterie.Replica says
//	Read(ctx, query) ([]byte, error)             answers linearizably; it costs a commit
//	NewSession(ctx) (*consensus.Session, error)  expires when idle; consensus.NewProposer(node) lasts
//	Request(ctx, signed) ([]byte, error)         executes the request of a Client
//	Metrics(ctx) (Metrics, error)
//	Status() coterie.Status                      its Term is the view
//
// Close, Done, Err and Do come from [consensus.Driver]. Snapshot returns errors.ErrUnsupported.
type Node struct{ *ledger.Node[*Core] }

var _ consensus.Replica = (*Node)(nil)

// Start starts a replica, or restarts it from its journal. Close it.
func Start(cfg Config) (*Node, error) {
	node, err := ledger.Start(rules, ledger.Config(cfg), newCore)
	if err != nil {
		return nil, err
	}
	return &Node{node}, nil
}

// Metrics counts the work of a replica since it started. It also describes the queue of commands:
//
//	Blocks        executed blocks
//	Rounds        views that were given up
//	Fetched       blocks that came from another replica's log
//	Snapshots     own snapshots that replaced the log
//	Unattested    such snapshots that too few replicas attested; check the state machine
//	Installs      snapshots that came from another replica
//	BadSnapshots  incoming snapshots with false content
//	Ignored       valid votes and proposals for another height, round or branch
//	Refused       messages that a Node dropped as malformed or falsely signed
//	Diverged      snapshots, own or of a peer, that differ from an attested snapshot, and forks; the log names the replica
//	DoubleVotes   times that a peer has signed two different votes for one step; the log names the peer
//	Depth         commands of this replica that wait for their commit
//	PendingBytes  bytes of these commands; the replica rejects commands beyond 64 MiB
//	OldestAge     the time.Duration for which the oldest of these commands has waited
//	Rejoining     true while a peer waits for the way back of this replica; see "Lost disks" in the package comment
type Metrics = ledger.Metrics

// ErrProof is wrapped by the error of a [Verifier] for a false signature or certificate. The sender is faulty, or belongs to
// another group.
var ErrProof = ledger.ErrProof

// Verifier checks messages before a Core sees them. Its method Verify(from, payload) error is meant as host.Config.Check or
// sim.Node.Check, and is safe for concurrent use. A Node has its own Verifier.
type Verifier = ledger.Verifier

// NewVerifier returns the Verifier of a group. It uses only the settings that all replicas share.
func NewVerifier(cfg Config) (*Verifier, error) { return ledger.NewVerifier(rules, ledger.Config(cfg)) }

// Serve serves a replica to the clients of [Dial] over HTTP: POST /request and GET /status. Anyone can make a client's key, so
// a caller beyond the loopback needs a verified client certificate, unless you pass [consensus.Insecure]. A proxy on the same machine
// makes each caller look local, so that proxy must authenticate the callers. Web pages are rejected as by [consensus.Handler].
func Serve(n *Node, options ...consensus.HandlerOption) http.Handler {
	return ledger.Serve(n.Node, options...)
}

// ClientConfig says where the replicas are. Addrs maps each replica to the base URL of its [Serve]. All fields are the same as in
// [github.com/coterie-go/coterie/consensus/pbft.ClientConfig].
type ClientConfig = signed.ClientConfig

// Client is a [coterie.Replica] of the whole group that trusts no single replica. It returns a result when f+1 replicas have
// given the same result. Each call is executed once. It is safe for concurrent use.
type Client = signed.Client

// Dial makes a Client. It returns when f+1 replicas have answered, or with an error when ctx is done. Close the Client.
// The Client counts replicas, not addresses, as [github.com/coterie-go/coterie/consensus/pbft.Dial] describes.
func Dial(ctx context.Context, cfg ClientConfig) (*Client, error) {
	return signed.Dial(ctx, rules.Name, cfg)
}
