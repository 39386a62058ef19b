package abd

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/internal/enum"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/resend"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/quorum"
)

// Form is the guarantee of a register for a read that overlaps with a write, after Lamport 1986.
type Form uint8

// The forms of a register, the strongest first.
const (
	Atomic  Form = iota // linearizable
	Regular             // the last value written before the read, or one being written
	Safe                // any value or none; but the last value if nothing is being written
)

// String returns a name such as "atomic".
func (f Form) String() string { return enum.Name(f, "atomic", "regular", "safe") }

// Config describes one node. Every node has the same System, Form and Faulty, or the nodes reject each other. System must
// not change once a server has stored a register.
type Config struct {
	ID     coterie.NodeID   // required; a node outside of the System is a client only
	System quorum.ReadWrite // required; the servers, and which of them must answer
	Form   Form             // default Atomic
	// Faulty is the number of servers that may be Byzantine. If it is more than 0, it requires the Safe form and a
	// System with a resilience of at least Faulty. Any read and write quorum must have 2*Faulty+1 nodes in common
	// (quorum.Masking). Default 0.
	Faulty int
	Seed   uint64        // only for NewCore, which needs a new one at each start; Start takes a random seed
	Resend time.Duration // silence after which a server is probed, and gets a lost request again; default 50 ms
	// Hedge first asks only a quorum of servers, beginning with this node. It asks the others if no quorum has answered
	// after this time. This halves the messages, but adds a delay whenever a server of the first quorum is down.
	// Servers that did not answer in time are asked last from then on. Default 0, which asks all servers at once.
	Hedge      time.Duration
	MaxPending int // operations in progress on this node; default 1024
	MaxKey     int // bytes in a key that this node reads or writes; default 1 KiB
	MaxValue   int // bytes in a value that this node writes; default 1 MiB

	Transport coterie.Transport // required by Start; not closed by the Node
	Journal   coterie.Journal   // required by Start; not closed by the Node
	Log       *slog.Logger      // default slog.Default from Warn up

	// AcceptJournal makes the other nodes accept this server's journal, although they have met a later one. The server then fetches
	// nothing. Set it for one start after a restore of all servers. Reads can miss the writes that the journal lacks.
	AcceptJournal bool
}

func (c Config) withDefaults() Config {
	if c.Resend == 0 {
		c.Resend = 50 * time.Millisecond
	}
	if c.MaxPending == 0 {
		c.MaxPending = 1024
	}
	if c.MaxKey == 0 {
		c.MaxKey = 1 << 10
	}
	if c.MaxValue == 0 {
		c.MaxValue = 1 << 20
	}
	return c
}

func (c Config) validate() error {
	v := valid.New("abd: Config.")
	v.Refuse(c.ID == "", "ID is required")
	broken := errors.Join(c.System.Read().Err(), c.System.Write().Err())
	v.Refuse(broken != nil, "System: %w", broken)
	v.Refuse(c.Form > Safe, "Form is %d", c.Form)
	v.Refuse(c.Faulty < 0, "Faulty is %d; it must not be negative", c.Faulty)
	if c.Faulty > 0 && broken == nil {
		v.Refuse(c.Form != Safe, "Form must be Safe if servers may lie (Faulty is %d)", c.Faulty)
		shared, resilience := c.System.Overlap(), c.System.Resilience()
		v.Refuse(shared < 2*c.Faulty+1, "System: some read and write quorum share %d nodes only; to mask %d Byzantine servers it takes %d",
			shared, c.Faulty, 2*c.Faulty+1)
		v.Refuse(resilience < c.Faulty, "System has no quorum left when %d nodes are silent", c.Faulty)
	}
	v.Refuse(c.Seed == 0, "Seed is 0; it must be set")
	v.Refuse(c.Resend < 0, "Resend is negative")
	v.Refuse(c.Hedge < 0, "Hedge is negative")
	v.Refuse(c.MaxPending < 0 || c.MaxKey < 0 || c.MaxValue < 0, "MaxPending, MaxKey and MaxValue must not be negative")
	return v.Err()
}

// Errors of operations.
var (
	// ErrConcurrent is the result of a read of a Safe register if too few servers confirm the same value. A write was
	// in progress, or a writer stopped in the middle of a write. Read again. The read succeeds after the next complete
	// write.
	ErrConcurrent = errors.New("abd: read while a write is under way")
	// ErrTooLarge is returned for a key or a value over its limit. The operation was not started.
	ErrTooLarge = fmt.Errorf("abd: key or value %w", coterie.ErrTooLarge)
)

// ReadDone is the event that ends a read.
type ReadDone struct {
	ID     uint64 // as given to Read
	Value  []byte // nil if the register was never written; nobody may change it
	Rounds int    // round trips taken, 1 or 2
	Err    error  // nil or ErrConcurrent
}

// WriteDone is the event that ends a write: a write quorum holds its value.
type WriteDone struct {
	ID uint64 // as given to Write
}

// Core is one node: a server that stores registers, and a client of all servers. These invariants hold between calls:
//   - The timestamp of a stored register never decreases. The register in a reply is on disk when the reply leaves.
//   - Each timestamp has only one value. Its nonce belongs to one incarnation of the writer, and the sequence numbers
//     of an incarnation only increase.
//   - An operation counts each server once in each of its rounds.
//
// A Core is not safe for concurrent use; a host serializes the calls.
type Core struct {
	cfg   Config
	out   coterie.Outbox
	nodes []coterie.NodeID // the servers, in the order in which they are asked

	registers       map[string]register // the registers of this server
	journal         compaction.Growth   // Entries counts all records, Bytes the obsolete records, and State the current ones
	chance          *rand.Rand          // spreads compactions
	compactionScale float64             // spaces the next compaction, 0.75 to 1

	identity
	recovery *recovery                   // nil if this node has its data
	listings map[coterie.NodeID]*listing // for the servers that recover
	fencing  bool                        // this batch has begun an incarnation for one of them, but its messages still name the previous
	now      time.Time

	nonce   uint64                          // the nonce in the timestamps of this incarnation
	lastSeq uint64                          // the greatest sequence number in those timestamps
	round   uint64                          // the newest round, unique among incarnations too
	rounds  map[uint64]*operation           // the operations in progress, by their current round
	pending map[uint64]*operation           // the same, by the id that the caller gave
	retries []retry                         // in order of time; entries of finished rounds are skipped
	links   map[coterie.NodeID]*resend.Link // to each server; the id of a request is its round
}

// register is a register in the store of a server, or in a server's report.
type register struct {
	at    timestamp
	value []byte
}

// operation is one read or write in progress.
type operation struct {
	id      uint64
	key     string
	write   bool
	storing bool         // the operation is in its second round
	tally   quorum.Tally // counts the responses of the current round, which is its ballot
	reports []report     // answers of the first round
	chosen  register     // the register to store, or to return
	request []byte       // the request of the current round
	asked   quorum.Set   // with Hedge: the servers asked first in the current round; empty before
}

type report struct {
	from coterie.NodeID
	register
}

type retry struct {
	at    time.Time
	round uint64
}

// queueDelay is how long requests may wait in the queue of a link. A response also waits for a sync, so this allows for slow disks.
const queueDelay = 500 * time.Millisecond

// NewCore returns a node with empty state; Replay restores the saved state.
func NewCore(cfg Config) (*Core, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	rng := rand.New(rand.NewPCG(cfg.Seed, 0x616264))
	links := map[coterie.NodeID]*resend.Link{}
	for _, id := range cfg.System.Nodes() {
		links[id] = resend.NewLink(cfg.Resend, queueDelay)
	}
	return &Core{
		cfg:             cfg,
		links:           links,
		nodes:           order(cfg.System.Nodes(), cfg.ID),
		registers:       map[string]register{},
		chance:          rng,
		compactionScale: 1 - rng.Float64()/4,
		nonce:           rng.Uint64(),
		round:           rng.Uint64() >> 2, // far from the rounds of other incarnations, whose replies may still come
		identity:        newIdentity(cfg),
		listings:        map[coterie.NodeID]*listing{},
		rounds:          map[uint64]*operation{},
		pending:         map[uint64]*operation{},
	}, nil
}

// order returns the order in which the node asks the servers. It begins with the node itself, whose response is the
// fastest, and continues with the next ids in a circle. So each node of a cluster prefers different servers.
func order(nodes []coterie.NodeID, self coterie.NodeID) []coterie.NodeID {
	at, _ := slices.BinarySearch(nodes, self)
	return slices.Concat(nodes[at:], nodes[:at])
}

// Read starts a read of the register. The read ends with a ReadDone event with the same id. No other operation in
// progress may have this id. It returns coterie.ErrOverloaded or ErrTooLarge if the read was not started.
func (c *Core) Read(now time.Time, id uint64, key string) error {
	return c.start(now, &operation{id: id, key: key})
}

// Write starts a write of the register. The write ends with a WriteDone event with the same id; see Read. Nobody may
// change the value afterwards.
func (c *Core) Write(now time.Time, id uint64, key string, value []byte) error {
	if value == nil {
		value = []byte{} // nil is a register never written
	}
	return c.start(now, &operation{id: id, key: key, write: true, chosen: register{value: value}})
}

func (c *Core) start(now time.Time, op *operation) error {
	c.now = now
	switch {
	case len(op.key) > c.cfg.MaxKey:
		return fmt.Errorf("%w: key of %d bytes, limit %d", ErrTooLarge, len(op.key), c.cfg.MaxKey)
	case len(op.chosen.value) > c.cfg.MaxValue:
		return fmt.Errorf("%w: value of %d bytes, limit %d", ErrTooLarge, len(op.chosen.value), c.cfg.MaxValue)
	case len(c.pending) >= c.cfg.MaxPending:
		return fmt.Errorf("abd: %d operations in progress: %w", len(c.pending), coterie.ErrOverloaded)
	case c.pending[op.id] != nil:
		return fmt.Errorf("abd: id %d is in use", op.id)
	}
	c.pending[op.id] = op
	c.query(now, op)
	return nil
}

// Cancel abandons an operation, which then emits no event. A canceled write may have taken effect, or may still take
// effect later.
func (c *Core) Cancel(id uint64) {
	if op := c.pending[id]; op != nil {
		c.end(op)
	}
}

// Step handles one message.
func (c *Core) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	c.now = now
	if greeting.Is(payload) {
		return c.onHandshake(from, payload)
	}
	payload, tag := greeting.Unwrap(payload)
	m, err := decodeMessage(payload)
	if err != nil {
		return err
	}
	_, ok := policy.Admit(c.gate, c, from, tag, m.kind)
	if !ok {
		return nil
	}
	switch m.kind {
	case msgQuery:
		c.answerQuery(from, m)
	case msgStore:
		c.store(from, m)
	case msgReport:
		c.reported(now, from, m)
		c.responded(from, m.round)
	case msgStored:
		c.stored(now, from, m)
		c.responded(from, m.round)
	case msgAskPage:
		c.sendPage(from, m)
	case msgPage:
		return c.onPage(from, m)
	}
	return nil
}

// Tick sends requests again if their responses are late.
func (c *Core) Tick(now time.Time) {
	c.now = now
	if !c.started {
		c.startGate()
	}
	c.askPages()
	for len(c.retries) > 0 && !c.retries[0].at.After(now) {
		round := c.retries[0].round
		c.retries = c.retries[1:]
		if op := c.rounds[round]; op != nil {
			c.ask(now, op)
		}
	}
}

// Ready ends a batch.
func (c *Core) Ready() coterie.Ready {
	if c.started {
		c.flushGate()
	}
	for len(c.retries) > 0 && c.rounds[c.retries[0].round] == nil {
		c.retries = c.retries[1:]
	}
	if len(c.retries) > 0 {
		c.out.Wake(c.retries[0].at)
	}
	if c.recovery != nil {
		c.out.Wake(c.recovery.again)
	}
	c.fencing = false
	return c.gate.Seal(c.out.Take())
}
