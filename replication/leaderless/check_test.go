package leaderless

import (
	"errors"
	"fmt"
	"slices"
)

// check returns what of the invariants does not hold. What takes long to count is checked in small stores only.
func (c *Core) check() error {
	var errs []error
	bytes := 0
	for key, it := range c.items {
		if !it.owned {
			bytes += it.size()
		}
		if it.key != key || (it.deletedAt > 0) != (it.set.len() == 0) {
			errs = append(errs, fmt.Errorf("leaderless: item %q is not what it says", key))
		}
		if it.set == nil {
			errs = append(errs, fmt.Errorf("leaderless: item %q is empty", key))
		}
	}
	c.updateTrees()
	owed := map[string]int{}
	for _, o := range c.hints.queues {
		sending := 0
		for key, d := range o.keys {
			bytes += d.size()
			owed[key]++
			if d.op != nil {
				sending++
			}
		}
		if sending != o.sending {
			errs = append(errs, fmt.Errorf("leaderless: %d hints to %s in progress, counted %d", sending, o.target, o.sending))
		}
	}
	if bytes != c.hints.bytes {
		errs = append(errs, fmt.Errorf("leaderless: hints take %d bytes, counted %d", bytes, c.hints.bytes))
	}
	if !c.began.IsZero() {
		for key, it := range c.items {
			if it.hints != owed[key] {
				errs = append(errs, fmt.Errorf("leaderless: %q is owed %d times, counted %d", key, owed[key], it.hints))
			}
			if !it.owned && it.hints == 0 {
				errs = append(errs, fmt.Errorf("leaderless: %q is held for nobody", key))
			}
			for _, p := range c.members {
				_, indexed := p.sync.tree.Get(key)
				if shared := it.owned && contains(c.spot(key), p); shared != indexed {
					errs = append(errs, fmt.Errorf("leaderless: %q is shared with %s: %v, in its tree: %v", key, p.id, shared, indexed))
				}
			}
		}
	}
	return errors.Join(errs...)
}

func contains(s *spot, p *peer) bool { return slices.Contains(s.nodes, p.id) }
