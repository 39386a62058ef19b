package raft

import "slices"

// AllCount reports whether this node leads and the disk of every member counts.
func (c *Core) AllCount() bool {
	return c.server.lead != nil && !slices.ContainsFunc(c.server.lead.peers.all, func(p *peer) bool { return p.disk.lost != 0 || p.match == 0 })
}
