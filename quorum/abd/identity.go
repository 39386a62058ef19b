package abd

import (
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/quorum"
)

// Every message passes the gate. Servers and clients send a handshake to the servers, and store their directories. A server does not store the
// directory of a client, because a client promises nothing. The known directories stand for the identity of the group. So the sender of
// a request keeps it from a server of another group.
//
// A Byzantine server could give false verdicts. So with Config.Faulty > 0 no directory gets an identity, and the gate compares only the
// settings. A server that has lost its disk is then one of the faulty servers.

// maxClients is the number of clients whose handshakes a server keeps. An earlier client must repeat the handshake.
const maxClients = 1 << 14

// identity is the state of a node that concerns directories.
type identity struct {
	gate        *greeting.Gate
	directory   greeting.Directory // this node's directory
	memory      greeting.Memory    // the gate's memory, as last saved
	system      uint64             // the checksum of Config.System
	savedSystem uint64             // that checksum in the newest replayed record; 0 if there is none
	started     bool               // the first Tick has come
	witnesses   quorum.Set         // the servers that have found no fault with this directory since the start
}

func newIdentity(cfg Config) identity {
	servers := cfg.System.Nodes()
	sum := wire.AppendUint64(nil, greeting.QuorumChecksum(cfg.System.Read(), cfg.System.Write(), servers))
	for _, id := range servers {
		sum = wire.AppendString(sum, id)
	}
	gate := greeting.NewGate(greeting.Config{
		ID: cfg.ID, Peers: servers, Clients: maxClients, Mutual: slices.Contains(servers, cfg.ID),
	})
	return identity{gate: gate, system: xxhash.Sum64(sum)}
}

func (c *Core) isServer(id coterie.NodeID) bool { return c.cfg.System.Set(id) != 0 }

// startGate begins the handshake with the servers after a start.
func (c *Core) startGate() {
	c.started = true
	if c.cfg.Faulty > 0 && c.directory.Disk == 0 {
		c.directory = greeting.Passing(c.chance)
		c.say()
	} else {
		c.beginIncarnation()
	}
	c.gate.Restore(c.memory)
}

// beginIncarnation begins an incarnation. The first one gives the directory its identity.
func (c *Core) beginIncarnation() {
	c.directory.Start(c.chance)
	c.saveDirectory()
	c.say()
}

func (c *Core) say() {
	c.gate.Say(c.directory, c.recovery != nil,
		greeting.Equal("the checksum of Config.System", c.system),
		greeting.Equal("Config.Form", c.cfg.Form),
		greeting.Equal("Config.Faulty", c.cfg.Faulty),
	)
}

// onHandshake handles the handshake of a server or a client.
func (c *Core) onHandshake(from coterie.NodeID, payload []byte) error {
	before, _ := c.gate.Find(from)
	r, err := c.gate.Step(from, payload, 0, &c.out)
	if err != nil {
		return fmt.Errorf("abd: %w", err)
	}
	if r.News {
		c.out.Emit(r)
	}
	if !c.isServer(r.Peer) || r.Err != nil || c.cfg.Faulty > 0 || !c.started {
		return nil
	}
	if newIncarnation(&before.Directory, &r.Greeting.Directory) {
		c.repeatRounds()
		c.askPage(from)
	}
	if c.mayJudge(from) {
		c.applyVerdict(r)
	}
	return nil
}

// newIncarnation reports whether a server has begun an incarnation, so that the rounds in progress must begin again. Suppose that b
// acknowledges a write, is wiped, and recovers from a and c. Then the write reaches a. It would complete, although only a has it.
func newIncarnation(before, now *greeting.Directory) bool {
	return !slices.Equal(before.Incarnations, now.Incarnations) || before.Disk != now.Disk
}

// mayJudge reports whether a server's verdict on this node counts. Suppose that a has recovered on a new disk, and b restarts on a
// copy from before that. Then b may take a's healthy disk for lost. A server of another group would do the same.
func (i *identity) mayJudge(id coterie.NodeID) bool { return !i.gate.Disk(id).Lost() }

// applyVerdict acts on a server's verdict on this node's directory.
func (c *Core) applyVerdict(r greeting.Report) {
	switch {
	case r.Ours == greeting.UnknownDisk:
	case !r.Ours.Lost():
		c.witnesses |= c.cfg.System.Set(r.Peer)
	case c.recovery == nil:
		c.beginRecovery()
	}
}

// mayReport reports whether this server may take its registers for complete. The gates of other nodes do not suffice: a server reads
// from itself, and a new client knows no earlier directory.
func (c *Core) mayReport() bool {
	switch {
	case c.recovery != nil, c.outnumbered():
		return false
	case len(c.nodes) == 1, c.cfg.Faulty > 0: // no server can give a verdict that counts
		return true
	}
	return c.acceptedByReadQuorum()
}

// acceptedByReadQuorum reports whether this server and its witnesses, at least one, are a read quorum. Suppose that a and b have
// stored a write, and b restarts on an older copy. Before any verdict, b could read from itself and c, and miss the write.
func (c *Core) acceptedByReadQuorum() bool {
	return c.witnesses != 0 && c.cfg.System.IsRead(c.witnesses|c.cfg.System.Set(c.cfg.ID))
}

// outnumbered reports whether the servers with other settings are at least as many as this server and its witnesses. Suppose that
// a is set to read from one server, while b and c write to a majority. Then a would miss the writes that only b and c have.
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

// askWitnesses sends a handshake to the servers whose verdicts are missing. After a long partition the next handshake could be a minute away.
func (c *Core) askWitnesses() {
	if c.recovery != nil {
		return
	}
	for _, id := range c.nodes {
		if id != c.cfg.ID && c.witnesses&c.cfg.System.Set(id) == 0 {
			c.gate.Ask(id)
		}
	}
}

// policy lets only an Open server answer. Suppose that a and b have stored a write, and b is wiped. With the reports of b and c,
// a read would miss that write.
var policy = greeting.Policy[*Core, byte]{
	Open:       (*Core).takesFromOpen,
	Recovering: (*Core).takesFromRecovering,
	Stale:      (*Core).fetchesRegisters, // a server of release 7 may recover without announcing its loss
}

func (c *Core) takesFromOpen(from coterie.NodeID, kind byte) bool {
	if kind == msgAskPage {
		return c.isServer(from)
	}
	return c.inGroup(from)
}

// takesFromRecovering also lets a recovering server be a client, because its operations rely on other servers.
func (c *Core) takesFromRecovering(from coterie.NodeID, kind byte) bool {
	if kind == msgQuery || kind == msgStore {
		return c.inGroup(from)
	}
	return c.fetchesRegisters(from, kind)
}

// fetchesRegisters selects the requests of a server's recovery.
func (c *Core) fetchesRegisters(from coterie.NodeID, kind byte) bool {
	return kind == msgAskPage && c.isServer(from)
}

// inGroup reports whether this node works with another node. It asks a doubtful server for a new handshake.
func (c *Core) inGroup(id coterie.NodeID) bool {
	switch {
	case c.cfg.Faulty > 0:
		return true
	case c.lacksIdentity(id):
		c.gate.Ask(id)
		return false
	}
	return c.gate.Counts(id)
}

// lacksIdentity reports whether a server's directory has no identity. Suppose that b runs release 7, is wiped, and is cut off from
// the other servers. It serves after a second without a verdict. A new client knows no earlier directory of b, and would read its
// empty registers. Such a server gives its directory an identity when it gets this node's handshake.
func (i *identity) lacksIdentity(id coterie.NodeID) bool {
	g, hasHandshake := i.gate.Find(id)
	return hasHandshake && g.Disk == 0
}

// flushGate sends the handshakes that are due, and saves the directories that they have shown.
func (c *Core) flushGate() {
	if c.cfg.Faulty > 0 {
		c.gate.SendHandshakes(c.now, &c.out)
		return
	}
	if c.recovery != nil && c.cfg.AcceptJournal {
		c.endRecovery()
	}
	c.remember(c.gate.Flush(c.now, &c.out))
}

func (c *Core) remember(m greeting.Memory, changed bool) {
	if changed {
		c.memory = m
		c.saveDirectory()
	}
}

// saveDirectory saves this node's name and directory, and the directories of the servers.
func (c *Core) saveDirectory() {
	if c.directory.Disk == 0 {
		return
	}
	b := c.directory.Append(wire.AppendString([]byte{gatedFormat}, c.cfg.ID))
	b = wire.AppendUint64(wire.AppendBool(c.memory.Append(b), c.recovery != nil), c.system)
	c.out.Save(b)
	c.journal.Add(len(b))
}

func (c *Core) replayDirectory(record []byte) error {
	r := wire.NewReader(record[1:])
	owner := coterie.NodeID(r.String())
	directory := greeting.ReadDirectory(&r)
	var memory greeting.Memory
	var system uint64
	lost := false
	if record[0] == gatedFormat {
		memory = greeting.ReadMemory(&r)
		lost = r.Bool()
		system = r.Uint64()
	} else {
		memory = greeting.ReadDirectories(&r) // directoryFormat has no further fields
	}
	switch err := r.Done(); {
	case err != nil:
		return fmt.Errorf("abd: record: %w", err)
	case owner != c.cfg.ID:
		return fmt.Errorf("abd: %w", greeting.OtherNode(owner, c.cfg.ID))
	}
	c.directory = directory
	c.memory = memory
	c.savedSystem = system
	c.recovery = nil
	if lost {
		c.recovery = c.newRecovery()
	}
	c.journal.Add(len(record))
	return c.checkSystem()
}

// checkSystem rejects a journal whose data belongs to other quorums, because a new read quorum could miss a write. A node without
// data has acknowledged nothing, so a wrong System of its first start can be corrected.
func (c *Core) checkSystem() error {
	hasData := len(c.registers) > 0 || c.recovery != nil
	if !hasData || c.savedSystem == 0 || c.savedSystem == c.system {
		return nil
	}
	return fmt.Errorf("abd: Config.System is %v, but the journal was written with other quorums: "+
		"give it the previous value, or copy the registers into a new group", c.cfg.System)
}
