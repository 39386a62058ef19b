package abd

import (
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// The way back of a server that has lost writes which it acknowledged. It reports nothing until it has fetched all registers from
// one other server of each write quorum that contains it. Then it has every completed write that it had acknowledged, or a newer one.
//
// A write in progress may hold an acknowledgement of the lost disk, and reach a helper only after the helper has sent its pages.
// Two rules keep that write from completing (the crash vectors of Michael, Ports, Sharma and Szekeres, Recovering Shared Objects
// Without Stable Storage, 2017, with incarnations in their place):
//   - A helper begins an incarnation before its first page.
//   - A node that meets a new incarnation of a server begins the rounds of its operations again.

// The approximate numbers of bytes of registers that a server sends at a time.
const (
	longPage  = 256 << 10
	shortPage = 32 << 10 // after a lost page, which may have been too long for the transport
)

// recovery is the progress of a server that has lost its data.
type recovery struct {
	done  map[coterie.NodeID]bool   // the servers that have sent everything
	after map[coterie.NodeID]string // the last key that each other server has sent
	round uint64
	again time.Time
}

// listing is the progress of a helper.
type listing struct {
	round uint64   // the round of the recovery
	keys  []string // sorted; nil after the last page
	sent  int      // the number of keys up to the end of the latest page
	size  int      // the size of a page
}

func (c *Core) newRecovery() *recovery {
	c.round++
	return &recovery{done: map[coterie.NodeID]bool{}, after: map[coterie.NodeID]string{}, round: c.round}
}

// beginRecovery forgets the directories of the other servers too, because an older copy would take their current directories for lost.
func (c *Core) beginRecovery() {
	c.gate.SetPeers()
	c.gate.SetPeers(c.cfg.System.Nodes()...)
	c.remember(c.gate.Changed())
	c.recovery = c.newRecovery()
	c.directory.Disk = greeting.Draw(c.chance) // or the original of a copy could pass for the copy's successor
	c.beginIncarnation()
	c.askPages()
}

// endRecovery lets the server count again. The new incarnation makes clients ask for its handshake. Registers have no common log, so
// the time orders the proofs of one server. If the clock has gone back, a server that has missed this recovery causes another one.
func (c *Core) endRecovery() {
	for id := range c.recovery.done {
		c.witnesses |= c.cfg.System.Set(id)
	}
	c.recovery = nil
	c.beginIncarnation()
	c.gate.Prove(uint64(max(c.now.UnixMilli(), 1)))
}

// askPages asks the other servers for their next registers.
func (c *Core) askPages() {
	if r := c.recovery; r != nil && !c.now.Before(r.again) {
		r.again = c.now.Add(max(c.cfg.Resend, time.Second))
		for _, id := range c.nodes {
			c.askPage(id)
		}
	}
}

func (c *Core) askPage(of coterie.NodeID) {
	if r := c.recovery; r != nil && of != c.cfg.ID && !r.done[of] {
		after, more := r.after[of]
		c.out.Send(of, message{kind: msgAskPage, round: r.round, wantValue: more, key: after}.encode())
	}
}

// sendPage answers with the registers after a key, or with the first registers. The keys are sorted once for all pages.
func (c *Core) sendPage(to coterie.NodeID, m message) {
	l := c.listings[to]
	if l == nil || l.round != m.round {
		l = &listing{round: m.round, size: longPage}
		c.listings[to] = l
		if c.directory.Disk != 0 {
			c.beginIncarnation()
			c.repeatRounds()
			c.fencing = true
		}
	}
	if c.fencing || !c.mayReport() {
		return // the server asks again
	}
	if l.keys == nil {
		l.keys = slices.Sorted(maps.Keys(c.registers))
	}
	first, found := slices.BinarySearch(l.keys, m.key)
	if found && m.wantValue {
		first++
	}
	if first < l.sent {
		l.size = shortPage
	}
	page, size := message{kind: msgPage, round: m.round, key: m.key}, 0
	for l.sent = first; l.sent < len(l.keys); l.sent++ {
		record := encodeRecord(l.keys[l.sent], c.registers[l.keys[l.sent]])
		if size += len(record); size > l.size && len(page.page) > 0 {
			break
		}
		page.page = append(page.page, record)
	}
	if l.sent == len(l.keys) {
		l.keys, page.wantValue = nil, true // the last page
	}
	c.out.Send(to, page.encode())
}

// onPage stores registers received from another server.
func (c *Core) onPage(from coterie.NodeID, m message) error {
	r := c.recovery
	if r == nil || m.round != r.round || r.done[from] || m.key != r.after[from] {
		return nil
	}
	for _, record := range m.page {
		key, reg, err := decodeRecord(record)
		if err != nil {
			return err
		}
		if reg.at.after(c.registers[key].at) {
			c.save(key, reg)
		}
		r.after[from] = key
	}
	if !m.wantValue {
		c.askPage(from)
		return nil
	}
	r.done[from] = true
	write := c.cfg.System.Write()
	rest := write.Set(c.cfg.ID)
	for _, id := range write.Nodes() {
		if !r.done[id] {
			rest |= write.Set(id)
		}
	}
	if !write.IsQuorum(rest) {
		c.endRecovery()
	}
	return nil
}
