package embed

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/wire"
)

// The first byte of a command or a query is its kind. It is also the format byte: a newer version adds kinds.
const (
	kindKeys   byte = iota + 1 // a command or query of the kv.Store
	kindQueues                 // a command or query of the mq.Store
	kindCommit                 // the length and command of a kv.Txn | the command of an mq.Batch; answered in the same form
	kindEach                   // commands of the three parts, each with its length
	kindOnce                   // the digest of an Idempotency-Key | a command of the first three kinds
	kindCustom                 // a command or query of Config.StateMachine
)

// maxResultBytes bounds the result of a transaction, so that it fits a connection and leaves room in the table of sessions. It is
// a rule of Apply. Another value needs another kind of command.
const maxResultBytes = 3 << 20

// machine is the state machine of a node: keys, queues, and perhaps the state machine of the user.
type machine struct {
	keys   *kv.Store
	queues *mq.Store
	parts  [kindCustom + 1]part // by kind; empty for the kinds that have no state machine
	used   bool                 // Config.StateMachine has had a command. Until then no snapshot has it, so it can be added later.
	once   onceTable
}

type part struct {
	coterie.StateMachine
	can replica.Methods
}

func newMachine(cfg Config) (*machine, error) {
	keys, err := kv.New(cfg.KV)
	queues, err2 := mq.New(cfg.Queues)
	if err := errors.Join(err, err2); err != nil {
		return nil, err
	}
	queues.SkipFirstRules() // no version of this package has only these rules, and the switch would wait for all members
	m := &machine{keys: keys, queues: queues}
	for kind, sm := range map[byte]coterie.StateMachine{kindKeys: keys, kindQueues: queues, kindCustom: cfg.StateMachine} {
		m.parts[kind] = part{sm, replica.Find(sm)}
	}
	return m, nil
}

// active returns the parts that are in a snapshot.
func (m *machine) active() []*part {
	if m.used {
		return []*part{&m.parts[kindKeys], &m.parts[kindQueues], &m.parts[kindCustom]}
	}
	return []*part{&m.parts[kindKeys], &m.parts[kindQueues]}
}

// split takes a command or a query apart. A node without Config.StateMachine treats kindCustom as a newer format.
func (m *machine) split(b []byte) (kind byte, first, rest []byte, err error) {
	r, newest := wire.NewReader(b), kindCustom
	if m.parts[kindCustom].StateMachine == nil {
		newest--
	}
	if kind, err = r.Format(newest, "embed command, or one that needs Config.StateMachine,"); err != nil {
		return 0, nil, nil, err
	}
	switch kind {
	case kindCommit:
		first = r.Bytes()
	case kindOnce:
		first = r.Fixed(len(onceKey{}))
	}
	rest = r.Rest()
	if kind == kindOnce && (len(rest) == 0 || rest[0] > kindCommit) {
		r.Fail("an Idempotency-Key has no command of the keys or queues")
	}
	return kind, first, rest, r.Err()
}

// listed returns the commands in the rest of a kindEach. It leaves out malformed commands, and lists within the list.
func listed(rest []byte) (commands [][]byte) {
	for r := wire.NewReader(rest); r.Len() > 0 && r.Err() == nil; {
		if command := r.Bytes(); len(command) > 0 && command[0] != kindEach {
			commands = append(commands, command)
		}
	}
	return commands
}

// CheckCommand refuses a command before it reaches the log.
func (m *machine) CheckCommand(command []byte) error {
	if len(command) == 0 {
		return nil
	}
	kind, first, rest, err := m.split(command)
	switch {
	case err != nil:
		return err
	case kind == kindCommit:
		return cmp.Or(m.keys.CheckCommand(first), m.queues.CheckCommand(rest))
	case kind == kindEach:
		for _, command := range listed(rest) {
			err = cmp.Or(err, m.CheckCommand(command))
		}
		return err
	case kind == kindOnce:
		return m.CheckCommand(rest)
	case m.parts[kind].can.CheckCommand == nil:
		return nil
	}
	return m.parts[kind].can.CheckCommand(rest)
}

// Apply gives a command to its part, and a tick to each part that has deadlines.
func (m *machine) Apply(e coterie.Entry) []byte {
	if len(e.Command) > 0 {
		answer, _ := m.execute(e, e.Command)
		return answer
	}
	for _, p := range m.active() {
		if p.can.Deadline != nil {
			p.Apply(e)
		}
	}
	return nil
}

// execute applies a command at the place of an entry. It reports a refusal only for kindCommit.
func (m *machine) execute(e coterie.Entry, command []byte) (answer []byte, refused bool) {
	kind, first, rest, err := m.split(command)
	if newer, ok := errors.AsType[*coterie.FormatError](err); ok {
		panic(newer) // the driver stops this node before it differs from the others
	}
	switch {
	case err != nil:
		return nil, true
	case kind == kindCommit:
		return m.commit(e, first, rest)
	case kind == kindEach:
		for _, command := range listed(rest) {
			m.execute(e, command)
		}
		return nil, false
	case kind == kindOnce:
		return m.once.apply(onceKey(first), rest, e.Time, func() ([]byte, bool) { return m.execute(e, rest) }), false
	}
	m.used = m.used || kind == kindCustom
	if e.Command = rest; kind == kindKeys {
		return m.keys.ApplyWithin(e, maxResultBytes), false
	}
	return m.parts[kind].Apply(e), false
}

// commit applies the transaction only if the batch is sure to pass, and the batch only if the transaction has succeeded.
func (m *machine) commit(e coterie.Entry, txn, batch []byte) (answer []byte, refused bool) {
	var outcome []byte
	refused = true
	transact := func() bool {
		e := e
		e.Command = txn
		before := m.keys.View().Revision()
		outcome = m.keys.ApplyWithin(e, maxResultBytes)
		result, err := kv.ReadTxnResult(outcome)
		refused = err != nil || !result.Succeeded && result.Revision == before
		return err == nil && result.Succeeded
	}
	if e.Command = batch; len(batch) == 0 {
		transact()
		return wire.AppendBytes(nil, outcome), refused
	}
	receipt := m.queues.ApplyIf(e, transact)
	return append(wire.AppendBytes(make([]byte, 0, len(outcome)+len(receipt)+3), outcome), receipt...), refused
}

// Query asks one part.
func (m *machine) Query(query []byte) ([]byte, error) {
	kind, _, rest, err := m.split(query)
	if err == nil && m.parts[kind].StateMachine == nil {
		err = fmt.Errorf("embed: kind %d is no query", kind)
	}
	if err != nil {
		return nil, err
	}
	return m.parts[kind].Query(rest)
}

// Deadline returns the earliest deadline of all parts.
func (m *machine) Deadline() (earliest time.Time) {
	for _, p := range m.active() {
		if p.can.Deadline == nil {
			continue
		}
		if at := p.can.Deadline(); !at.IsZero() && (earliest.IsZero() || at.Before(earliest)) {
			earliest = at
		}
	}
	return earliest
}

// each joins one command of each part into a command of kindEach. It returns nil if no part has a command.
func (m *machine) each(method func(replica.Methods) func() []byte) (all []byte) {
	for kind, p := range m.parts {
		if f := method(p.can); f != nil {
			if command := f(); command != nil {
				all = wire.AppendBytes(all, append([]byte{byte(kind)}, command...))
			}
		}
	}
	if all == nil {
		return nil
	}
	return append([]byte{kindEach}, all...)
}

// Settle implements consensus.Settler.
func (m *machine) Settle() []byte {
	return m.each(func(can replica.Methods) func() []byte { return can.Settle })
}

// Upgrade implements consensus.Upgrader.
func (m *machine) Upgrade() []byte {
	return m.each(func(can replica.Methods) func() []byte { return can.Upgrade })
}

// ClockAhead is the method of the queues.
func (m *machine) ClockAhead(by time.Duration) []byte {
	if command := m.queues.ClockAhead(by); command != nil {
		return append([]byte{kindQueues}, command...)
	}
	return nil
}

// Rules returns one number for the rules of all parts. Nodes only compare it.
func (m *machine) Rules() int {
	return m.parts[kindQueues].can.Rules + 100*m.parts[kindKeys].can.Rules + 10_000*m.parts[kindCustom].can.Rules
}

// MachineKind implements consensus.Kinded.
func (*machine) MachineKind() string { return "embed" }

// Settings implements consensus.Setter.
func (m *machine) Settings() map[string]string {
	all := map[string]string{}
	for _, p := range m.parts {
		if p.can.Settings != nil {
			maps.Copy(all, p.can.Settings())
		}
	}
	if kind := m.parts[kindCustom].can.Kind; kind != "" {
		all["embed.Config.StateMachine"] = kind
	}
	return all
}

// SnapshotsVary reports whether the machine has a user's part, which may write a map in random order.
func (m *machine) SnapshotsVary() bool { return m.parts[kindCustom].StateMachine != nil }

// Empty implements consensus.Restorable.
func (m *machine) Empty() bool {
	for _, p := range m.active() {
		if p.can.Restorable == nil || !p.can.Restorable.Empty() {
			return false
		}
	}
	return true
}

// Restored implements consensus.Restorable.
func (m *machine) Restored(now time.Time, gap uint64) {
	for _, p := range m.active() {
		if p.can.Restorable != nil {
			p.can.Restorable.Restored(now, gap)
		}
	}
}
