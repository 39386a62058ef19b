package hashicorp

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	hraft "github.com/hashicorp/raft"

	"github.com/coterie-go/coterie"
)

// maxBatch is the default of MaxAppendEntries in hashicorp/raft. An FSM may rely on it for the size of its transactions.
const maxBatch = 64

// machine is the consensus.Batcher around an FSM.
type machine struct {
	fsm      hraft.FSM
	logs     []*hraft.Log              // the commands of the open batch
	upcoming atomic.Pointer[responses] // the next batch fills it
	released chan struct{}             // closed when the last FSMSnapshot is released
}

func newMachine(fsm hraft.FSM) *machine {
	m := &machine{fsm: fsm, released: make(chan struct{})}
	close(m.released)
	m.upcoming.Store(new(responses))
	return m
}

// responses holds the responses to one batch, in a list of all batches. The machine keeps only the end of the list. A proposer takes
// that end before it proposes. So a response lives only while a proposer may need it, and a command needs no id.
type responses struct {
	indexes []uint64
	values  []any
	next    *responses
}

// find returns the response to a command that this batch or a later batch has applied.
func (r *responses) find(index uint64) any {
	for ; ; r = r.next {
		if i, found := slices.BinarySearch(r.indexes, index); found {
			return r.values[i]
		}
	}
}

// Apply copies the command, because an FSM may keep or change it. The entry shares its memory with the log.
func (m *machine) Apply(e coterie.Entry) []byte {
	m.logs = append(m.logs, &hraft.Log{Index: e.Index, Type: hraft.LogCommand, Data: bytes.Clone(e.Command), AppendedAt: e.Time})
	return nil
}

func (m *machine) EndBatch(uint64, []byte) error {
	logs := m.logs
	m.logs = nil
	if len(logs) == 0 {
		return nil
	}
	indexes := make([]uint64, len(logs))
	for i, l := range logs {
		indexes[i] = l.Index
	}
	values, err := m.applyAll(logs)
	if err != nil {
		return err
	}
	next := new(responses)
	*m.upcoming.Load() = responses{indexes: indexes, values: values, next: next}
	m.upcoming.Store(next)
	return nil
}

func (m *machine) applyAll(logs []*hraft.Log) ([]any, error) {
	values := make([]any, 0, len(logs))
	batching, ok := m.fsm.(hraft.BatchingFSM)
	if !ok {
		for _, l := range logs {
			values = append(values, m.fsm.Apply(l))
		}
		return values, nil
	}
	for batch := range slices.Chunk(logs, maxBatch) {
		responses := batching.ApplyBatch(batch)
		// A proposer would get the response to another command.
		if len(responses) != len(batch) {
			return nil, fmt.Errorf("hashicorp: ApplyBatch returned %d responses for %d commands", len(responses), len(batch))
		}
		values = append(values, responses...)
	}
	return values, nil
}

func (m *machine) Query(query []byte) ([]byte, error) {
	if len(query) > 0 {
		return nil, fmt.Errorf("hashicorp: an FSM has no queries; pass an empty query, and then read the FSM: %w", errors.ErrUnsupported)
	}
	return nil, nil
}

// MachineKind keeps the stores of this library from opening the directory, and the FSM from opening theirs.
func (m *machine) MachineKind() string { return "hashicorp" }
