package replica

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"reflect"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie/internal/catch"
	"github.com/coterie-go/coterie/internal/wire"
)

// A program may close its node, and start it again with the same state machine. The replay would then apply each entry twice.
// So a file beside the snapshots holds the state before the first entry: format byte | initialState.
//
// Only the same value in the same process gets that state back. A new value keeps the state that its program has given it.
// A Restore within Close would be simpler, but programs read their state machine after Close.
const (
	initialFile   = "initial"
	initialFormat = 1

	// maxInitialBytes bounds the stored state. A larger state is only recognized, by its first maxMeasuredBytes.
	maxInitialBytes  = 1 << 20
	maxMeasuredBytes = 64 << 20
)

// process tells the addresses of this process from the addresses of an earlier one. It never changes.
var process = rand.Uint64()

// snapshotter is the part that the state machines of all protocols share.
type snapshotter interface {
	Snapshot() (func(io.Writer) error, error)
	Restore(io.Reader) error
}

// initialState describes the state of a machine. It is the writer of that machine's snapshot.
type initialState struct {
	identity uint64
	known    bool   // the machine could take a snapshot
	size     uint64 // the measured bytes
	weight   uint64 // their checksum; it ignores their order, because a snapshot may write a map in random order
	content  []byte // the snapshot, unless its size is over maxInitialBytes
}

var errMeasured = errors.New("enough of the state is measured")

func (s *initialState) Write(p []byte) (int, error) {
	n := int(min(uint64(len(p)), maxMeasuredBytes-s.size))
	s.size += uint64(n)
	for _, b := range p[:n] {
		s.weight += scramble(uint64(b) + 1)
	}
	if s.isWhole() {
		s.content = append(s.content, p...)
	} else {
		s.content = nil
	}
	if n < len(p) {
		return n, errMeasured
	}
	return n, nil
}

func (s *initialState) isWhole() bool { return s.size <= maxInitialBytes }

// measure takes a snapshot. A panic counts as an error, because a small program may never have needed the method.
func measure(machine snapshotter) (s initialState) {
	err := catch.Apart(func() error {
		write, err := SnapshotOf(machine)
		if err != nil {
			return err
		}
		return write(&s)
	})
	s.known = err == nil || s.size == maxMeasuredBytes
	return s
}

// identityOf returns a number that is equal for copies of a value within this process.
// After a garbage collection a new value can get the same number, so it proves no earlier use by itself.
func identityOf(value any) uint64 {
	return xxhash.Sum64(appendIdentity(fmt.Appendf(nil, "%d %T", process, value), reflect.ValueOf(value)))
}

func appendIdentity(b []byte, v reflect.Value) []byte {
	switch v.Kind() {
	case reflect.Pointer, reflect.Map, reflect.Slice, reflect.Chan, reflect.Func:
		b = wire.AppendUint64(b, uint64(v.Pointer()))
	case reflect.Interface:
		b = appendIdentity(b, v.Elem())
	case reflect.Struct:
		for _, field := range v.Fields() {
			b = appendIdentity(b, field)
		}
	default:
		b = fmt.Appendln(b, v)
	}
	return b
}

// usersMachine returns the state machine that a later start may get again, and its identity. It returns nil if there is none.
func (m *Machine) usersMachine() (machine snapshotter, identity uint64) {
	switch {
	case m.Durable != nil: // its receipts keep the entries from being applied twice
		return nil, 0
	case m.usersPart == nil:
		return m.users, identityOf(m.usersValue)
	}
	part := m.usersPart()
	if part == nil {
		return nil, 0
	}
	return part, identityOf(Find(part).usersValue)
}

// storeInitial precedes the first entry of a run. The journal has records by then; beside an empty journal, release 7 would
// reject the file. Otherwise that release removes it.
func (a *Applier) storeInitial() {
	m := a.cfg.Machine
	machine, identity := m.usersMachine()
	// The next start restores a snapshot too, but that snapshot may lack a part.
	if machine == nil || m.Index > 0 && m.usersPart == nil {
		return
	}
	s := measure(machine)
	b := wire.AppendBool(wire.AppendUint64([]byte{initialFormat}, identity), s.known)
	b = wire.AppendUint64(wire.AppendUvarint(b, s.size), s.weight)
	if err := a.storeLabel(label{initialFile, wire.AppendBytes(b, s.content)}); err != nil {
		a.cfg.Log.Warn("the initial state is not stored, so the next start needs a new state machine; check the disk", "node", a.cfg.Node, "err", err)
	}
}

// loadInitial reports false if the file cannot be read. It then belongs to another process, like most such files.
func (a *Applier) loadInitial() (s initialState, ok bool) {
	content, err := readLabel(a.cfg.Directory.Files, initialFile)
	if err != nil {
		return s, false
	}
	r := wire.NewReader(content)
	_, err = r.Format(initialFormat, "initial state")
	s = initialState{identity: r.Uint64(), known: r.Bool(), size: r.Uvarint(), weight: r.Uint64(), content: r.Bytes()}
	return s, err == nil && r.Done() == nil
}

// resetMachine gives a state machine that has run on this directory its initial state again.
func (a *Applier) resetMachine(names []string) error {
	machine, identity := a.cfg.Machine.usersMachine()
	if machine == nil || !slices.Contains(names, initialFile) {
		return nil
	}
	initial, ok := a.loadInitial()
	if !ok || initial.identity != identity {
		return nil
	}
	used := measure(machine)
	changed := used.weight != initial.weight
	var err error
	switch {
	// The machine may be a new value at the address of the previous one, so an error could stop a correct program.
	case !initial.known || !used.known:
		a.cfg.Log.Warn("the state machine takes no snapshot; if it has run before, it gets its entries twice", "node", a.cfg.Node)
	case !initial.isWhole() && changed:
		err = fmt.Errorf("its initial state has over %d bytes", maxInitialBytes)
	case initial.isWhole() && !bytes.Equal(used.content, initial.content):
		err = a.duringStart(func() error { return a.restoreInitial(machine, initial.content) })
		if err == nil && changed && measure(machine).weight == used.weight {
			err = errors.New("its Restore keeps the previous state")
		}
	}
	if err != nil {
		return fmt.Errorf("%s: Config.StateMachine has run before, and cannot be reset: %w; give each start a new state machine",
			a.cfg.Directory.Package, err)
	}
	return nil
}

func (a *Applier) restoreInitial(machine snapshotter, content []byte) error {
	err := machine.Restore(bytes.NewReader(content))
	if endBatch := a.cfg.Machine.EndBatch; err == nil && endBatch != nil {
		return endBatch(0, nil) // a consensus.Batcher expects that call after each Restore
	}
	return err
}
