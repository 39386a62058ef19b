// Package storetest runs a kv.Store on one replica in memory, for the tests and examples of the packages built on kv.
package storetest

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// Store is a running store. It remembers only ten revisions, so that tests meet compaction.
type Store struct {
	Client *kv.Client

	replica coterie.Replica
	link    coterie.Transport
}

// Start runs a store and waits until it answers. It panics on an error.
func Start() *Store { return StartValidating(nil) }

// StartValidating is Start with a kv.Config.Validate.
func StartValidating(validate func(before, after kv.View, changes []kv.Event) error) *Store {
	machine := must(kv.New(kv.Config{HistorySize: 10, Validate: validate}))
	s := &Store{link: transport.NewNetwork(transport.NetworkConfig{}).Join("a")}
	s.replica = kv.Watchable(must(raft.Start(raft.Config{
		ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, StateMachine: machine, Transport: s.link,
		Journal: &host.MemoryJournal{}, Snapshots: &host.MemorySnapshots{},
	})), machine)
	s.Client = must(kv.NewClient(kv.ClientConfig{Replica: s.replica}))
	must(s.Client.Status(context.Background()))
	return s
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// Close stops the store.
func (s *Store) Close() { _, _ = s.replica.Close(), s.link.Close() }

// Backup returns a function that starts a further store with the current keys and leases. Both panic on an error.
func (s *Store) Backup() (restore func() *Store) {
	ctx := context.Background()
	view := must(s.Client.Freeze(ctx))
	defer func() { _ = view.Close() }() // it has no error
	var saved bytes.Buffer
	must(view.Write(ctx, 0, &saved))
	return func() *Store {
		const gap = 1_000_000
		restored := Start()
		return must(restored, restored.Client.Restore(ctx, bytes.NewReader(saved.Bytes()), gap))
	}
}

// Log keeps the lines of a logger. The zero value is empty.
type Log struct {
	mu    sync.Mutex
	lines strings.Builder
}

// Logger returns a logger that writes to the Log.
func (l *Log) Logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

// Write implements io.Writer.
func (l *Log) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lines.Write(line)
}

// Count returns how often a text was logged.
func (l *Log) Count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.lines.String(), text)
}

// Connect returns a further client, and the faults of its connection.
func (s *Store) Connect() (*kv.Client, *Faults) {
	faults := new(Faults)
	faults.Target.Store(s)
	return must(kv.NewClient(kv.ClientConfig{Replica: connection{s.replica, faults}})), faults
}

// Faults switches the faults of one connection.
type Faults struct {
	Cut  atomic.Bool // no request and no response passes
	Deaf atomic.Bool // writes are applied, but their responses are lost

	Target atomic.Pointer[Store] // gets the requests; another Store stands for a cluster that has lost its disks
}

type connection struct {
	coterie.Replica
	*Faults
}

func (c connection) Propose(ctx context.Context, command []byte) ([]byte, error) {
	if c.Cut.Load() {
		return nil, coterie.ErrNoQuorum
	}
	response, err := c.Target.Load().replica.Propose(ctx, command)
	if c.Deaf.Load() {
		return nil, coterie.ErrUnknownOutcome
	}
	return response, err
}

func (c connection) Read(ctx context.Context, query []byte) ([]byte, error) {
	response, err := c.Target.Load().replica.Read(ctx, query)
	if c.Cut.Load() {
		return nil, coterie.ErrNoQuorum
	}
	return response, err
}
