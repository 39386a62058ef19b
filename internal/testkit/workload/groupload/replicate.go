// Package groupload holds the shared benchmark work of chain, primary-backup and leaderless replication.
package groupload

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"path/filepath"
	"testing"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/hostload"
	"github.com/coterie-go/coterie/replication/chain"
	"github.com/coterie-go/coterie/replication/leaderless"
	"github.com/coterie-go/coterie/replication/primarybackup"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport/host"
)

// Group is three nodes in one process that keep copies of one set of keys, each with a journal that syncs its
// disk. Clients are numbered from 0; which node serves which client is the group's own affair.
type Group struct {
	Write func(client int, key, value []byte) error // returns when the write is acknowledged
	Read  func(client int, key []byte) error        // sees every write acknowledged before; nil in a mode that only writes
	Close func()
}

// GroupKey returns a key of 8 bytes.
func GroupKey(i uint64) []byte {
	return binary.BigEndian.AppendUint64(make([]byte, 0, 8), i)
}

// GroupJournal opens a node's journal, which syncs: the same for every mode and impl. It is closed at the end of
// the benchmark, after the group.
func GroupJournal(b *testing.B, dir string, id coterie.NodeID) *wal.Log {
	b.Helper()
	log, err := wal.Open(wal.Config{Dir: filepath.Join(dir, string(id)), Owner: id})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = log.Close() })
	return log
}

// GroupMap is a state machine of keys of 8 bytes: a command is a key and its value, a query is a key.
type GroupMap map[[8]byte][]byte

// Apply implements coterie.StateMachine.
func (m GroupMap) Apply(e coterie.Entry) []byte {
	m[[8]byte(e.Command)] = e.Command[8:]
	return nil
}

// Query implements coterie.StateMachine.
func (m GroupMap) Query(query []byte) ([]byte, error) { return m[[8]byte(query)], nil }

// Snapshot implements coterie.StateMachine.
func (m GroupMap) Snapshot() (func(io.Writer) error, error) {
	var frozen []byte
	for k, v := range m {
		frozen = append(append(frozen, k[:]...), v[:16]...)
	}
	return func(w io.Writer) error {
		_, err := w.Write(frozen)
		return err
	}, nil
}

// Restore implements coterie.StateMachine.
func (m GroupMap) Restore(r io.Reader) error {
	clear(m)
	for {
		var b [24]byte
		if _, err := io.ReadFull(r, b[:]); err != nil {
			if errors.Is(err, io.EOF) {
				return nil
			}
			return err
		}
		m[[8]byte(b[:8])] = bytes.Clone(b[8:])
	}
}

// GroupCommand is the command that sets a key.
func GroupCommand(key, value []byte) []byte {
	return append(append(make([]byte, 0, len(key)+len(value)), key...), value...)
}

// PrimaryBackup writes and reads at a primary with two synchronous backups. An acknowledged write is on three disks, while
// raft needs only two.
func PrimaryBackup(b *testing.B, dir string) Group {
	b.Helper()
	network := hostload.GroupNetwork()
	view := primarybackup.View{Primary: "a", Backups: []coterie.NodeID{"b", "c"}}
	var nodes []*primarybackup.Node
	for _, id := range workload.GroupIDs {
		n, err := primarybackup.Start(primarybackup.Config{
			ID: id, Initial: view, StateMachine: GroupMap{}, Transport: network.Join(id), Journal: GroupJournal(b, dir, id),
			Snapshots: &host.MemorySnapshots{},
		})
		if err != nil {
			b.Fatal(err)
		}
		nodes = append(nodes, n)
	}
	ctx := context.Background()
	return Group{
		Write: func(_ int, key, value []byte) error {
			_, err := nodes[0].Propose(ctx, GroupCommand(key, value))
			return err
		},
		Read: func(_ int, key []byte) error {
			_, err := nodes[0].Read(ctx, key)
			return err
		},
		Close: func() {
			for _, n := range nodes {
				if err := n.Close(); err != nil {
					b.Error(err)
				}
			}
		},
	}
}

// Chain writes at the head, as raft does at its leader, and reads at whichever node a client is bound to.
func Chain(b *testing.B, dir string) Group {
	b.Helper()
	network := hostload.GroupNetwork()
	view := chain.View{Epoch: 1, Chain: workload.GroupIDs}
	key := func(commandOrQuery []byte) []byte { return commandOrQuery[:8] }
	var nodes []*chain.Node
	for _, id := range workload.GroupIDs {
		n, err := chain.Start(chain.Config{
			ID: id, View: view, StateMachine: GroupMap{}, Transport: network.Join(id), Journal: GroupJournal(b, dir, id),
			Snapshots: &host.MemorySnapshots{}, CommandKey: key, QueryKey: key,
		})
		if err != nil {
			b.Fatal(err)
		}
		nodes = append(nodes, n)
	}
	ctx := context.Background()
	return Group{
		Write: func(_ int, key, value []byte) error {
			_, err := nodes[0].Propose(ctx, GroupCommand(key, value))
			return err
		},
		Read: func(client int, key []byte) error {
			_, err := nodes[client%len(nodes)].Read(ctx, key)
			return err
		},
		Close: func() {
			for _, n := range nodes {
				if err := n.Close(); err != nil {
					b.Error(err)
				}
			}
		},
	}
}

// Leaderless writes with W 2 of 3 at whichever node a client is bound to. The writes have not read what they
// replace, and siblings are merged to the greater value.
func Leaderless(b *testing.B, dir string) Group {
	b.Helper()
	network := hostload.GroupNetwork()
	greater := func(_ string, x, y []byte) []byte {
		if bytes.Compare(x, y) > 0 {
			return x
		}
		return y
	}
	var nodes []*leaderless.Node
	for _, id := range workload.GroupIDs {
		ring, err := hashring.New(hashring.Config[coterie.NodeID]{Partitions: 1024}, workload.GroupIDs...)
		if err != nil {
			b.Fatal(err)
		}
		n, err := leaderless.Start(leaderless.Config{
			ID: id, Ring: ring, Merge: greater, Transport: network.Join(id), Journal: GroupJournal(b, dir, id),
		})
		if err != nil {
			b.Fatal(err)
		}
		nodes = append(nodes, n)
	}
	ctx := context.Background()
	return Group{
		Write: func(client int, key, value []byte) error {
			return nodes[client%len(nodes)].Put(ctx, string(key), value, nil)
		},
		Read: func(client int, key []byte) error {
			_, err := nodes[client%len(nodes)].Get(ctx, string(key))
			return err
		},
		Close: func() {
			for _, n := range nodes {
				if err := n.Close(); err != nil {
					b.Error(err)
				}
			}
		},
	}
}

// Measure has a row of writes and a row of reads, by 64 clients on 128 keys. It closes the group.
func (g Group) Measure(b *testing.B) {
	b.Helper()
	defer g.Close()
	value := make([]byte, 16)
	write := func(client, n int) error { return g.Write(client, GroupKey(uint64(n%128)), value) }
	for n := range 128 {
		workload.Check(b, write(n, n))
	}
	b.Run("op=write", func(b *testing.B) { workload.Run(b, 64, write) })
	b.Run("op=read", func(b *testing.B) {
		workload.Run(b, 64, func(client, n int) error { return g.Read(client, GroupKey(uint64(n%128))) })
	})
}
