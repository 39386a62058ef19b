package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/membership/registry"
	"github.com/coterie-go/coterie/transport/rpc"
)

// status is the result of a node's last sweep.
type status struct {
	Began   time.Time
	Nodes   int            // live nodes
	Bytes   int64          // the size of this node's pieces
	Missing map[string]int // pieces that belonged here and were absent, by scheme
	Surplus int            // pieces that belonged to another node, or to no file
}

// maintain sweeps when chunks move, and otherwise for about a twentieth of the time.
func (n *node) maintain(ctx context.Context, registration *registry.Registration, moved <-chan struct{}) error {
	s := sweeper{node: n}
	for warned := (time.Time{}); ; {
		if err := s.sweep(ctx); err != nil && time.Since(warned) > time.Minute {
			warned = time.Now()
			slog.Warn("files: the sweep is incomplete", "err", err)
		}
		select {
		case <-time.After(min(time.Minute, 500*time.Millisecond+20*s.cost)):
		case <-moved:
		case <-registration.Done():
			return fmt.Errorf("another process runs as node %s: %w", n.id, registration.Err())
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

type sweeper struct {
	*node
	orphans map[string]time.Time // since when a piece has had no file
	cost    time.Duration        // an estimate of the work of a sweep without repairs
}

// needed returns the chunks of all files and uploads at one revision, each with one of its paths.
func (n *node) needed(ctx context.Context) (map[chunk]string, error) {
	chunks, ours := map[chunk]string{}, false
	for pair, err := range n.kv.All(ctx, kv.Span{From: clusterKey}, 0) {
		if pair.Key == clusterKey {
			ours = string(pair.Value) == n.cluster
			continue
		}
		e, decodeErr := decode(pair)
		if err := cmp.Or(err, decodeErr); err != nil {
			return nil, err
		}
		for _, c := range e.Chunks {
			chunks[c] = cmp.Or(chunks[c], e.path)
		}
	}
	if !ours {
		return nil, errors.New("the initial members have begun another cluster; this node keeps all its pieces")
	}
	return chunks, nil
}

// sweep makes the pieces that belong on this node, and removes the others.
func (s *sweeper) sweep(ctx context.Context) error {
	r := s.ring.Load()
	s.swept.Store(r)
	now := status{Began: time.Now(), Nodes: r.Len(), Missing: map[string]int{}}
	held, diskErr := s.disk.list() // before the names are read; see disk.remove
	chunks, err := s.needed(ctx)
	if err := cmp.Or(diskErr, err); err != nil || r.Weight(s.id) == 0 {
		return err
	}
	s.cost = time.Duration(len(chunks)) * 20 * time.Microsecond
	for name := range held {
		s.disk.read(name) // one random piece, so that damage also shows without readers
		break
	}
	var g errgroup.Group
	g.SetLimit(4)
	for c, file := range chunks {
		homes := r.homes(c)
		for i, home := range homes {
			if home == s.id && !held[c.piece(i)] && file != "" {
				now.Missing[c.Scheme]++
				g.Go(func() error { return s.repair(ctx, r, c, i, file) })
			}
		}
		for i := range homes {
			if held[c.piece(i)] && !belongs(c, homes, i, s.id) {
				now.Surplus++
				g.Go(func() error { return s.release(ctx, r, c, i) })
			}
			delete(held, c.piece(i))
		}
	}
	orphans, full := map[string]time.Time{}, s.disk.full.Swap(false)
	for name := range held {
		if orphans[name] = cmp.Or(s.orphans[name], now.Began); full || time.Since(orphans[name]) > *grace {
			g.Go(func() error { return s.disk.remove(name) })
		}
	}
	err = g.Wait()
	s.orphans, now.Bytes, now.Surplus = orphans, s.disk.used.Load(), now.Surplus+len(orphans)
	s.status.Store(&now)
	return err
}

func belongs(c chunk, homes []coterie.NodeID, i int, id coterie.NodeID) bool {
	return c.Scheme != coded && slices.Contains(homes, id) || i >= 0 && i < len(homes) && homes[i] == id
}

// repair fetches a piece, or computes it from the other pieces.
func (n *node) repair(ctx context.Context, r *ring, c chunk, i int, file string) error {
	if n.ring.Load() != r {
		return nil // the next sweep has other homes
	}
	if data := n.find(ctx, r, c, i); data != nil {
		return n.disk.write(seal(c.piece(i), data))
	}
	data, err := n.load(ctx, c)
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	pieces, err := c.encode(data)
	if err != nil {
		return err
	}
	return n.disk.write(pieces[c.piece(i)])
}

type claim struct {
	Chunk chunk
	Piece int
}

// release removes a piece once the chunk has its whole redundancy at its homes.
func (n *node) release(ctx context.Context, r *ring, c chunk, piece int) error {
	if r.Len() < r.width(c) && (c.Scheme != coded || r.Len() < 3) { // three nodes hold a code as an upload would
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for i, home := range r.homes(c) {
		if kept, err := rpc.Call[claim, bool](ctx, r.peers[home].Client, "keeps", claim{c, i}); !kept {
			return err
		}
	}
	return n.disk.remove(c.piece(piece))
}

// keeps reports whether this node has an intact piece that its own sweep leaves alone.
// So two nodes with different rings never both release a piece by trusting each other.
func (n *node) keeps(_ context.Context, c claim) (bool, error) {
	r := n.swept.Load()
	return r != nil && belongs(c.Chunk, r.homes(c.Chunk), c.Piece, n.id) && n.disk.read(c.Chunk.piece(c.Piece)) != nil, nil
}
