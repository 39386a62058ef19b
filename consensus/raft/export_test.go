package raft

import "slices"

// AllCount reports whether this node leads and the disk of every member counts.
func (c *Core) AllCount() bool {
	return c.lead != nil && !slices.ContainsFunc(c.lead.peers, func(p *peer) bool { return p.disk.lost != 0 || p.match == 0 })
}
