package embed

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"sync/atomic"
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
	kindRules                  // the settings of the second rules
)

// maxResultBytes bounds the result of a transaction, so that it fits a connection and leaves room in the table of sessions. It is
// a rule of Apply. Another value needs another kind of command.
const maxResultBytes = 3 << 20

// machine is the state machine of a node: keys, queues, and perhaps the state machine of the user.
type machine struct {
	keys   *kv.Store
	queues *mq.Store
	parts  [kindRules + 1]part // by kind; empty for the kinds that have no state machine
	used   bool                // Config.StateMachine has had a command. Until then no snapshot has it, so it can be added later.
	once   onceTable
	origin atomic.Uint64 // see settings; 0 under the first rules

	// These fields are not replicated.
	wanted       settings
	mayBootstrap atomic.Bool // this node has seen that all peers are empty, and know the second rules
	firstGrace   []byte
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
	m := &machine{keys: keys, queues: queues, wanted: settingsOf(cfg), firstGrace: graceCommand(cmp.Or(cfg.KV.LeaseGrace, defaultLeaseGrace))}
	for kind, sm := range map[byte]coterie.StateMachine{kindKeys: keys, kindQueues: queues, kindCustom: cfg.StateMachine} {
		m.parts[kind] = part{sm, replica.Find(sm)}
		m.parts[kind].can.ShareLog(cfg.Log)
	}
	return m, nil
}

// Unwrap returns nil, because the machine combines the optional methods of its parts by itself.
func (*machine) Unwrap() coterie.StateMachine { return nil }

// UnsavedPart returns Config.StateMachine while no snapshot has it. The runtime resets that part if a second start gets it again.
func (m *machine) UnsavedPart() coterie.StateMachine {
	if m.used {
		return nil
	}
	return m.parts[kindCustom].StateMachine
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
	r, newest := wire.NewReader(b), kindRules
	if m.parts[kindCustom].StateMachine == nil && len(b) > 0 && b[0] == kindCustom {
		newest = kindOnce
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

// CheckCommand rejects a command before it reaches the log.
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
		response, _ := m.execute(e, e.Command, maxResultBytes)
		return response
	}
	for _, p := range m.active() {
		if p.can.Deadline != nil {
			p.Apply(e)
		}
	}
	return nil
}

// execute applies a command at the place of an entry. It reports a rejection only for kindCommit, whose result may have resultBytes.
func (m *machine) execute(e coterie.Entry, command []byte, resultBytes int64) (response []byte, rejection error) {
	kind, first, rest, err := m.split(command)
	if newer, ok := errors.AsType[*coterie.FormatError](err); ok {
		panic(newer) // the driver stops this node before it differs from the others
	}
	switch {
	case err != nil:
		return nil, err
	case kind == kindRules:
		m.applyRules(rest)
		return nil, nil
	case kind == kindCommit:
		return m.commit(e, first, rest, resultBytes)
	case kind == kindEach:
		for _, command := range listed(rest) {
			_, _ = m.execute(e, command, resultBytes) // nobody waits for these responses
		}
		return nil, nil
	case kind == kindOnce:
		return m.once.apply(onceKey(first), rest, e.Time, func(room int64) ([]byte, error) { return m.execute(e, rest, room) }), nil
	}
	m.used = m.used || kind == kindCustom
	if e.Command = rest; kind == kindKeys {
		return m.keys.ApplyWithin(e, maxResultBytes), nil
	}
	return m.parts[kind].Apply(e), nil
}

var errBatchRejected = errors.New("embed: the queues have refused the batch")

// commit applies the transaction only if the batch is sure to pass, and the batch only if the transaction has succeeded.
func (m *machine) commit(e coterie.Entry, txn, batch []byte, resultBytes int64) (response []byte, rejection error) {
	var outcome []byte
	rejection = errBatchRejected
	transact := func() bool {
		e := e
		e.Command = txn
		before := m.keys.View().Revision()
		outcome = m.keys.ApplyWithin(e, resultBytes)
		result, err := kv.ReadTxnResult(outcome)
		rejection = err
		// The first rules notice an else only if it writes.
		ranElse := result.Revision != before || (m.upgraded() && len(result.Results) > 0)
		if err == nil && !result.Succeeded && !ranElse {
			rejection = ErrCondition
		}
		return err == nil && result.Succeeded
	}
	if e.Command = batch; len(batch) == 0 {
		transact()
		return wire.AppendBytes(nil, outcome), rejection
	}
	receipt := m.queues.ApplyIf(e, transact)
	return append(wire.AppendBytes(make([]byte, 0, len(outcome)+len(receipt)+3), outcome), receipt...), rejection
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

// ClockAhead is the method of the queues.
func (m *machine) ClockAhead(by time.Duration) []byte {
	if command := m.queues.ClockAhead(by); command != nil {
		return append([]byte{kindQueues}, command...)
	}
	return nil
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
