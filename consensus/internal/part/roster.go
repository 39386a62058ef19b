package part

import (
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/wire"
)

// MaxMembers is the size of the largest Roster.
const MaxMembers = 15

// Set is a set of members, by their positions in Roster.IDs. The zero value is empty.
type Set uint16

// With returns the set with one more member.
func (s Set) With(member int) Set { return s | 1<<member }

// Has reports whether the member is in the set.
func (s Set) Has(member int) bool { return s&(1<<member) != 0 }

// Len returns the number of members.
func (s Set) Len() int { return bits.OnesCount16(uint16(s)) }

// RosterConfig holds the fields of a protocol's Config that a Roster needs.
type RosterConfig struct {
	Protocol string // begins the errors
	Field    string // the name of Members in the protocol's Config
	ID       coterie.NodeID
	Members  []coterie.NodeID
	Seed     uint64
	Salt     uint64 // see greeting.Salted
	Timeout  time.Duration
	Settings []greeting.Setting // beside the protocol, the members and the timeout
	// Initial are further settings. An incarnation announces them unless an earlier one has met all members.
	Initial []greeting.Setting
	Warns   bool // the protocol has no Node that logs the reports, so the Roster emits warnings too
}

// Roster holds the members of a cluster whose members never change. Two members talk only after they have compared their
// settings and recognised each other's disk. It emits a greeting.Report for each change.
//
// A greeting.Gate compares the directories and the settings, and gives the verdicts. The Roster repeats none of these rules.
// But [Roster.Admit] takes the place of greeting.Policy.Admit, which package gated uses too, because their jobs differ:
//   - A Policy judges the incarnation in the envelope. The Roster's envelope names only the disk.
//   - Under a Policy the receiver alone decides. Here an older copy names the same disk, so the sender must hold its messages back.
//     Two members talk only after each has accepted the other; see [Roster.Trusted].
//   - A Policy drops a message silently, and sends a handshake to its Unjudged or Stale sender again. Admit asks for no handshake.
//     It returns an error for a node that is not a member, and for another disk under a trusted name.
//   - A Policy can admit visitors, nodes without a handshake and nodes that recover a disk. A Roster admits none of them.
type Roster struct {
	IDs  []coterie.NodeID // sorted
	Self int              // the position of this node
	Rand *rand.Rand       // derived from the seed
	Lost bool             // a member knew a newer state of this node's disk, so this node talks to no member

	out       *coterie.Outbox
	warns     bool
	settings  []greeting.Setting
	initial   []greeting.Setting
	salt      uint64
	gate      *greeting.Gate
	directory greeting.Directory // this node's directory
	replayed  greeting.Memory
	approved  Set // these members have recognised this node's disk
	rejected  Set

	strangers Set // another disk has sent a handshake under the names of these members
	timeout   time.Duration
	renewAt   time.Time
}

// NewRoster checks the config. The Roster sends and saves through out.
func NewRoster(cfg RosterConfig, out *coterie.Outbox) (*Roster, error) {
	ids := slices.Compact(slices.Sorted(slices.Values(cfg.Members)))
	v := valid.New(cfg.Protocol + ": Config.")
	self := slices.Index(ids, cfg.ID)
	v.Require(self >= 0, "ID %q is not in Config.%s", cfg.ID, cfg.Field)
	v.Require(len(ids) == len(cfg.Members) && !slices.Contains(ids, ""), "%s has an empty or repeated name", cfg.Field)
	v.Require(len(ids) <= MaxMembers, "%s has %d members; the limit is %d", cfg.Field, len(ids), MaxMembers)
	v.Require(cfg.Seed != 0, "Seed is 0")
	v.Unit("Timeout", cfg.Timeout)
	v.Require(cfg.Timeout > 0 && cfg.Timeout <= time.Hour, "Timeout %v is not from 1 ms to 1 h", cfg.Timeout)
	if err := v.Err(); err != nil {
		return nil, err
	}
	return &Roster{
		IDs: ids, Self: self, Rand: rand.New(rand.NewPCG(cfg.Seed, uint64(self))), out: out, warns: cfg.Warns, timeout: cfg.Timeout,
		settings: append([]greeting.Setting{
			greeting.Equal("Protocol", cfg.Protocol), greeting.Equal(cfg.Field, namesChecksum(ids)), greeting.Equal("Timeout", cfg.Timeout),
		}, cfg.Settings...),
		gate: greeting.NewGate(greeting.Config{ID: cfg.ID, Peers: ids, Retry: cfg.Timeout / 32}), approved: Set(0).With(self),
		initial: cfg.Initial, salt: cfg.Salt,
	}, nil
}

func namesChecksum(ids []coterie.NodeID) string {
	return fmt.Sprintf("%d names with the checksum %016x", len(ids), xxhash.Sum64(fmt.Appendf(nil, "%q", ids)))
}

// Majority returns the size of the smallest majority.
// Two smaller sets need not meet, so each could decide on its own value.
func (r *Roster) Majority() int { return len(r.IDs)/2 + 1 }

// IsRoster reports whether a record belongs to Roster.Replay.
func IsRoster(record []byte) bool { return hasKind(record, kindRoster) }

// Save saves one record, which replaces all earlier records of the Roster. It lists the directories as a greeting.Memory does,
// but of all members, because Replay compares the names of the members.
func (r *Roster) Save() {
	b := wire.AppendUvarint(wire.AppendString([]byte{Format, kindRoster}, r.IDs[r.Self]), uint64(len(r.IDs)))
	for member, id := range r.IDs {
		directory := r.known(member)
		b = directory.Append(wire.AppendString(b, id))
	}
	r.out.Save(b)
}

func (r *Roster) known(member int) greeting.Directory {
	if member == r.Self {
		return r.directory
	}
	return r.gate.Known(r.IDs[member])
}

// Replay restores a record of Save. It rejects the record of another node or of other members.
func (r *Roster) Replay(record []byte) error {
	in := wire.NewReader(record[2:])
	owner := coterie.NodeID(in.String())
	list := in
	ids := make([]coterie.NodeID, in.Int(MaxMembers))
	var own greeting.Directory
	for i := range ids {
		ids[i] = coterie.NodeID(in.String())
		if directory := greeting.ReadDirectory(&in); ids[i] == owner {
			own = directory
		}
	}
	if err := in.Done(); err != nil {
		return err
	}
	// On another node's journal, this node could break its own promises. A majority of other members could miss a committed entry.
	if owner != r.IDs[r.Self] || !slices.Equal(ids, r.IDs) {
		return fmt.Errorf("the journal belongs to %q of %q, not to %q of %q: the members cannot change", owner, ids, r.IDs[r.Self], r.IDs)
	}
	r.directory = own
	r.replayed = greeting.ReadDirectories(&list)
	return nil
}

// Start begins an incarnation, after the replay. It returns the number of the incarnation, from 1.
func (r *Roster) Start() uint64 {
	own := &r.directory
	// A caller that repeats its seed must not repeat the identities and file names of an earlier incarnation.
	r.Rand = rand.New(rand.NewPCG(r.Rand.Uint64(), own.Starts))
	own.Start(greeting.Salted(r.Rand, r.salt))
	if !r.metAllBefore() {
		r.settings = append(r.settings, r.initial...)
	}
	r.gate.Say(*own, false, r.settings...)
	r.gate.Restore(r.replayed)
	r.Save()
	return own.Starts
}

// metAllBefore reports whether the journal knows the directories of all members.
func (r *Roster) metAllBefore() bool {
	return !slices.ContainsFunc(r.IDs, func(id coterie.NodeID) bool { return r.replayed.Known(id).Disk == 0 })
}

// Admit sees each payload first, and handles handshakes. If ok, the protocol must Unwrap and handle the message of that member.
func (r *Roster) Admit(from coterie.NodeID, payload []byte) (member int, ok bool, err error) {
	member = slices.Index(r.IDs, from)
	if member < 0 {
		return 0, false, fmt.Errorf("a message from %q, which is not among the members %q", from, r.IDs)
	}
	if !greeting.Is(payload) {
		// The member may have lost its disk, or have other settings; see Trusted and judge.
		if !r.Trusted().Has(member) {
			return member, false, nil
		}
		err = r.checkSender(member, payload)
		return member, err == nil, err
	}
	report, err := r.gate.Step(from, payload, 0, r.out)
	_, changed := r.gate.Changed()
	// Without the record, this node would accept a wiped member after its next restart.
	if changed {
		r.Save()
	}
	if report.Peer != "" {
		r.judge(member, report)
	}
	return member, false, err
}

// checkSender rejects a node of another cluster that has the name of a member. It need not send a handshake first: addresses can change.
// The vote of that node would complete a quorum for an entry that the true member does not hold.
func (r *Roster) checkSender(member int, payload []byte) error {
	_, disk := Unwrap(payload)
	known := r.known(member).Disk
	if disk == known {
		return nil
	}
	if _, err := Open("message", payload); err != nil {
		return err
	}
	return fmt.Errorf("a message from %q names the disk %v, not %v: check the addresses of other clusters", r.IDs[member], disk, known)
}

func (r *Roster) judge(member int, report greeting.Report) {
	if report.Disk == greeting.OtherDisk && report.Ours == greeting.OtherDisk {
		report.Err = greeting.StrangerError{Peer: report.Peer}
	}
	if report.News {
		r.out.Emit(report)
		if report.Err != nil {
			r.warn("peer refused", report.Peer, report.Err)
		}
	}
	if report.Disk == greeting.OtherDisk { // the real member may still run, and checkSender tells the two apart
		r.strangers = r.strangers.With(member)
		return
	}
	r.rejected &^= Set(0).With(member)
	switch {
	// On an older copy, the member could break its promises. With other members, its majorities need not meet this node's majorities.
	case r.gate.Verdict(report.Peer) != greeting.Open:
		r.rejected = r.rejected.With(member) // it may belong to another cluster, so its verdict on this disk does not count
	// Suppose that a and b have committed x, and b is wiped. If b still talked to c, they would be a majority without x.
	case report.Ours.Lost():
		r.Lost = true
		r.warn("the peer knows a later directory of this node, so this node takes no part; start it on its own directory", report.Peer, coterie.ErrLostDisk)
	// A member that has given no verdict may know a later directory, see Trusted.
	case report.Ours != greeting.UnknownDisk:
		r.approved = r.approved.With(member)
	}
}

func (r *Roster) warn(text string, peer coterie.NodeID, err error) {
	if r.warns {
		r.out.Emit(replica.Warning{Text: text, Peer: peer, Err: err})
	}
}

// Trusted returns the members that this node talks to, including itself. Each of them must have accepted this node's disk.
// Suppose that b restarts on an older copy, and its handshake is lost. The copy names the same disk, so its votes would count.
func (r *Roster) Trusted() Set {
	// This node could break the promises of its previous disk, see judge.
	if r.Lost {
		return 0
	}
	return r.approved &^ r.rejected
}

// Handshakes returns the newest handshakes of the members, for a replica.Upgrade.
func (r *Roster) Handshakes() *greeting.Peers { return r.gate.Peers }

// NameCalls sets the names for forwarded calls. Call it after Start, and after each handshake.
// A Roster has no identity of a group, so each member goes by its known disk.
func (r *Roster) NameCalls(names *replica.CallNames) {
	disks := make(map[coterie.NodeID]uint64, len(r.IDs))
	for member, id := range r.IDs {
		disks[id] = uint64(r.known(member).Disk)
	}
	names.SetPeers(disks) // first, or the disk could pass for a cluster; see CallNames.Cluster
	names.SetOwn(uint64(r.directory.Disk), 0)
}

// Wrap returns a copy of a message that names this node's disk. Send and Broadcast call it.
func (r *Roster) Wrap(message []byte) []byte {
	b := append(make([]byte, 0, envelopeBytes+len(message)), Format, kindEnvelope)
	return append(wire.AppendUint64(b, uint64(r.directory.Disk)), message...)
}

// Send sends a payload to a member, if the member is trusted.
func (r *Roster) Send(member int, payload []byte) {
	// The member could otherwise count the vote of an older copy, see Trusted.
	if r.Trusted().Has(member) {
		r.out.Send(r.IDs[member], r.Wrap(payload))
	}
}

// Broadcast sends a payload to all trusted members outside a set.
func (r *Roster) Broadcast(payload []byte, except Set) {
	wrapped, receivers := r.Wrap(payload), r.Trusted()&^except
	for member, id := range r.IDs {
		// The member could otherwise count the vote of an older copy, see Trusted.
		if receivers.Has(member) {
			r.out.Send(id, wrapped)
		}
	}
}

// Ready sends the handshakes that are due. Call it in each Ready.
func (r *Roster) Ready(now time.Time) {
	if r.strangers&^r.approved != 0 && !now.Before(r.renewAt) { // a stranger's response must not end the search for the member
		r.renewAt = now.Add(r.timeout)
		r.gate.Renew()
	}
	r.gate.SendHandshakes(now, r.out) // Admit has saved the directories
}
