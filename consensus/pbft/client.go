package pbft

import (
	"context"
	"crypto/tls"
	"net/http"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/signed"
)

// Request executes a client's signed request, as Dial's client makes it, and returns the reply. It is executed once,
// however many replicas are asked; every copy is answered with the same reply.
func (n *Node) Request(ctx context.Context, request []byte) ([]byte, error) {
	return n.server.Request(ctx, request)
}

// Serve gives a replica to the clients that Dial makes, over HTTP. Clients are known by keys that they make themselves,
// and anyone can make a key. So a caller beyond the loopback needs a verified client certificate, unless you pass
// [consensus.Insecure]. A proxy on the same machine makes each caller look local, so that proxy must authenticate the callers.
// Web pages are rejected as by [consensus.Handler].
//
//	POST /request  the body is a signed request; the response body is the reply
//	GET  /status   coterie.Status as JSON
func Serve(n *Node, options ...consensus.HandlerOption) http.Handler {
	return n.server.Handler(options...)
}

// ClientConfig says where the replicas are. It needs Addrs, or Nodes and Ask.
type ClientConfig struct {
	// Addrs are the base URLs at which Serve serves the replicas, for all of them.
	Addrs map[coterie.NodeID]string
	// TLS is for https; default the system's roots and no client certificate.
	TLS *tls.Config
	// Insecure permits http URLs beyond the loopback. Requests then travel unencrypted, and anyone on the way
	// can forge the replies. Without it, Dial fails for such a URL.
	Insecure bool
	// Nodes and Ask are used instead of Addrs: Ask gives a signed request to one replica's Node.Request by
	// other means. It must be safe for concurrent use. Ask also carries the request by which [Dial] asks each
	// server for its ID and the size of its group.
	Nodes []coterie.NodeID
	Ask   func(ctx context.Context, to coterie.NodeID, signed []byte) (reply []byte, err error)
	// TryTimeout is how long f+1 replicas are waited for before all are asked, and then all again. Default
	// 2 s. While long requests are in flight, the wait lasts at least 4 s for each MiB that the client sends.
	TryTimeout time.Duration
	// Clock tells the wall time; default time.Now. Requests of a clock that is more than a minute ahead of
	// the replicas' are rejected.
	Clock func() time.Time
}

// Client is a coterie.Replica of a whole group, and trusts no single member. It returns a result only if f+1 replicas
// have answered alike, so that at least one of them is correct (§4.1). Each of its calls is executed exactly once,
// however often it is sent. A read is ordered as a command is, since answers from different points of the log would not
// be alike. Every call costs f+1 entries of the log, all but one of which change nothing.
//
// Its methods are safe for concurrent use.
type Client struct{ client *signed.Client }

var _ coterie.Replica = (*Client)(nil)

// Dial makes a Client. It returns when f+1 replicas have answered alike, or with an error when ctx is done. Close it.
// If all but f replicas respond with the status 403, a call fails at once with rpc.ErrForbidden. Propose adds ErrUnknownOutcome,
// because another replica may have taken the command.
//
// The Client counts replicas, not addresses. Each server states its ID and the size of its group.
//   - If the list lacks replicas, f follows from the stated size. A list with at most f different replicas is an error.
//   - Servers with the same address or the same ID count once.
//   - A server that names another group than most servers gets no command, and slog.Default gets a warning. A server states
//     its group at the first request and after each failed request. Servers of release 7 pass unchecked.
//   - Dial waits up to ClientConfig.TryTimeout for a silent server whose statement could raise f. It needs the responses of two
//     replicas, unless the list leads to only one.
//
// List all replicas nevertheless, because the statements are not signed. The Client cannot see through a list with only faulty
// replicas, or a faulty server that states two IDs at two addresses. With a short list it may take f too low if several listed
// replicas lie. A server that states nothing counts by its address.
//
// So make sure that no two addresses lead to one server: use https, and give each replica a certificate for its own host name only.
func Dial(ctx context.Context, cfg ClientConfig) (*Client, error) {
	client, err := signed.Dial(ctx, "pbft", signed.ClientConfig(cfg))
	if err != nil {
		return nil, err
	}
	return &Client{client}, nil
}

// Propose executes a command and returns the result that f+1 replicas agree on. It tries until ctx is done; the error then
// is ErrUnknownOutcome and ctx.Err(). It is ErrUnknownOutcome, too, if the replicas reject the request for its clock.
//
// A command and its 114 bytes of headers must fit Config.MaxCommandBytes. A longer command is not executed. The error is
// [ErrTooLarge] as soon as f+1 replicas have rejected it. Over HTTP the same error applies to a request over 16 MiB.
// Read has the same limits.
//
// Propose also gives up if the consensus.Checker of all but f replicas rejects the command. That error is ErrUnknownOutcome,
// because a Byzantine replica could propose the command again after an upgrade.
func (c *Client) Propose(ctx context.Context, command []byte) ([]byte, error) {
	return c.client.Propose(ctx, command)
}

// Read answers a query linearizably, by f+1 replicas that agree. If ctx is done first, the error is ctx.Err().
func (c *Client) Read(ctx context.Context, query []byte) ([]byte, error) {
	return c.client.Read(ctx, query)
}

// Status returns the zero Status: a Client is not a replica, and trusts no single replica's response.
func (c *Client) Status() coterie.Status {
	return c.client.Status()
}

// Close ends the calls in progress and waits for them. Closing twice is harmless.
func (c *Client) Close() error {
	return c.client.Close()
}
