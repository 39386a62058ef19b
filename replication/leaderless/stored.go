package leaderless

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/internal/wire"
)

// This file keeps the placement in the journal.
//
// A placement has no kind of record of its own. It is stored as the key of a recordHintEnded without a target.

// That key begins with placementMark and a format byte. A ring with an empty node ID also causes hints without a target.
const (
	placementMark   = "\x00placement\x00"
	placementFormat = 1
)

// storedPlacement is a Placement, and the Config.Ring that it has replaced.
type storedPlacement struct {
	configured uint64        // the identity of Config.Ring
	stepBefore uint64        // the sum of the previous placement, if this one has only dropped its Also; else 0
	tables     []storedTable // Ring, and Also if it is set
}

// storedTable is a hashring.Table that needs no hashring.Config.
type storedTable struct {
	state []byte           // from AppendBinary
	nodes []coterie.NodeID // in the order of their names in state; hashring.Config.Name may give a node any name
}

// placements is the state of the stored placement.
type placements struct {
	link
	current storedPlacement
	// replayed has all placements of the journal by their hashes, until the start. The newest one may not count: a crash
	// can cut off its meta record, and a stored meta record can name a ring without a placement.
	replayed map[uint64]storedPlacement

	restored bool  // the start has preferred a stored placement to Config.Ring
	dropped  error // why the start has not used the last placement
}

func storeTables(tables ...*hashring.Table[coterie.NodeID]) (stored []storedTable) {
	for _, t := range tables {
		if t != nil {
			state, _ := t.AppendBinary(nil) // a table of node ids is always encodable
			stored = append(stored, storedTable{state, slices.Collect(t.Nodes())})
		}
	}
	return stored
}

// sum returns the hash of the placement, for meta.ring.
func (p storedPlacement) sum() uint64 {
	var states []byte
	for _, t := range p.tables {
		states = append(states, t.state...)
	}
	return xxhash.Sum64(states)
}

// identity is a hash that covers the node IDs too, where sum covers only their names.
func (p storedPlacement) identity() uint64 { return xxhash.Sum64(p.appendTables(nil)) }

func (p storedPlacement) encode() []byte {
	b := wire.AppendUint64([]byte{placementFormat}, p.configured)
	b = wire.AppendUint64(b, p.stepBefore)
	return encodeHint(recordHintEnded, &hint{key: placementMark + string(p.appendTables(b))})
}

func (p storedPlacement) appendTables(b []byte) []byte {
	b = wire.AppendUvarint(b, uint64(len(p.tables)))
	for _, t := range p.tables {
		b = wire.AppendBytes(b, t.state)
		b = wire.AppendUvarint(b, uint64(len(t.nodes)))
		for _, id := range t.nodes {
			b = wire.AppendString(b, id)
		}
	}
	return b
}

func (s *placements) replay(key string) error {
	encoded, marked := strings.CutPrefix(key, placementMark)
	if !marked {
		return nil
	}
	r := wire.NewReader([]byte(encoded))
	if _, err := r.Format(placementFormat, "leaderless placement"); err != nil {
		return err
	}
	p := storedPlacement{configured: r.Uint64(), stepBefore: r.Uint64()}
	for range r.Count(2) {
		t := storedTable{state: r.Bytes()}
		for range r.Count(1) {
			t.nodes = append(t.nodes, coterie.NodeID(r.String()))
		}
		p.tables = append(p.tables, t)
	}
	if len(p.tables) < 1 || len(p.tables) > 2 {
		r.Fail("%d rings", len(p.tables))
	}
	if err := r.Done(); err != nil {
		return fmt.Errorf("leaderless: placement: %w", err)
	}
	if s.replayed == nil {
		s.replayed = map[uint64]storedPlacement{}
	}
	s.replayed[p.sum()] = p
	return nil
}

func (p storedPlacement) build() (built Placement, err error) {
	built.Ring, err = p.tables[0].build()
	if err == nil && len(p.tables) > 1 {
		built.Also, err = p.tables[1].build()
	}
	return built, err
}

func (s storedTable) build() (*hashring.Table[coterie.NodeID], error) {
	header := wire.NewReader(s.state)
	header.Byte() // the format and the scheme, which UnmarshalBinary checks
	header.Byte()
	names := map[coterie.NodeID]string{}
	t, err := hashring.New(hashring.Config[coterie.NodeID]{
		Partitions: int(header.Uvarint()),
		Replicas:   int(header.Uvarint()),
		Name:       func(id coterie.NodeID) string { return names[id] },
		Domains:    func(coterie.NodeID) []string { return nil }, // without a function the table would ignore the stored domains
		Parse: func(name string) (coterie.NodeID, error) {
			if len(names) == len(s.nodes) {
				return "", wire.ErrMalformed
			}
			id := s.nodes[len(names)]
			names[id] = name
			return id, nil
		},
	})
	if err != nil {
		return nil, err
	}
	return t, t.UnmarshalBinary(s.state)
}

// choosePlacement decides between Config.Ring and the last placement, at the start.
func (c *Core) choosePlacement() {
	s := &c.placements
	last, found := s.replayed[c.meta.ring]
	switch {
	case found && last.identity() == s.current.configured: // Config.Ring is up to date
		s.current.stepBefore = last.stepBefore
	case found && last.configured == s.current.configured:
		s.dropped = c.restorePlacement(last)
		s.restored = s.dropped == nil
	case found:
		s.dropped = errors.New("the last run had another Config.Ring")
	case c.meta.start > 0 && c.meta.ring != s.current.sum():
		s.dropped = errors.New("the last run had another Config.Ring, or stored no placement")
	}
	// The ledger knows none of the replayed records, so a compaction would drop them. The new record also notes a changed Config.Ring.
	if s.replayed != nil {
		c.save(&s.link)
	}
	s.replayed = nil
}

func (c *Core) restorePlacement(last storedPlacement) error {
	p, err := last.build()
	if err != nil {
		return err
	}
	c.usePlacement(p)
	c.placements.current.stepBefore = last.stepBefore
	return nil
}

// logPlacement reports the choice of choosePlacement.
func (c *Core) logPlacement(log *slog.Logger) {
	switch s := &c.placements; {
	case s.restored:
		log.Warn("leaderless: the stored placement overrides Config.Ring, which is unchanged since SetPlacement",
			"node", c.cfg.ID, "ring", s.current.tables[0].nodes, "changing", len(s.current.tables) > 1)
	case s.dropped != nil:
		log.Warn("leaderless: Config.Ring replaces the last placement; reads can miss writes until all nodes agree and the keys have moved",
			"node", c.cfg.ID, "ring", s.current.tables[0].nodes, "reason", s.dropped)
	}
}
