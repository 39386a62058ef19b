package conditions

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/coterie-go/coterie"
)

// A Durable writes a snapshot only for a peer, so no scenario finds one on its disk.
const durable = peers | journal | state | values | wallClock | procedure | leads

var (
	durableRaftAdapter = adapter{name: "consensus/raft", variant: "durable", has: durable, start: onDatabase(openRaft), restore: recoverRaft, swap: swapRaft}

	durablePaxosAdapter = adapter{
		name: "consensus/paxos", variant: "durable", has: durable, start: onDatabase(openPaxos), restore: recoverPaxos, swap: swapDurablePaxos,
	}
)

func onDatabase[R replica](open func(*process, coterie.StateMachine) (R, error)) func(*process) (*node, error) {
	return func(p *process) (*node, error) {
		m := &durableMap{disk: p.disk, rows: p.disk.notes(), batch: map[string]string{}}
		r, err := open(p, m)
		if err != nil {
			return nil, err
		}
		return &node{
			api: r, close: r.Close, err: r.Err,
			leader: func() id { return r.Status().Leader },
			holds:  func(key string) string { return brief(must(m.Query([]byte(key)))) },
			write: func(ctx context.Context, key string, value []byte) error {
				return second(r.Propose(ctx, message(key, value)))
			},
			remove: func(ctx context.Context, key string) error { return second(r.Propose(ctx, message(key, nil))) },
			read: func(ctx context.Context, key string) (string, error) {
				value, err := r.Read(ctx, []byte(key))
				return brief(value), err
			},
		}, nil
	}
}

// durableMap is a consensus.Durable whose database lies in the directory of its node. A crash loses all batches since the last sync.
type durableMap struct {
	disk  *disk
	batch map[string]string // an empty value deletes

	mu   sync.Mutex
	rows map[string]string // the keys of the clients, and the receipts
}

func receiptKey(index uint64) string { return fmt.Sprintf("#%020d", index) }
func isReceipt(key, _ string) bool   { return key[0] == '#' }

func (m *durableMap) Apply(e coterie.Entry) []byte {
	if key, value, ok := strings.Cut(string(e.Command), "="); ok {
		m.batch[key] = value
	}
	return nil
}

func (m *durableMap) EndBatch(index uint64, receipt []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.rows[receiptKey(index)] = string(receipt)
	for key, value := range m.batch {
		m.rows[key] = value
		if value == "" {
			delete(m.rows, key)
		}
	}
	clear(m.batch)
	return nil
}

func (m *durableMap) SyncBatches(release uint64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.rows, func(key, _ string) bool { return isReceipt(key, "") && key < receiptKey(release) })
	return m.disk.write(func() { m.disk.keys = maps.Clone(m.rows) })
}

func (m *durableMap) Receipts() (receipts [][]byte, _ error) {
	for _, key := range slices.Sorted(maps.Keys(m.rows)) {
		if isReceipt(key, "") {
			receipts = append(receipts, []byte(m.rows[key]))
		}
	}
	return receipts, nil
}

func (m *durableMap) Query(key []byte) ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return []byte(m.rows[string(key)]), nil
}

func (m *durableMap) Snapshot() (func(io.Writer) error, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	frozen := maps.Clone(m.rows)
	maps.DeleteFunc(frozen, isReceipt)
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(frozen) }, nil
}

func (m *durableMap) Restore(r io.Reader) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.rows, func(key, _ string) bool { return !isReceipt(key, "") })
	return json.NewDecoder(r).Decode(&m.rows)
}
