package embed

import (
	"cmp"
	"math/rand/v2"
	"time"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/wire"
)

// A log replays by the first rules up to its first command of kindRules. A new cluster begins with that command, but a stored log
// may lack it. The command switches the second rules on, and carries their settings:
//   - The table of Idempotency-Keys has a chosen size, keeps room for small responses, and stores the response of an else.
//   - The data has an origin, which its backups name.
const secondRules = 2

// defaultLeaseGrace is the kv.Config.LeaseGrace of a new cluster. It covers a client's pause between two attempts.
const defaultLeaseGrace = 5 * time.Second

// settings are the content of a kindRules, and of the same section of a snapshot.
type settings struct {
	origin    uint64 // random, and never 0; unlike the identity of the cluster, it outlasts a restore and a recovery
	onceBytes int64
}

const settingsBytes = 16

func (s settings) append(b []byte) []byte {
	return wire.AppendUint64(wire.AppendUint64(b, s.origin), uint64(s.onceBytes))
}

func readSettings(b []byte) (settings, error) {
	r := wire.NewReader(b)
	s := settings{origin: r.Uint64(), onceBytes: int64(r.Uint64())}
	if s.origin == 0 || s.onceBytes <= 0 {
		r.Fail("the settings %+v", s)
	}
	return s, r.Done()
}

func settingsOf(cfg Config) settings {
	return settings{origin: rand.Uint64() | 1, onceBytes: cmp.Or(cfg.IdempotencyBytes, onceBytes)}
}

// upgraded reports whether the second rules are on. Any goroutine may call it.
func (m *machine) upgraded() bool { return m.origin.Load() != 0 }

func (m *machine) applyRules(command []byte) {
	if s, err := readSettings(command); err == nil {
		m.origin.CompareAndSwap(0, s.origin)
		m.once.limit.Store(s.onceBytes)
	}
}

// Rules returns one number for the rules of all parts. Nodes only compare it. The second rules include those of the keys.
func (m *machine) Rules() int {
	return m.parts[kindQueues].can.Rules + 100*secondRules + 10_000*m.parts[kindCustom].can.Rules
}

// Upgrade implements consensus.Upgrader.
func (m *machine) Upgrade() []byte {
	return joined(append(m.each(func(can replica.Methods) func() []byte { return can.Upgrade }), m.ownRules()...))
}

// Settle implements consensus.Settler. An initial member has asked all members already, so its cluster begins with the second rules.
func (m *machine) Settle() []byte {
	list := m.each(func(can replica.Methods) func() []byte { return can.Settle })
	if m.upgraded() || m.mayBootstrap.Load() {
		list = append(list, m.ownRules()...)
	}
	return joined(list)
}

// ownRules lists the commands that give the log the settings of this node.
func (m *machine) ownRules() (list []byte) {
	grace := m.keys.Upgrade()
	if m.mayBootstrap.Load() && !m.upgraded() {
		grace = m.firstGrace
	}
	if grace != nil {
		list = wire.AppendBytes(list, append([]byte{kindKeys}, grace...))
	}
	if m.once.limit.Load() != m.wanted.onceBytes {
		list = wire.AppendBytes(list, m.wanted.append([]byte{kindRules}))
	}
	return list
}

// graceCommand returns the command that gives a store without a grace this one, or nil.
func graceCommand(grace time.Duration) []byte {
	keys, _ := kv.New(kv.Config{LeaseGrace: grace}) // every grace is valid
	return keys.Upgrade()
}

// each lists one command of each part that has one.
func (m *machine) each(method func(replica.Methods) func() []byte) (list []byte) {
	for kind, p := range m.parts {
		if f := method(p.can); f != nil {
			if command := f(); command != nil {
				list = wire.AppendBytes(list, append([]byte{byte(kind)}, command...))
			}
		}
	}
	return list
}

// joined returns a list as a command of kindEach, or nil for an empty list.
func joined(list []byte) []byte {
	if len(list) == 0 {
		return nil
	}
	return append([]byte{kindEach}, list...)
}
