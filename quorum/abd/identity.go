package abd

import (
	"fmt"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/quorum"
)

// Every message passes the gate. Servers and clients greet the servers, and store their folders. A server does not store the
// folder of a client, because a client promises nothing. The known folders stand for the identity of the group. So the sender of
// a request keeps it from a server of another group.
//
// A Byzantine server could give false verdicts. So with Config.Faulty > 0 no folder gets an identity, and the gate compares only the
// settings. A server that has lost its disk is then one of the faulty servers.

// maxClients is the number of clients whose greetings a server keeps. An earlier client must greet again.
const maxClients = 1 << 14

// judgement is how long a server waits for verdicts on its folder, until the gate is settled. Servers of release 1 give none.
const judgement = time.Second

// identity is the state of a node that concerns folders.
type identity struct {
	gate      *greeting.Gate
	folder    greeting.Folder // this node's folder
	memory    greeting.Memory // the gate's memory, as last saved
	system    uint64          // the checksum of Config.System
	started   time.Time       // the time of the first Tick
	witnesses quorum.Set      // the servers that have found no fault with this folder since the start
}

func newIdentity(cfg Config) identity {
	servers := cfg.System.Nodes()
	sum := wire.AppendUint64(nil, greeting.QuorumChecksum(cfg.System.Read(), cfg.System.Write(), servers))
	for _, id := range servers {
		sum = wire.AppendString(sum, id)
	}
	gate := greeting.NewGate(greeting.Config{ID: cfg.ID, Peers: servers, Clients: maxClients, Mutual: slices.Contains(servers, cfg.ID)})
	return identity{gate: gate, system: xxhash.Sum64(sum)}
}

func (c *Core) isServer(id coterie.NodeID) bool { return c.cfg.System.Set(id) != 0 }

// meet begins to greet the servers after a start.
func (c *Core) meet() {
	c.started = c.now
	if c.folder.Disk == 0 {
		c.folder = greeting.Passing(c.chance)
		c.say()
	} else {
		c.incarnate()
	}
	c.gate.Restore(c.memory)
}

// incarnate begins an incarnation. The first one gives the folder its identity, which release 1 cannot read.
func (c *Core) incarnate() {
	c.folder.Start(c.chance)
	c.saveFolder()
	c.say()
}

func (c *Core) say() {
	settings := []greeting.Setting{
		greeting.Equal("the checksum of Config.System", c.system),
		greeting.Equal("Config.Form", c.cfg.Form),
		greeting.Equal("Config.Faulty", c.cfg.Faulty),
	}
	if c.recovered {
		settings = append(settings, recoveredSetting(c.folder))
	}
	c.gate.Say(c.folder, c.lost(), settings...)
}

// onGreeting handles the greeting of a server or a client.
func (c *Core) onGreeting(from coterie.NodeID, payload []byte) error {
	before, _ := c.gate.Find(from)
	r, err := c.gate.Step(from, payload, 0, &c.out)
	if err != nil {
		return fmt.Errorf("abd: %w", err)
	}
	if r.News {
		c.out.Emit(r)
	}
	if !c.isServer(r.Peer) || r.Err != nil || c.cfg.Faulty > 0 || c.started.IsZero() {
		return nil
	}
	if !r.Greeting.Gated() && slices.Contains(r.Greeting.Settings, recoveredSetting(r.Greeting.Folder)) {
		c.gate.Adopt(from)
	}
	if !slices.Equal(before.Incarnations, r.Greeting.Incarnations) || before.Disk != r.Greeting.Disk {
		c.repeatRounds()
		c.askPage(from)
	}
	if !c.gate.Disk(from).Lost() { // or it is a stranger, or its knowledge is as old as its folder
		c.heed(r)
	}
	return nil
}

// heed acts on a server's verdict on this node's folder.
func (c *Core) heed(r greeting.Report) {
	switch {
	case r.Ours == greeting.UnknownDisk:
	case !r.Ours.Lost():
		c.witnesses |= c.cfg.System.Set(r.Peer)
	case c.recovered && !r.Greeting.Gated(): // release 2 repeats its verdict once more when it accepts the folder
	case c.recovery == nil:
		c.beginRecovery()
	}
}

// whole reports whether this server may take its registers for complete. The gates of other nodes do not suffice: a server reads
// from itself, and a new client knows no earlier folder.
func (c *Core) whole() bool {
	switch {
	case c.recovery != nil, c.outnumbered():
		return false
	case c.witnesses != 0 && c.cfg.System.IsRead(c.witnesses|c.cfg.System.Set(c.cfg.ID)), len(c.nodes) == 1, c.cfg.Faulty > 0:
		return true
	}
	return !c.memory.Settled && c.now.Sub(c.started) >= judgement
}

// outnumbered reports whether the servers with other settings are at least as many as this server and its witnesses. Its own
// quorums may need none of them, so it would miss their writes.
func (c *Core) outnumbered() bool {
	lead := 1 + c.witnesses.Len()
	if c.cfg.Faulty > 0 || 2*lead > len(c.nodes) {
		return false
	}
	for _, id := range c.nodes {
		if c.gate.Refusal(id) != nil {
			lead--
		}
	}
	return lead <= 0
}

// askWitnesses greets the servers whose verdicts are missing. After a long partition the next greeting could be a minute away.
func (c *Core) askWitnesses() {
	for _, id := range c.nodes {
		if id != c.cfg.ID && c.witnesses&c.cfg.System.Set(id) == 0 && c.recovery == nil && c.memory.Settled {
			c.gate.Ask(id)
		}
	}
}

// passes reports whether the gate lets a message in.
func (c *Core) passes(from coterie.NodeID, tag greeting.Tag, kind byte) bool {
	verdict := c.gate.Judge(from, tag)
	switch kind {
	case msgAskPage: // a server that cannot save its loss stays Stale
		return verdict != greeting.Unjudged && verdict != greeting.Refused && c.isServer(from)
	case msgQuery, msgStore: // the operations of a mending server rely on other servers
		return (verdict == greeting.Open || verdict == greeting.Recovering) && c.counts(from)
	}
	return verdict == greeting.Open && c.counts(from)
}

// counts reports whether this node works with another node. Once the gate is settled, a server whose folder has no identity is out
// of touch with the other servers. A new client must not read from it.
func (c *Core) counts(id coterie.NodeID) bool {
	if g, greeted := c.gate.Find(id); greeted && g.Disk == 0 && c.memory.Settled {
		c.gate.Ask(id)
		return false
	}
	return c.cfg.Faulty > 0 || c.gate.Counts(id)
}

// flushGate sends the greetings that are due, and saves the folders that they have shown.
func (c *Core) flushGate() {
	if c.cfg.Faulty > 0 {
		c.gate.Ready(c.now, &c.out)
		return
	}
	if c.recovery != nil && c.cfg.AcceptJournal {
		c.endRecovery()
	}
	c.gate.Settle()
	c.remember()
	if c.folder.Disk == 0 && (c.memory.Settled || c.gate.All(greeting.Version)) {
		c.incarnate()
	}
	c.gate.Ready(c.now, &c.out)
	c.remember()
}

func (c *Core) remember() {
	if m, ok := c.gate.Changed(); ok {
		c.memory = m
		c.saveFolder()
	}
}

// saveFolder saves this node's name and folder, and the folders of the servers. Release 2 can read the record until the gate is settled.
func (c *Core) saveFolder() {
	if c.folder.Disk == 0 {
		return
	}
	b := c.folder.Append(wire.AppendString([]byte{folderFormat}, c.cfg.ID))
	if c.memory.Settled {
		b[0] = gatedFormat
		b = wire.AppendUint64(wire.AppendBool(c.memory.Append(b), c.lost()), c.system)
	} else {
		b = c.memory.AppendFolders(b)
	}
	c.out.Save(b)
	c.records++
}

func (c *Core) replayFolder(record []byte) error {
	r := wire.NewReader(record[1:])
	owner, folder := coterie.NodeID(r.String()), greeting.ReadFolder(&r)
	var memory greeting.Memory
	lost, system := false, c.system
	if record[0] == gatedFormat {
		memory, lost, system = greeting.ReadMemory(&r), r.Bool(), r.Uint64()
	} else {
		memory = greeting.ReadFolders(&r)
	}
	switch err := r.Done(); {
	case err != nil:
		return fmt.Errorf("abd: record: %w", err)
	case owner != c.cfg.ID:
		return fmt.Errorf("abd: %w", greeting.OtherNode(owner, c.cfg.ID))
	case system != c.system:
		return fmt.Errorf("abd: Config.System is %v, but the journal was written with other quorums: "+
			"give it the former value, or copy the registers into a new group", c.cfg.System)
	}
	c.folder, c.memory, c.recovery = folder, memory, nil
	if lost {
		c.recovery = c.newRecovery()
	}
	c.records++
	return nil
}
