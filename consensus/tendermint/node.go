package tendermint

import (
	"context"
	"net/http"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/ledger"
	"github.com/coterie-go/coterie/consensus/internal/signed"
)

// Config configures a Node or a Core. A Core needs ID, Voters, Keys and Key. A Node also needs StateMachine and Dir.
// [ledger.Config] describes all fields.
//
// Timeout is how long a replica waits for a proposal. It waits a quarter of that for the last prevotes, and half for the
// last precommits. Each failed round adds half of these times. Default 1 s.
type Config ledger.Config

// Node is a running replica, and a [consensus.Replica] whose caller trusts this one machine. Every replica takes proposals and
// reads. In its Status, Leader is the proposer and Term is the height. [ledger.Node] describes the methods.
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

// Metrics has the counters of a replica, and the depth and the age of its queue of commands. [ledger.Metrics] describes the fields.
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
// protect the handler by TLS with client certificates, or by your own authentication.
func Serve(n *Node) http.Handler { return ledger.Serve(n.Node) }

// ClientConfig says where the replicas are. Addrs maps each replica to the base URL of its [Serve]. All fields are the same as in
// [github.com/coterie-go/coterie/consensus/pbft.ClientConfig].
type ClientConfig = signed.ClientConfig

// Client is a coterie.Replica of the whole group that trusts no single replica. It returns a result when f+1 replicas have
// given the same result. Each call is executed once. It is safe for concurrent use.
type Client = signed.Client

// Dial makes a Client. It returns when f+1 replicas have answered, or with an error when ctx ends. Close the Client.
// The Client counts replicas, not addresses, as [github.com/coterie-go/coterie/consensus/pbft.Dial] describes.
func Dial(ctx context.Context, cfg ClientConfig) (*Client, error) {
	return signed.Dial(ctx, rules.Name, cfg)
}
