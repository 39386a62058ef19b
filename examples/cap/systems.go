package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/quorum"
	"github.com/coterie-go/coterie/quorum/abd"
	"github.com/coterie-go/coterie/replication/broadcast"
	"github.com/coterie-go/coterie/replication/primarybackup"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

var nodes = []coterie.NodeID{"a", "b", "c"}

// side lists the nodes that each client can reach while the network is cut.
var side = [2][]coterie.NodeID{{"a"}, {"b", "c"}}

// retry asks the nodes that a client can reach, one after the other, until the operation succeeds or its
// outcome is unknown.
func retry[N any](ctx context.Context, reach []coterie.NodeID, of map[coterie.NodeID]N, f func(N) error) error {
	for {
		for _, id := range reach {
			err := f(of[id])
			if err == nil || errors.Is(err, coterie.ErrUnknownOutcome) {
				return err
			}
			if ctx.Err() != nil {
				return err
			}
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// wires is a network that can be cut between a and the others.
type wires struct {
	*transport.Network
	delay time.Duration // the time that a message takes
	isCut bool
}

func newWires(delay time.Duration) wires {
	return wires{Network: transport.NewNetwork(transport.NetworkConfig{}), delay: delay}
}

func (w *wires) join(id coterie.NodeID) coterie.Transport {
	if w.delay == 0 {
		return w.Join(id)
	}
	return slowLink{w.Join(id), w.delay}
}

func (w *wires) separate() {
	w.Cut("a", "b")
	w.Cut("a", "c")
	w.isCut = true
}

func (w *wires) rejoin() {
	w.Heal("a", "b")
	w.Heal("a", "c")
	w.isCut = false
}

// reach returns the nodes that a client can reach.
func (w *wires) reach(client int) []coterie.NodeID {
	if w.isCut {
		return side[client]
	}
	return nodes
}

func closeAll[N io.Closer](of map[coterie.NodeID]N) error {
	var errs []error
	for _, n := range of {
		errs = append(errs, n.Close())
	}
	return errors.Join(errs...)
}

// table is the state machine: a command is "key=value", a query is a key.
type table struct{ values map[string]string }

func (t *table) Apply(e coterie.Entry) []byte {
	if key, value, ok := strings.Cut(string(e.Command), "="); ok {
		t.values[key] = value
	}
	return nil
}

func (t *table) Query(query []byte) ([]byte, error) { return []byte(t.values[string(query)]), nil }

func (t *table) Snapshot() (func(io.Writer) error, error) {
	frozen := maps.Clone(t.values)
	return func(w io.Writer) error {
		for _, key := range slices.Sorted(maps.Keys(frozen)) {
			if _, err := fmt.Fprintln(w, key+"="+frozen[key]); err != nil {
				return err
			}
		}
		return nil
	}, nil
}

func (t *table) Restore(r io.Reader) error {
	clear(t.values)
	lines, err := io.ReadAll(r)
	for line := range strings.Lines(string(lines)) {
		t.Apply(coterie.Entry{Command: []byte(strings.TrimSpace(line))})
	}
	return err
}

// primaryBackup has its primary at a. Its operator promotes b when a is cut off.
type primaryBackup struct {
	wires
	nodes map[coterie.NodeID]*primarybackup.Node
	mode  primarybackup.Mode
	local bool // reads ask only the nearest node
}

func startSync(w wires) (system, error)      { return startPrimaryBackup(w, primarybackup.Sync, false) }
func startSyncLocal(w wires) (system, error) { return startPrimaryBackup(w, primarybackup.Sync, true) }
func startAsyncLocal(w wires) (system, error) {
	return startPrimaryBackup(w, primarybackup.Async, true)
}

func startPrimaryBackup(w wires, mode primarybackup.Mode, local bool) (system, error) {
	s := &primaryBackup{
		wires: w, nodes: map[coterie.NodeID]*primarybackup.Node{}, mode: mode, local: local,
	}
	for _, id := range nodes {
		n, err := primarybackup.Start(primarybackup.Config{
			ID: id, Initial: primarybackup.View{Primary: "a", Backups: []coterie.NodeID{"b", "c"}, Mode: mode}, Transport: s.join(id),
			Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots), StateMachine: &table{values: map[string]string{}},
			Window: primarybackup.Window{Age: time.Minute},
		})
		if err != nil {
			return nil, errors.Join(err, closeAll(s.nodes))
		}
		s.nodes[id] = n
	}
	return s, nil
}

func (s *primaryBackup) write(ctx context.Context, client int, key, value string) error {
	return retry(ctx, s.reach(client), s.nodes, func(n *primarybackup.Node) error {
		_, err := n.Propose(ctx, []byte(key+"="+value))
		return err
	})
}

func (s *primaryBackup) read(ctx context.Context, client int, key string) (value string, err error) {
	if s.local {
		result, _, err := s.nodes[side[client][0]].ReadLocal(ctx, []byte(key))
		return string(result), err
	}
	err = retry(ctx, s.reach(client), s.nodes, func(n *primarybackup.Node) error {
		result, err := n.Read(ctx, []byte(key))
		value = string(result)
		return err
	})
	return value, err
}

func (s *primaryBackup) cut(ctx context.Context) error {
	s.separate()
	next := primarybackup.View{Epoch: 2, Primary: "b", Backups: []coterie.NodeID{"c"}, Learners: []coterie.NodeID{"a"}, Mode: s.mode}
	return s.nodes["b"].Install(ctx, next)
}

func (s *primaryBackup) heal(ctx context.Context) error {
	s.rejoin()
	for !s.agree(ctx, "x") || !s.agree(ctx, "y") {
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// agree reports whether all nodes have the same value of a key. Equal indexes would not prove that: in Async a deposed
// primary may have applied another entry at the same index.
func (s *primaryBackup) agree(ctx context.Context, key string) bool {
	values := map[string]bool{}
	for _, n := range s.nodes {
		value, _, err := n.ReadLocal(ctx, []byte(key))
		if err != nil {
			return false
		}
		values[string(value)] = true
	}
	return len(values) == 1
}

func (s *primaryBackup) close() error { return closeAll(s.nodes) }

// quorumRegisters are ABD registers: any majority serves reads and writes, without a leader.
type quorumRegisters struct {
	wires
	nodes map[coterie.NodeID]*abd.Node
}

func startQuorum(w wires) (system, error) {
	majority, err := quorum.Symmetric(quorum.Majority(nodes...))
	if err != nil {
		return nil, err
	}
	s := &quorumRegisters{wires: w, nodes: map[coterie.NodeID]*abd.Node{}}
	for _, id := range nodes {
		n, err := abd.Start(abd.Config{ID: id, System: majority, Transport: s.join(id), Journal: new(host.MemoryJournal)})
		if err != nil {
			return nil, errors.Join(err, closeAll(s.nodes))
		}
		s.nodes[id] = n
	}
	return s, nil
}

func (s *quorumRegisters) write(ctx context.Context, client int, key, value string) error {
	err := s.nodes[side[client][0]].Write(ctx, key, []byte(value))
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("%w: %w", coterie.ErrUnknownOutcome, err) // a server may have it
	}
	return err
}

func (s *quorumRegisters) read(ctx context.Context, client int, key string) (string, error) {
	value, err := s.nodes[side[client][0]].Read(ctx, key)
	return string(value), err
}

func (s *quorumRegisters) cut(context.Context) error  { s.separate(); return nil }
func (s *quorumRegisters) heal(context.Context) error { s.rejoin(); return nil }
func (s *quorumRegisters) close() error               { return closeAll(s.nodes) }

// raftStore has a as its leader until the cut.
type raftStore struct {
	wires
	nodes map[coterie.NodeID]*raft.Node
}

func startRaft(w wires) (system, error) {
	s := &raftStore{wires: w, nodes: map[coterie.NodeID]*raft.Node{}}
	for _, id := range nodes {
		n, err := raft.Start(raft.Config{
			ID: id, Voters: map[coterie.NodeID]string{"a": "", "b": "", "c": ""},
			ElectionTimeout: 300 * time.Millisecond, Transport: s.join(id),
			Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots), StateMachine: &table{values: map[string]string{}},
		})
		if err != nil {
			return nil, errors.Join(err, closeAll(s.nodes))
		}
		s.nodes[id] = n
	}
	return s, nil
}

func (s *raftStore) write(ctx context.Context, client int, key, value string) error {
	return retry(ctx, s.reach(client), s.nodes, func(n *raft.Node) error {
		_, err := n.Propose(ctx, []byte(key+"="+value))
		return err
	})
}

func (s *raftStore) read(ctx context.Context, client int, key string) (value string, err error) {
	err = retry(ctx, s.reach(client), s.nodes, func(n *raft.Node) error {
		result, err := n.Read(ctx, []byte(key)) // a follower asks its leader
		value = string(result)
		return err
	})
	return value, err
}

// cut first makes a the leader, so that the leader is on the smaller side.
func (s *raftStore) cut(ctx context.Context) error {
	s.leadAtA(ctx)
	s.separate()
	return ctx.Err()
}

// leadAtA returns when a is the leader, or when ctx is done.
func (s *raftStore) leadAtA(ctx context.Context) {
	for ; ctx.Err() == nil && s.nodes["a"].Status().Leader != "a"; time.Sleep(time.Millisecond) {
		for _, n := range s.nodes {
			_ = n.TransferLeadership(ctx, "a") // but for one, none of them leads
		}
	}
}

func (s *raftStore) heal(context.Context) error { s.rejoin(); return nil }
func (s *raftStore) close() error               { return closeAll(s.nodes) }

// causalStore is causal memory: each client stays at one node. Concurrent writes to one key can leave the nodes different.
type causalStore struct {
	wires
	nodes    map[coterie.NodeID]*broadcast.Node
	values   sync.Map      // from "node/key" to the value at that node
	inFlight int           // deliveries that heal has yet to count
	arrived  chan struct{} // has room for all deliveries of the trial, because Handle must not block
}

func startCausal(w wires) (system, error) {
	s := &causalStore{wires: w, nodes: map[coterie.NodeID]*broadcast.Node{}, arrived: make(chan struct{}, 1<<30)}
	for _, id := range nodes {
		n, err := broadcast.Start(broadcast.Config{
			ID: id, Peers: nodes, Order: broadcast.Causal, Transport: s.join(id), Journal: new(host.MemoryJournal),
			Handle: func(event any) {
				if d, ok := event.(broadcast.Delivered); ok && d.From != id {
					key, value, _ := strings.Cut(string(d.Payload), "=")
					s.values.Store(string(id)+"/"+key, value)
					s.arrived <- struct{}{}
				}
			},
		})
		if err != nil {
			return nil, errors.Join(err, closeAll(s.nodes))
		}
		s.nodes[id] = n
	}
	return s, nil
}

// write changes the client's node at once, because even the delivery to the sender needs a majority.
func (s *causalStore) write(ctx context.Context, client int, key, value string) error {
	s.values.Store(string(side[client][0])+"/"+key, value)
	if _, err := s.nodes[side[client][0]].Broadcast(ctx, []byte(key+"="+value)); err != nil {
		return fmt.Errorf("%w: %w", coterie.ErrUnknownOutcome, err) // only this node has the value
	}
	s.inFlight += len(nodes) - 1
	return nil
}

func (s *causalStore) read(_ context.Context, client int, key string) (string, error) {
	stored, _ := s.values.Load(string(side[client][0]) + "/" + key)
	value, _ := stored.(string)
	return value, nil
}

func (s *causalStore) heal(ctx context.Context) error {
	for s.rejoin(); s.inFlight > 0; s.inFlight-- {
		select {
		case <-s.arrived:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (s *causalStore) cut(context.Context) error { s.separate(); return nil }
func (s *causalStore) close() error              { return closeAll(s.nodes) }
