// Package ring elects the greatest live id by sending ids round a ring.
//
// Use it for work that may be done twice, or whose effects are guarded by the Epoch. It does NOT guarantee one leader
// at a time. It asks no quorum: while the network is split, each side elects a leader of its own. Links or nodes slower
// than the timeouts have the same effect. Package election names the alternatives.
//
// A node that finds the leader silent, or that has just started, sends its id to the next node. Each node passes on a
// greater id. It replaces a smaller id by its own, unless it has sent its own already. A node that gets its own id back
// leads, and its announcement goes round once. Each hop is acknowledged, and sent again every Resend. A node that has
// not acknowledged three times is skipped, and tried again after two Timeouts. The leader sends five heartbeats per
// Timeout to all nodes.
//
// # Guarantees
//
// An epoch has one leader, and at a node epochs never go back (see election.Elected). Loss, repetition, reordering,
// crashes, restarts and partitions do not change that.
//
// After the last fault a group comes to have exactly one leader, its greatest id. This holds while the links between
// the live nodes of the group work within Resend, there and back. It takes a few Timeouts, and three Resend more for
// each neighbour that is down. If the links between two nodes fail one way only, the ring may not close. Then no node
// is elected until the links work. Package election describes lasting faults of the leader's links.
//
// # Costs
//
// These are the messages of n nodes if no link fails, without heartbeats and without the acknowledgement of each hop:
//
//	all start at once, ids fall along the ring  n(n+1)/2 + n
//	all start at once, ids rise along the ring  2n-1 + n
//	only the greatest starts                    2n
//	one starter, with Config.Collect            2n+1, or 2n if it is the greatest
//
// # Papers
//
// Chang and Roberts, "An improved algorithm for decentralized extrema-finding in circular configurations of processes",
// Communications of the ACM 22(5), 1979. Config.Collect selects the form that textbooks call the ring algorithm, after
// Le Lann 1977: one list collects the live ids, and the greatest of them leads.
package ring

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/election/internal/reign"
	"github.com/coterie-go/coterie/internal/valid"
)

// Config configures a node. ID, Peers and, for Start, Transport and Journal are required.
type Config struct {
	ID coterie.NodeID // required: this node, one of Peers
	// Peers is required. It lists all nodes in the order of the ring, at most 256. Give each node the same
	// list.
	Peers     []coterie.NodeID
	Transport coterie.Transport // required by Start; not closed by the Node
	Journal   coterie.Journal   // required by Start; not closed by the Node
	Collect   bool              // a list of ids goes round, not the greatest one; the same at each
	Timeout   time.Duration     // silence of the leader before an election; default 1 s
	// Resend is the time until a hop is sent again, at most a third of Timeout. Default a tenth of Timeout.
	Resend time.Duration
	Log    *slog.Logger // default slog.Default from Warn up
}

// Core is the pure machine; the order of calls is coterie.Core's. Leader and Elect are its typed calls, and
// election.Elected is its event. It keeps the invariants of every election, and this one: a hop is in flight to one
// node at a time. It is not safe for concurrent use.
type Core struct {
	reign.Core
	alg ring
}

const (
	tries   = 3   // the tries of one hop, before the ring skips to the next node
	maxHops = 512 // the hops that may wait for their Ack; older hops are given up
)

type ring struct {
	core            *reign.Core
	collect         bool
	timeout, resend time.Duration

	participant bool      // this node has sent or passed on an id in this election
	deadline    time.Time // when to begin again if there is no leader
	hops        []hop     // in flight
	number      uint64    // counts this incarnation's hops; if an Ack of an earlier incarnation ends a hop, the deadline helps
	skip        map[int]time.Time
}

// hop is a message that was not acknowledged yet.
type hop struct {
	message reign.Message
	to      int
	direct  bool // for that node alone: no other node is taken instead
	sent    int
	at      time.Time // when to send again
}

// NewCore makes the pure machine. The error names the field of Config that is wrong.
func NewCore(cfg Config) (*Core, error) {
	cfg.Timeout = cmp.Or(cfg.Timeout, time.Second)
	cfg.Resend = cmp.Or(cfg.Resend, cfg.Timeout/10)
	c := &Core{}
	c.alg = ring{
		core: &c.Core, collect: cfg.Collect, timeout: cfg.Timeout, resend: cfg.Resend, skip: make(map[int]time.Time),
	}
	v := valid.New("ring: Config.", c.Init("ring", &c.alg, cfg.ID, cfg.Peers, cfg.Timeout))
	v.Refuse(cfg.Timeout > 0 && (cfg.Resend <= 0 || cfg.Resend > cfg.Timeout/3), "Resend is not between 0 and a third of Config.Timeout")
	if err := v.Err(); err != nil {
		return nil, err
	}
	return c, nil
}
