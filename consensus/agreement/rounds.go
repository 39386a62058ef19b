package agreement

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/wire"
)

// MaxValueBytes is the size of the longest value of [OM] and [DolevStrong].
const MaxValueBytes = 4096

// Config configures an [OM] or a [DolevStrong]. All fields but ID, Value and Key must be equal on all nodes.
type Config struct {
	ID      coterie.NodeID
	Nodes   []coterie.NodeID // all nodes, with the sender
	Faulty  int              // f, the m of OM(m)
	Sender  coterie.NodeID   // the commanding general
	Value   []byte           // the sender's value; the other nodes ignore it
	Default []byte           // takes the place of a missing or ambiguous value; default empty
	Start   time.Time        // the start of round 1; required
	Round   time.Duration    // the length of a round, 1 ms to 1 h; default 1 s

	// DolevStrong alone needs keys. Signatures cover Start, so two runs with the same keys must have different starts.
	Keys map[coterie.NodeID]ed25519.PublicKey
	Key  ed25519.PrivateKey
}

// relayed is a value on its way from the sender. It is a message, and also a record. The record without a path ends the run.
type relayed struct {
	path       []byte // the indexes of the nodes that have sent it, the sender first
	value      []byte
	signatures []byte // in DolevStrong one for each node of the path
}

func (m relayed) encode() []byte {
	return wire.AppendBytes(wire.AppendBytes(wire.AppendBytes([]byte{format}, m.path), m.value), m.signatures)
}

// rounds is the common part of the synchronous protocols. A message with a path of r nodes counts until round r ends. A node
// that takes the message adds itself to the path, and relays it to all nodes outside the path.
type rounds struct {
	cfg            Config
	nodes          members
	me, sender     byte
	protocol       synchronous
	signatureBytes int // for each node of a path
	out            coterie.Outbox

	relays   []relayed
	repeatAt time.Time
	ended    bool // durable
	decided  bool // in this incarnation
}

// synchronous holds the steps in which OM and DolevStrong differ.
type synchronous interface {
	take(m relayed) (isNew bool)
	sign(value []byte) []byte
	choose() []byte
}

func newRounds(cfg Config, factor int, p synchronous) (rounds, error) {
	nodes := members(slices.Sorted(slices.Values(cfg.Nodes)))
	cfg.Round, cfg.Value, cfg.Default = cmp.Or(cfg.Round, time.Second), bytes.Clone(cfg.Value), bytes.Clone(cfg.Default)
	c := rounds{cfg: cfg, nodes: nodes, protocol: p}
	c.me, c.sender = byte(slices.Index(nodes, cfg.ID)), byte(slices.Index(nodes, cfg.Sender))
	v := valid.New("agreement: Config.", nodes.validate(cfg.ID, cfg.Faulty, factor))
	v.Require(slices.Contains(nodes, cfg.Sender), "Sender %q is not among the Nodes", cfg.Sender)
	v.Require(len(cfg.Value) <= MaxValueBytes, "Value is %w: %d bytes, over %d", coterie.ErrTooLarge, len(cfg.Value), MaxValueBytes)
	v.Require(!cfg.Start.IsZero(), "Start is required")
	v.Unit("Round", cfg.Round)
	v.Require(cfg.Round > 0 && cfg.Round <= time.Hour, "Round %v is not within 1ms and 1h", cfg.Round)
	return c, v.Err()
}

func (c *rounds) decode(data []byte) (m relayed, err error) {
	err = parse(data, func(r *wire.Reader) {
		m = relayed{r.Bytes(), r.Bytes(), r.Bytes()}
		if len(m.path) > c.cfg.Faulty+1 || len(m.value) > MaxValueBytes || len(m.signatures) != len(m.path)*c.signatureBytes {
			r.Fail("a path of %d nodes with %d bytes of value and %d of signatures", len(m.path), len(m.value), len(m.signatures))
			return
		}
		for i, node := range m.path {
			if int(node) >= len(c.nodes) || slices.Contains(m.path[:i], node) || m.path[0] != c.sender {
				r.Fail("the path %v must name different nodes, the sender first", m.path)
			}
		}
	})
	return m, err
}

func (c *rounds) endOf(round int) time.Time {
	return c.cfg.Start.Add(time.Duration(round) * c.cfg.Round)
}

// accept takes a message and prepares its relay. It reports whether the message was new.
func (c *rounds) accept(m relayed) bool {
	if !c.protocol.take(m) {
		return false
	}
	if c.me != c.sender {
		m = relayed{append(slices.Clip(m.path), c.me), m.value, slices.Concat(m.signatures, c.protocol.sign(m.value))}
	}
	if len(m.path) <= c.cfg.Faulty+1 {
		c.relays = append(c.relays, m)
	}
	return true
}

// Replay restores a message that the node has taken, or the end of the run.
func (c *rounds) Replay(record []byte) error {
	m, err := c.decode(record)
	switch {
	case err != nil:
	case len(m.path) == 0:
		c.ended = true
	default:
		c.accept(m)
	}
	return err
}

// Step takes a message, unless its round is over.
func (c *rounds) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	m, err := c.decode(payload)
	if err != nil {
		return err
	}
	if len(m.path) == 0 || c.nodes[m.path[len(m.path)-1]] != from || slices.Contains(m.path, c.me) {
		return fmt.Errorf("agreement: the path %v does not lead from %q to this node", m.path, from)
	}
	if !c.ended && now.Before(c.endOf(len(m.path))) && c.accept(m) {
		c.out.Save(payload)
	}
	return nil
}

// Tick sends the messages of the current round, or decides after the last round.
func (c *rounds) Tick(now time.Time) {
	if c.decided {
		return
	}
	if c.me == c.sender && len(c.relays) == 0 {
		m := relayed{[]byte{c.me}, c.cfg.Value, c.protocol.sign(c.cfg.Value)}
		c.accept(m)
		c.out.Save(m.encode())
	}
	if last := c.cfg.Faulty + 1; c.ended || !now.Before(c.endOf(last)) {
		if !c.ended {
			c.out.Save(relayed{}.encode())
		}
		c.ended, c.decided, c.repeatAt = true, true, time.Time{}
		c.out.Emit(Decided{Value: c.protocol.choose(), Round: last})
		return
	}
	if c.repeatAt = c.cfg.Start; now.Before(c.cfg.Start) {
		return
	}
	round := int(now.Sub(c.cfg.Start)/c.cfg.Round) + 1
	c.repeatAt = now.Add(min(c.cfg.Round/4, c.endOf(round).Sub(now)))
	for _, m := range c.relays {
		if len(m.path) == round {
			c.relay(m)
		}
	}
}

func (c *rounds) relay(m relayed) {
	payload := m.encode()
	for i, id := range c.nodes {
		if !slices.Contains(m.path, byte(i)) {
			c.out.Send(id, payload)
		}
	}
}

// Ready returns the effects of the batch.
func (c *rounds) Ready() coterie.Ready {
	c.out.Wake(c.repeatAt)
	return c.out.Take()
}
