package suzuki

import (
	"log/slog"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/internal/peer"
)

// Config describes a node. ID and Peers are required. Start also requires Transport and Journal. All peers must have
// the same Peers and MaxNames, and the sign of Lost must be the same everywhere.
type Config struct {
	ID        coterie.NodeID    // this node
	Peers     []coterie.NodeID  // all nodes, this one among them; at most 1024
	Transport coterie.Transport // used by Start only; not closed by the Node
	Journal   coterie.Journal   // used by Start only; not closed by the Node
	Resend    time.Duration     // a request that waits so long is repeated; default 100 ms
	Lost      time.Duration     // a token without a sign of life for this time is regenerated; at least 16 Resend; default 10 s or 20 Resend, if more; negative is never
	MaxNames  int               // names that a node remembers, forever; requests beyond are never granted; default 4096
	TryWait   time.Duration     // how long TryAcquire waits for the token; default 100 ms
	Log       *slog.Logger      // default slog.Default from Warn up
}

// common are the fields that all locks among peers have.
func (cfg Config) common() peer.Config {
	return peer.Config{
		ID: cfg.ID, Peers: cfg.Peers, Transport: cfg.Transport, Journal: cfg.Journal,
		Resend: cfg.Resend, MaxNames: cfg.MaxNames, TryWait: cfg.TryWait, Log: cfg.Log,
	}
}

// prepare checks the fields and fills in the defaults.
func (cfg Config) prepare() (Config, error) {
	common, err := cfg.common().Prepare("suzuki")
	cfg.Peers, cfg.Resend, cfg.MaxNames = common.Peers, common.Resend, common.MaxNames
	if cfg.Lost == 0 {
		cfg.Lost = max(10*time.Second, 20*cfg.Resend)
	}
	v := valid.New("suzuki: Config.", err)
	v.Unit("Lost", cfg.Lost)
	v.Refuse(cfg.Lost > 0 && cfg.Lost < 2*backoff*cfg.Resend,
		"Lost %v is less than %d times Config.Resend %v", cfg.Lost, 2*backoff, cfg.Resend)
	return cfg, v.Err()
}

// Node is a running Core: a lock.Locker of exclusive locks. Its methods are safe for concurrent use.
type Node struct {
	*peer.Node[*Core]
}

var _ lock.Locker = (*Node)(nil)

// Start runs a node. The error names the wrong field of Config, or says why the journal cannot be used.
func Start(cfg Config) (*Node, error) {
	core, err := NewCore(cfg)
	n, err := peer.Open("suzuki", core, cfg.common(), err)
	if err != nil {
		return nil, err
	}
	return &Node{n}, nil
}
