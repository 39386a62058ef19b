package blockchain

import (
	"cmp"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/wire"
)

// Config configures a [Core]. Chain, Genesis, Interval, Rule and Keys identify the chain. Nodes that differ in them reject each
// other's messages.
type Config struct {
	ID    coterie.NodeID   // required; at most 255 bytes
	Peers []coterie.NodeID // the neighbours, each of which must list this node; it may include ID

	Chain    string        // a name; default none
	Genesis  time.Time     // the time of block 0; required
	Interval time.Duration // the wanted time between two blocks, 1 ms to 1 h; default 10 s
	Rule     Rule          // required

	HashRate int    // with Work, the hashes that this node tries in an Interval; at most 2^20; 0 only follows
	Seed     uint64 // with Work, the seed of the nonces

	Keys map[coterie.NodeID]ed25519.PublicKey // with Stake and Delegated, the public keys of all producers
	Key  ed25519.PrivateKey                   // this node's private key, if it is a producer

	// MaxForkBytes bounds the blocks outside the best branch that a peer may add, each counted 256 bytes longer. Beyond it the
	// node takes from that peer only a branch that wins within one message of 8 blocks. A deeper fork may then never heal.
	// Default 16 MiB.
	MaxForkBytes int
}

// Rule says which node may make a block. It is [Work], [Stake] or [Delegated].
type Rule interface {
	prepare(*Config) (sealer, error)
}

// sealer is a Rule at one node.
type sealer interface {
	identity() string // the settings that all nodes share
	difficulty(parent *link) uint64
	// seal tries to complete a block that has the time of the clock. It gets the times of the parent and of this node's last block.
	seal(b *Block, parent, produced time.Duration) bool
	verify(b Block) bool
}

// tolerance returns how far the time of a block may be ahead of a node's clock.
func (cfg *Config) tolerance() time.Duration { return cfg.Interval / 2 }

// ticksPerInterval is how often a node tries to make a block.
const ticksPerInterval = 20

// Core is one node, and a [coterie.Core]. After a restart it emits Extended for its whole best branch. It trusts that its messages
// have passed [Core.Verify]. Only Verify is safe for concurrent use.
type Core struct {
	cfg     Config
	sealer  sealer
	genesis Hash
	out     coterie.Outbox

	links     map[Hash]*link
	best      []*link // by height
	reported  *link   // the tip, as the application knows it
	forkBytes map[coterie.NodeID]int
	produced  time.Duration // the time of this node's last block
	pool      pool

	tickAt, syncAt time.Time
}

// NewCore returns one node. The error names the wrong fields of the Config.
func NewCore(cfg Config) (*Core, error) {
	cfg.Interval, cfg.MaxForkBytes = cmp.Or(cfg.Interval, 10*time.Second), cmp.Or(cfg.MaxForkBytes, 16<<20)
	cfg.Peers = slices.DeleteFunc(slices.Clone(cfg.Peers), func(id coterie.NodeID) bool { return id == cfg.ID })
	cfg.Keys = maps.Clone(cfg.Keys)
	c := &Core{cfg: cfg, forkBytes: map[coterie.NodeID]int{}, pool: newPool()}
	err := errors.New("blockchain: Config.Rule is required")
	if cfg.Rule != nil {
		c.sealer, err = cfg.Rule.prepare(&c.cfg)
	}
	v := valid.New("blockchain: Config.", err)
	v.Require(cfg.ID != "" && len(cfg.ID) <= maxNameBytes, "ID must have 1 to 255 bytes")
	v.Require(!cfg.Genesis.IsZero(), "Genesis is required")
	v.Unit("Interval", cfg.Interval)
	v.Require(cfg.Interval > 0 && cfg.Interval <= time.Hour, "Interval must be within 1ms and 1h")
	v.Require(cfg.HashRate >= 0 && cfg.HashRate <= 1<<20, "HashRate must be within 0 and 2^20")
	v.Require(cfg.MaxForkBytes > 0, "MaxForkBytes is negative")
	if err := v.Err(); err != nil {
		return nil, err
	}
	settings := fmt.Appendf(nil, "%x %d %d %x", cfg.Chain, cfg.Genesis.UnixNano(), cfg.Interval, c.sealer.identity())
	first := Block{Parent: sha256.Sum256(settings)}
	c.genesis = first.Hash()
	c.reported = &link{Block: first, hash: c.genesis}
	c.links, c.best = map[Hash]*link{c.genesis: c.reported}, []*link{c.reported}
	return c, nil
}

// A record is a block and the node that brought it.
func blockRecord(from coterie.NodeID, b Block) []byte {
	return b.append(wire.AppendString([]byte{format}, from))
}

// Replay restores a block.
func (c *Core) Replay(record []byte) error {
	var from coterie.NodeID
	var b Block
	if err := decode("record", record, func(r *wire.Reader) { from, b = coterie.NodeID(r.String()), readBlock(r) }); err != nil {
		return err
	}
	parent := c.links[b.Parent]
	if parent == nil || !c.follows(parent, b) {
		return fmt.Errorf("blockchain: block %d of the journal %w", b.Height, errOtherChain)
	}
	c.insert(parent.child(from, b))
	return nil
}

// Tick tries to make a block. Once in an Interval it asks the peers for missing blocks, and sends them waiting transactions.
func (c *Core) Tick(now time.Time) {
	c.tickAt = now.Add(c.cfg.Interval / ticksPerInterval)
	tip := c.tip()
	b := Block{
		Parent: tip.hash, Height: tip.Height + 1, Time: now.Sub(c.cfg.Genesis), Difficulty: c.sealer.difficulty(tip),
		Producer: c.cfg.ID, Transactions: c.pool.oldest(),
	}
	if c.sealer.seal(&b, tip.Time, c.produced) {
		c.store(tip.child(c.cfg.ID, b))
	}
	if !now.Before(c.syncAt) {
		c.syncAt = now.Add(c.cfg.Interval)
		c.broadcast(message{locator: c.locator(), transactions: c.pool.oldest()})
	}
}

// Ready reports the change of the best branch, and announces a new tip.
func (c *Core) Ready() coterie.Ready {
	if tip := c.tip(); tip != c.reported {
		c.report()
		c.broadcast(message{blocks: []Block{tip.Block}})
	}
	c.out.Wake(c.tickAt)
	return c.out.Take()
}
