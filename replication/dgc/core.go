package dgc

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/replication/internal/link"
)

// ID names an object. It is never used twice. An ID alone keeps nothing alive: pass references by [Core.Send].
type ID struct {
	Owner  coterie.NodeID
	Number uint64
}

// String is like "a/7".
func (id ID) String() string { return fmt.Sprintf("%s/%d", id.Owner, id.Number) }

func sortedIDs[V any](m map[ID]V) []ID {
	return slices.SortedFunc(maps.Keys(m), func(a, b ID) int { return cmp.Or(cmp.Compare(a.Owner, b.Owner), cmp.Compare(a.Number, b.Number)) })
}

// Received is the event of a reference that has arrived. The node now holds one more root, until [Core.Drop].
// A crash may lose the event, but not the root: see [Core.Roots].
type Received struct {
	From   coterie.NodeID
	Object ID
	Note   []byte
}

// Freed is the event of an object without references, at its owner. Delete the content, then call [Core.Forget].
// Until then the event comes again after each restart.
type Freed struct{ Object ID }

// Config describes one node. Nodes that differ in Group or Method reject each other's messages and journals.
type Config struct {
	ID       coterie.NodeID   // this node; required
	Members  []coterie.NodeID // all nodes, in any order; required
	Group    string           // distinguishes groups whose members have the same names
	Method   Method           // default Weighted
	Resend   time.Duration    // between repeated messages; default 200 ms
	MaxBytes int              // limits the waiting messages, and this node's references in a sweep; default 64 MiB

	// Only Start uses these fields.
	Transport coterie.Transport // required; not closed by the Node
	Journal   coterie.Journal   // required; not closed by the Node
	Handle    func(event any)   // gets Received and Freed; must not block or call the Node; a panic stops the node; required
	Log       *slog.Logger      // default slog.Default from Warn up

	// AcceptJournal makes the other nodes accept this node's journal, although they have met a later one; Start only. Set it for one
	// start after a restore of the whole group, or after a copy has run beside this node.
	// If the journal lacks a change, a live object can be freed.
	AcceptJournal bool
}

// Core is one node's objects and references. It is not safe for concurrent use.
type Core struct {
	cfg   Config
	scope uint64 // hash of Group and Method
	out   coterie.Outbox
	table
	resendDue time.Time
	based     bool              // the journal has a record of the table
	growth    compaction.Growth // its State leaves out the queued messages
}

// table is the durable state. Only Core.apply changes it.
type table struct {
	links        *link.Endpoint
	created      uint64
	clock        uint64 // the logical time of the last report; Timestamped only
	objects      map[ID]*object
	references   map[ID]*reference
	waitingBytes int
}

// object is an object of this node. It has holders with Timestamped, and a ledger otherwise.
type object struct {
	ledger  ledger
	holders holders
	links   map[ID]bool
}

// live reports whether the object exists and is not freed.
func (o *object) live() bool { return o != nil && (len(o.ledger) > 0 || len(o.holders) > 0) }

// reference is the one counted reference that all local roots and links to an object share.
type reference struct {
	count
	roots, links uint64
	waiting      []operation // sends that wait for a grant of weight
	pins         uint64      // sent copies that the owner has not confirmed; Timestamped only
}

// NewCore returns a node without objects. The error names each wrong field of the Config.
func NewCore(cfg Config) (*Core, error) {
	v := valid.New("Config.", link.CheckMembers(cfg.ID, cfg.Members))
	v.Refuse(cfg.Method > Timestamped, "Method %d is unknown", cfg.Method)
	v.Refuse(cfg.Resend < 0 || cfg.MaxBytes < 0, "Resend %v or Config.MaxBytes %d is negative", cfg.Resend, cfg.MaxBytes)
	if err := v.Err(); err != nil {
		return nil, fmt.Errorf("dgc: %w", err)
	}
	cfg.Members, cfg.Resend, cfg.MaxBytes = slices.Clone(cfg.Members), cmp.Or(cfg.Resend, 200*time.Millisecond), cmp.Or(cfg.MaxBytes, 64<<20)
	c := &Core{cfg: cfg, scope: xxhash.Sum64(append([]byte(cfg.Group), byte(cfg.Method)))}
	c.table = c.newTable()
	return c, nil
}

func (c *Core) newTable() table {
	return table{links: link.New(c.scope, c.cfg.Members, c.out.Send), objects: map[ID]*object{}, references: map[ID]*reference{}}
}

// Step takes one message.
func (c *Core) Step(_ time.Time, from coterie.NodeID, payload []byte) error {
	return c.do(operation{kind: opReceive, peer: from, data: payload})
}

// Tick repeats the unacknowledged messages. The first Tick repeats the events of the freed objects.
func (c *Core) Tick(now time.Time) {
	if c.resendDue.IsZero() {
		for _, id := range sortedIDs(c.objects) {
			if !c.objects[id].live() {
				c.out.Emit(Freed{id})
			}
		}
	}
	c.resendDue = now.Add(c.cfg.Resend)
	c.links.Resend()
}

// Ready returns the effects of the batch.
func (c *Core) Ready() coterie.Ready {
	if c.tableDue() {
		c.saveTable()
	}
	if c.links.Bytes() > 0 {
		c.out.Wake(c.resendDue)
	}
	return c.out.Take()
}
