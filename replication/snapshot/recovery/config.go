package recovery

import (
	"cmp"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/enum"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/replication/internal/link"
)

// Method is a way to recover. The package comment compares the methods.
type Method uint8

// The first four methods log each step, and take checkpoints only to shorten the log. The others have no log.
const (
	Pessimistic Method = iota // the receiver saves each step before its effects leave
	SenderBased               // the sender of a message keeps the receiver's step in memory before its effects leave
	Causal                    // each node that depends on a step keeps it in memory, until Faults+1 nodes have it
	Optimistic                // the receiver saves its steps later
	Coordinated               // the first member by name starts a cut, and each node saves its state in that cut
	Induced                   // each node starts rounds; a message of a newer round forces a checkpoint
	Independent               // each node takes checkpoints by itself
)

// String returns a name such as "pessimistic".
func (m Method) String() string {
	return enum.Name(m, "pessimistic", "sender-based", "causal", "optimistic", "coordinated", "induced", "independent")
}

func (m Method) logs() bool   { return m <= Optimistic }
func (m Method) copies() bool { return m == SenderBased || m == Causal }
func (m Method) rounds() bool { return m == Coordinated || m == Induced }

// Config describes one node. Nodes that differ in Members or Method reject each other's messages and journals.
type Config struct {
	ID      coterie.NodeID   // this node; required
	Members []coterie.NodeID // all nodes, in any order; required
	Method  Method           // default Pessimistic
	// State encodes the whole state of the wrapped Core, with its timers and its random generator. Required.
	State func(coterie.Core) ([]byte, error)
	// Restore returns a Core that behaves exactly as the Core that State encoded. It must not change state. Required.
	Restore func(state []byte) (coterie.Core, error)

	Faults          int           // crashes at once that leave no orphan with Causal; default 1
	Interval        time.Duration // between writes of the log, and between status messages; default 50 ms
	CheckpointEvery time.Duration // default 1 s
	MaxBytes        int           // limits the log in memory, with 64 bytes for each waiting event; default 64 MiB
}

const (
	maxMembers     = 64
	maxCheckpoints = 32
	maxUnsaved     = 32 << 10 // bytes of steps; it also bounds the copies that ride on a message, for each member
)

func (c Config) resolve() (Config, error) {
	v := valid.New("Config.", link.CheckMembers(c.ID, c.Members))
	v.Refuse(len(c.Members) > maxMembers, "Members has %d names; the limit is %d", len(c.Members), maxMembers)
	v.Refuse(c.Method > Independent, "Method %d is unknown", c.Method)
	v.Refuse(c.State == nil, "State is required")
	v.Refuse(c.Restore == nil, "Restore is required")
	v.Refuse(c.Faults < 0, "Faults is negative")
	v.Refuse(c.Interval < 0, "Interval is negative")
	v.Refuse(c.CheckpointEvery < 0, "CheckpointEvery is negative")
	v.Refuse(c.MaxBytes < 0, "MaxBytes is negative")
	c.Members, c.Faults, c.MaxBytes = slices.Sorted(slices.Values(c.Members)), cmp.Or(c.Faults, 1), cmp.Or(c.MaxBytes, 64<<20)
	c.Interval, c.CheckpointEvery = cmp.Or(c.Interval, 50*time.Millisecond), cmp.Or(c.CheckpointEvery, time.Second)
	return c, v.Err()
}
