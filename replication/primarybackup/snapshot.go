package primarybackup

import "time"

// This file compacts the log. transfer.go sends a snapshot to a peer, and install.go receives it there.

// Compact says that a snapshot holds the state through its Index, which has been applied, and that its file is durable.
// Its Term is the term of the last entry applied. If the log has another term there, the state has been lost meanwhile.
// The log up to the snapshot is dropped, except for Config.RetainBytes in memory. The snapshot is Superseded at once if
// an equally new one was installed meanwhile, or if the one before is on its way to another node. After ChunkRead has
// reported an error, a snapshot of the same Index replaces the damaged one.
func (c *Core) Compact(now time.Time, s Meta) {
	c.now = now
	if c.precedesSnapshot(s) || !c.matchesAppliedLog(s) || c.keepsSnapshot(s) {
		c.out.Emit(Superseded{s.Name})
		return
	}
	s.Time = c.meta.Time
	if s.Index > c.log.start {
		s.Time = c.log.at(s.Index).Time
	}
	c.replaceSnapshot(s)
	keep := s.Index
	for keep > c.log.start && c.log.bytes(keep-1, s.Index) <= c.cfg.RetainBytes && s.Index-keep < maxRetained {
		keep--
	}
	c.log.compact(keep)
}

// precedesSnapshot reports whether s is older than the current snapshot. Compact rejects such a snapshot only to save work:
// the journal would need the entries between the two snapshots again.
func (c *Core) precedesSnapshot(s Meta) bool { return s.Index < c.meta.Index }

// matchesAppliedLog reports whether s ends at an entry of this log that has been applied.
//
// Suppose that a diverged node begins a snapshot of entry 8, and then installs the primary's snapshot of entry 3. The first
// snapshot has writes that the group has lost. As the base it would bring them back at a restart. The log may still have the
// lost entry 8, which is no longer applied. Or the primary has replaced that entry, and then the term differs.
func (c *Core) matchesAppliedLog(s Meta) bool { return s.Index <= c.applied && c.logHasEndOf(s) }

// logHasEndOf reports whether the log has the last entry of a snapshot. Then both have the same history up to that entry.
func (c *Core) logHasEndOf(s Meta) bool {
	t, ok := c.log.term(s.Index)
	return ok && t == s.Term
}

// keepsSnapshot reports whether the current snapshot serves better than s. That saves work, and is not needed for safety.
// A damaged snapshot is never kept, because no peer could catch up from it.
func (c *Core) keepsSnapshot(s Meta) bool {
	if c.damaged {
		return false
	}
	equallyNew := c.meta.Name != "" && s.Index == c.meta.Index
	return equallyNew || c.sending()
}

// sending reports whether the newest snapshot is on its way to a node that answers. With a newer snapshot the transfer
// would have to begin again. It no longer counts if another node waits for a newer one, or if the log has grown too
// long meanwhile.
func (c *Core) sending() (sends bool) {
	if c.lead == nil || int64(c.log.bytes(c.log.start, c.log.last())) >= 4*c.cfg.spacing().After(c.meta.Size) {
		return false
	}
	for _, p := range c.lead.peers {
		switch {
		case p.mode != installing:
		case p.snapshot.Name == "":
			return false
		case p.snapshot == c.meta && c.now.Sub(p.heard) < 4*c.cfg.Heartbeat:
			sends = true
		}
	}
	return sends
}

// maxRetained bounds the entries kept behind a snapshot, for commands may be empty.
const maxRetained = 1 << 16

// replaceSnapshot names another snapshot in the journal, which begins again with it.
func (c *Core) replaceSnapshot(s Meta) {
	if old := c.meta.Name; old != "" && old != s.Name {
		c.out.Emit(Superseded{old})
	}
	// Suppose that a diverged node replaces its snapshot of entry 6 by a snapshot of entry 3. Its journal has dropped the
	// entries 4 to 6, so a restart would find a gap unless the base brings them along.
	rewrite := c.precedesSnapshot(s)
	c.meta, c.damaged = s, false
	c.saveBase(rewrite)
}
