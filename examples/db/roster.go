package main

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
)

// bootstrapped reports whether this node's copy of the roster says that all shards have begun.
func (n *node) bootstrapped() bool {
	return bytes.HasSuffix(n.facts.view(nil, []byte("exists founded\r\n")), []byte(":1\r\n"))
}

// found begins the shards of a new cluster, and notes in the roster when all have begun. Raft alone cannot prevent a second
// beginning: a shard may have moved away from all nodes that an emptied node would ask.
func (n *node) found(ctx context.Context) error {
	if n.bootstrapped() {
		return nil
	}
	if len(n.Peers) == 1 && !n.Join { // a single node has raft.Config.Join, so that its roster can grow
		if err := n.roster.Found(ctx); err != nil {
			return err
		}
	}
	_, err := n.roster.Read(ctx, nil) // brings the copy up to date
	if err != nil || n.bootstrapped() {
		return err
	}
	var g errgroup.Group
	for id := range n.table.Nodes() { // a shard that began without one of its copies would not survive a lost disk
		if id != n.ID {
			g.Go(func() error {
				_, err := n.call(ctx, id, n.shards[0].method(), request{header{Kind: askVerdict}, nil})
				return err
			})
		}
	}
	if err := g.Wait(); err != nil {
		n.joinWarning.Do(func() { slog.Warn("db: the new cluster waits for all its nodes", "err", err) })
		return err
	}
	for _, s := range n.shards {
		if n.table.LocateN(s.name, 1)[0] == n.ID {
			err = errors.Join(err, s.Found(ctx))
		}
	}
	for i := 0; i < len(n.shards) && err == nil; i++ {
		if s := n.shards[i]; !s.begun {
			_, err = s.insist(ctx, askRead, nil)
			s.begun = err == nil
		}
	}
	if err == nil {
		_, err = n.roster.Propose(ctx, []byte("set founded 1\r\n"))
	}
	return err
}

// followRoster makes the table equal to the voters of the roster. A new node asks to be added.
func (n *node) followRoster(ctx context.Context) (err error) {
	m := n.roster.Metrics()
	voters := m.Members.Voters()
	if len(voters) == 0 || m.LastIndex == 0 { // a start without -join stores voters, but no entry
		var g errgroup.Group
		for id := range n.Peers {
			if n.Join && id != n.ID { // only the leader answers, because the others do not know this node's address
				g.Go(func() error { _, err := n.call(ctx, id, "join", request{body: []byte(n.Peers[n.ID])}); return err })
			}
		}
		if g.Wait() != nil && n.roster.Metrics().LastIndex == 0 {
			n.joinWarning.Do(func() { slog.Warn("db: not added yet; -peers must list all nodes, and a majority must run") })
		}
		return nil
	}
	for _, id := range append(voters, slices.Collect(n.table.Nodes())...) {
		if !slices.Contains(voters, id) {
			err = errors.Join(err, n.table.Remove(id))
		} else if n.table.Weight(id) == 0 {
			err = errors.Join(err, n.table.Add(id))
		}
	}
	return err
}

// addMember adds a node, which votes once it has caught up.
func addMember(ctx context.Context, group *raft.Node, id coterie.NodeID, address string) error {
	if _, ok := group.Metrics().Members.Find(id); ok {
		return nil
	}
	return group.Reconfigure(ctx, raft.Change{Set: []raft.Member{{ID: id, Address: address, Role: raft.Learner, AutoPromote: true}}})
}

// place moves a shard one step towards its nodes in the table. An old copy leaves only when all new copies vote.
func (s *shard) place(ctx context.Context) error {
	m, wanted := s.Metrics(), s.node.table.LocateN(s.name, copies)
	voters := m.Members.Voters()
	if s.held.Store(slices.Contains(voters, s.node.ID) && slices.Contains(wanted, s.node.ID) && !m.DiskLost); m.Role != raft.Leader {
		return nil
	}
	for _, id := range wanted {
		if !slices.Contains(voters, id) {
			if member, ok := s.node.roster.Metrics().Members.Find(id); ok {
				return addMember(ctx, s.Node, id, member.Address)
			}
			return nil
		}
	}
	for _, member := range m.Members.Members {
		if !slices.Contains(wanted, member.ID) && len(wanted) == copies {
			return s.Remove(ctx, member.ID)
		}
	}
	return nil
}
