package ricart

// With Config.Keep, at most one node of each pair has the pair's permission for a name. A node gains it only by a response
// to its current request. The peer gave the permission up with that response, and all its open and future requests are later.
//
// A pair in which neither node has the permission is safe. So a node may forget a permission, and saves no record of it.

// useKept gives a new request the permissions that this node has kept.
func (c *Core) useKept(r *request) {
	for place, kept := range c.kept[r.name] {
		if kept {
			r.answered[place] = true
			r.missing--
		}
	}
	delete(c.kept, r.name)
}

// retain keeps the permissions of a request that has ended.
func (c *Core) retain(r *request) {
	if len(c.kept) >= c.cfg.MaxNames {
		clear(c.kept) // costs each name that is still in use one round of messages
	}
	c.kept[r.name] = r.answered
}

// receivePermission takes the response of a message first, then its request.
func (c *Core) receivePermission(place int, m message) {
	c.advance(m.time) // the next token is above all tokens that the sender knows
	if c.exhausted() {
		return
	}
	if m.response != 0 {
		c.receiveReply(place, message{name: m.name, time: m.response})
	}
	if m.request != 0 {
		c.receiveRequest(place, message{name: m.name, time: m.request})
	}
}

// give hands the permission to a peer. If this node waits for the name, the same message asks for the permission again.
func (c *Core) give(place int, name string, request uint64) {
	if kept := c.kept[name]; kept != nil {
		kept[place] = false
	}
	if r := c.names[name]; r != nil && r.answered[place] {
		r.answered[place] = false
		r.missing++
	}
	c.out.Send(c.peers[place], c.permission(name, request))
}

// permission encodes a response, 0 for none, together with this node's open request for the name.
func (c *Core) permission(name string, response uint64) []byte {
	m := message{kind: kindPermission, keep: true, time: c.clock, name: name, response: response}
	if r := c.names[name]; r != nil {
		m.request = r.time
	}
	return m.encode()
}
