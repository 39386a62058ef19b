package snapshot

import (
	"cmp"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/replication/internal/link"
)

// Config describes one wrapped node.
type Config struct {
	ID coterie.NodeID // this node; required
	// Members are the nodes of a cut, in any order; required. Messages from and to other nodes pass unchanged.
	// A cut fails if the nodes differ in Members or FIFO.
	Members []coterie.NodeID
	// State encodes the wrapped Core's state, right after its Ready. The result must not change afterwards. Required.
	State func(coterie.Core) ([]byte, error)
	// FIFO is for links that keep their order. A cut then does not wait for late messages. It fails if a message
	// overtakes a marker, or follows a lost marker.
	FIFO bool

	Wait     time.Duration // from a marker until absent messages count as missing; default 500 ms
	Resend   time.Duration // between repeated requests of a cut; default 100 ms
	Timeout  time.Duration // until a cut fails, and until a node releases its part; default 30 s
	MaxCuts  int           // cuts in progress; a node keeps its part of so many cuts; default 16
	MaxBytes int           // limits one node's part: its state and the messages in flight to it; default 64 MiB
}

func (c Config) resolve() (Config, error) {
	v := valid.New("Config.", link.CheckMembers(c.ID, c.Members))
	c.Members = slices.Sorted(slices.Values(c.Members))
	c.Wait, c.Resend = cmp.Or(c.Wait, 500*time.Millisecond), cmp.Or(c.Resend, 100*time.Millisecond)
	c.Timeout, c.MaxCuts, c.MaxBytes = cmp.Or(c.Timeout, 30*time.Second), cmp.Or(c.MaxCuts, 16), cmp.Or(c.MaxBytes, 64<<20)
	v.Require(c.State != nil, "State is required")
	v.Require(c.Wait > 0, "Wait is negative")
	v.Unit("Wait", c.Wait)
	v.Require(c.Resend > 0, "Resend is negative")
	v.Require(c.Timeout > c.Wait, "Timeout %v must be over Config.Wait, %v", c.Timeout, c.Wait)
	v.Require(c.MaxCuts > 0, "MaxCuts is negative")
	v.Require(c.MaxBytes > 0, "MaxBytes is negative")
	return c, v.Err()
}
