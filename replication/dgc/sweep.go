package dgc

import (
	"fmt"

	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/snapshot"
)

// Graph encodes this node's roots and links. Return it from [snapshot.Config.State]. A sent reference counts as a root
// until it is acknowledged, so the messages that a cut has lost do not matter.
func (c *Core) Graph() []byte {
	roots := map[ID]bool{}
	for id, r := range c.references {
		if r.roots > 0 || len(r.waiting) > 0 {
			roots[id] = true
		}
	}
	for body := range c.links.Unacknowledged {
		r := wire.NewReader(body)
		if m := readOperation(&r); m.kind == msgCopy {
			roots[m.id] = true
		}
	}
	b := appendIDs(wire.AppendUint64([]byte{format}, c.scope), roots)
	for _, id := range sortedIDs(c.objects) {
		if links := c.objects[id].links; len(links) > 0 {
			b = appendIDs(id.append(b), links)
		}
	}
	return b
}

// Sweep marks the reachable objects in a cut of [Core.Graph] states, and returns the unreachable objects that have links.
// Their owners remove these links, and the counts then free the objects. An old cut is safe, because garbage stays garbage.
func (c *Core) Sweep(cut snapshot.Cut) ([]ID, error) {
	if cut.Err != nil {
		return nil, fmt.Errorf("dgc: sweep: %w", cut.Err)
	}
	var reached []ID
	unmarked := map[ID][]ID{}
	for _, member := range c.cfg.Members {
		roots, err := c.readGraph(cut.States[member], unmarked)
		if err != nil {
			return nil, fmt.Errorf("dgc: sweep: state of %q: %w", member, err)
		}
		reached = append(reached, roots...)
	}
	for ; len(reached) > 0; reached = reached[1:] {
		reached = append(reached, unmarked[reached[0]]...)
		delete(unmarked, reached[0])
	}
	garbage := sortedIDs(unmarked)
	for _, id := range garbage {
		_ = c.do(operation{kind: opSweep, id: id}) // readGraph has checked the owner
	}
	return garbage, nil
}

func (c *Core) readGraph(graph []byte, links map[ID][]ID) (roots []ID, err error) {
	r := wire.NewReader(graph)
	if _, err := r.Format(format, "dgc graph"); err != nil {
		return nil, err
	}
	if r.Uint64() != c.scope {
		r.Fail("another Config.Group or Config.Method")
	}
	for roots = readIDs(&r); r.Len() > 0; {
		id := readID(&r)
		if links[id] = readIDs(&r); !c.links.Knows(id.Owner) {
			r.Fail("the owner of %v is not in Config.Members", id)
		}
	}
	return roots, r.Err()
}
