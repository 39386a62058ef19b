package abd

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
)

// A server that comes back with an empty folder, or with an older copy, has lost writes that it acknowledged. Servers
// know each other's folders, so they notice. The reports of such a server do not count until it has fetched all
// registers from other servers. It needs one server of each write quorum for that. Then it has every value that it had
// acknowledged, or a newer one.
//
// Byzantine servers (Config.Faulty) could claim falsely that another server has lost its data. So with Faulty > 0 this
// mechanism is off, and a folder must never be lost.

// pageSize is the approximate number of bytes of registers that a server sends at a time.
const pageSize = 256 << 10

// judgement is the longest time after a start that a server waits for the others to judge its folder. Until then it
// does not report its registers. It waits that long only while a server is down or runs release 1.
const judgement = time.Second

// recovery is the progress of a server that has lost its data.
type recovery struct {
	done  map[coterie.NodeID]bool   // have sent everything
	after map[coterie.NodeID]string // the last key of the others
	round uint64
	again time.Time
}

// meet begins to greet the other servers after a start.
func (c *Core) meet(now time.Time) {
	if c.greet != nil || c.cfg.Faulty > 0 {
		return
	}
	c.greet = greeting.New(greeting.Config{ID: c.cfg.ID, Peers: c.cfg.System.Nodes()})
	for id, folder := range c.known {
		c.greet.Recall(id, folder)
	}
	if c.folder.Disk == 0 {
		c.folder = greeting.Passing(c.chance)
	} else {
		c.folder.Start(c.chance)
		c.saveFolder()
	}
	c.greet.Say(c.folder)
	c.enroll()
	if len(c.nodes) > 1 && c.cfg.System.Read().Has(c.cfg.ID) {
		c.judged = now.Add(judgement)
	}
}

// enroll gives the folder its identity as soon as all servers can read that record.
func (c *Core) enroll() {
	if c.folder.Disk == 0 && c.greet.All(greeting.Version) {
		c.folder.Start(c.chance)
		c.saveFolder()
		c.greet.Say(c.folder)
	}
}

// recovered is the setting by which a server announces that it has all registers again. Its value is the incarnation.
const recovered = "recovered"

// onGreeting handles a server's greeting.
func (c *Core) onGreeting(now time.Time, from coterie.NodeID, payload []byte) error {
	if c.greet == nil {
		return nil
	}
	report, err := c.greet.Step(from, payload, &c.out)
	if err != nil {
		return fmt.Errorf("abd: %w", err)
	}
	if report.News {
		c.out.Emit(report)
	}
	said := report.Greeting.Folder
	if len(said.Incarnations) == 0 || !slices.Contains(c.cfg.System.Nodes(), from) {
		return nil // late, or of a client
	}
	lost := c.greet.Disk(from).Lost()
	if lost && slices.ContainsFunc(report.Greeting.Settings, func(s greeting.Setting) bool {
		return s.Name == recovered && s.Limit == uint64(said.Incarnations[0])
	}) {
		c.greet.Adopt(from)
		lost, report.Learned = false, true
	}
	if report.Learned {
		c.known[from] = said
		if c.folder.Disk != 0 {
			c.saveFolder()
		}
	}
	c.barred[from] = lost || said.Disk == 0 && c.known[from].Disk != 0
	if report.Ours != greeting.UnknownDisk {
		c.judged = time.Time{}
	}
	if report.Ours.Lost() && c.recovery == nil {
		c.round++
		c.recovery = &recovery{done: map[coterie.NodeID]bool{}, after: map[coterie.NodeID]string{}, round: c.round}
		c.askPages(now)
	}
	c.enroll()
	return nil
}

// askPages asks the other servers for their next registers.
func (c *Core) askPages(now time.Time) {
	r := c.recovery
	if r == nil || now.Before(r.again) {
		return
	}
	r.again = now.Add(max(c.cfg.Resend, time.Second))
	for _, id := range c.nodes {
		if id != c.cfg.ID && !r.done[id] {
			c.askPage(id)
		}
	}
}

func (c *Core) askPage(of coterie.NodeID) {
	after, more := c.recovery.after[of]
	c.out.Send(of, message{kind: msgAskPage, round: c.recovery.round, wantValue: more, key: after}.encode())
}

// sendPage answers with the registers after a key, or with the first registers. The keys are sorted once for all pages.
func (c *Core) sendPage(to coterie.NodeID, m message) {
	keys, found := c.listings[to]
	if !found || !m.wantValue {
		keys = slices.Sorted(maps.Keys(c.registers))
	}
	if m.wantValue {
		i, at := slices.BinarySearch(keys, m.key)
		if at {
			i++
		}
		keys = keys[i:]
	}
	c.listings[to] = keys
	page := message{kind: msgPage, round: m.round, key: m.key}
	for size := 0; len(keys) > 0; keys = keys[1:] {
		record := encodeRecord(keys[0], c.registers[keys[0]])
		if size += len(record); size > pageSize && len(page.page) > 0 {
			break
		}
		page.page = append(page.page, record)
	}
	if len(keys) == 0 {
		delete(c.listings, to)
		page.wantValue = true // the last one
	}
	c.out.Send(to, page.encode())
}

// onPage stores registers received from another server.
func (c *Core) onPage(from coterie.NodeID, m message) error {
	r := c.recovery
	if r == nil || m.round != r.round || r.done[from] || m.key != r.after[from] || c.barred[from] {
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
	if r.done[from] = m.wantValue; !m.wantValue {
		c.askPage(from)
		return nil
	}
	write := c.cfg.System.Write()
	rest := write.Set(c.cfg.ID)
	for _, id := range write.Nodes() {
		if !r.done[id] {
			rest |= write.Set(id)
		}
	}
	if !write.IsQuorum(rest) {
		c.recovery = nil
		c.greet.Say(c.folder, greeting.Least(recovered, uint64(c.folder.Incarnations[0])))
	}
	return nil
}

// saveFolder saves the identities: this node's name and folder, then the names and folders of the servers.
func (c *Core) saveFolder() {
	b := c.folder.Append(wire.AppendString([]byte{folderFormat}, c.cfg.ID))
	b = wire.AppendUvarint(b, uint64(len(c.known)))
	for _, id := range slices.Sorted(maps.Keys(c.known)) {
		folder := c.known[id]
		b = folder.Append(wire.AppendString(b, id))
	}
	c.out.Save(b)
	c.records++
}

func (c *Core) replayFolder(record []byte) error {
	r := wire.NewReader(record[1:])
	owner := coterie.NodeID(r.String())
	folder, known := greeting.ReadFolder(&r), map[coterie.NodeID]greeting.Folder{}
	for range r.Count(2) {
		id := coterie.NodeID(r.String())
		known[id] = greeting.ReadFolder(&r)
	}
	if err := r.Done(); err != nil {
		return fmt.Errorf("abd: record: %w", err)
	}
	if owner != c.cfg.ID {
		return fmt.Errorf("abd: the journal is that of node %q, not of %q: give each node its own", owner, c.cfg.ID)
	}
	c.folder, c.known = folder, known
	c.records++
	return nil
}
