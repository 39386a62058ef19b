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

// needed returns the chunks of all files and uploads at one revision, each with one of its paths. A chunk that only an
// upload needs has the empty path.
func (n *node) needed(ctx context.Context) (map[chunk]string, error) {
	chunks, sameCluster := map[chunk]string{}, false
	for pair, err := range n.kv.All(ctx, kv.Span{From: clusterKey}, 0) {
		if pair.Key == clusterKey {
			sameCluster = string(pair.Value) == n.cluster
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
	// Suppose that the initial members lose their disks, and begin an empty cluster. No piece has a file there, so this node
	// would remove all its pieces.
	if !sameCluster {
		return nil, errors.New("the initial members have begun another cluster; this node keeps all its pieces")
	}
	return chunks, nil
}

// inventory returns the pieces on this node's disk, and the chunks that are needed. It lists the pieces first.
//
// Suppose that it read the names first, and an upload then wrote a piece. That piece would seem to have no file, and the sweep
// could remove it. For a piece that is written again during the sweep, see disk.remove.
func (n *node) inventory(ctx context.Context) (held map[string]bool, chunks map[chunk]string, err error) {
	held, diskErr := n.disk.list()
	chunks, err = n.needed(ctx)
	return held, chunks, cmp.Or(diskErr, err)
}

// sweep makes the pieces that belong on this node, and removes the others.
func (s *sweeper) sweep(ctx context.Context) error {
	r := s.ring.Load()
	s.swept.Store(r) // before any release; see keeps
	now := status{Began: time.Now(), Nodes: r.Len(), Missing: map[string]int{}}
	held, chunks, err := s.inventory(ctx)
	if err != nil || !r.has(s.id) {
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
		uploading := file == "" // the upload may still write the pieces, so their absence is no damage
		for i, home := range homes {
			if home == s.id && !held[c.piece(i)] && !uploading {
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
		orphans[name] = cmp.Or(s.orphans[name], now.Began)
		if full || graceHasEnded(orphans[name]) {
			g.Go(func() error { return s.disk.remove(name) })
		}
	}
	err = g.Wait()
	s.orphans, now.Bytes, now.Surplus = orphans, s.disk.used.Load(), now.Surplus+len(orphans)
	s.status.Store(&now)
	return err
}

// has reports whether a node is in the ring. A node outside its own ring must not sweep.
//
// Suppose that all registrations have expired, so the ring is empty. Then no chunk has a home, and each piece would seem to
// have no file.
func (r *ring) has(id coterie.NodeID) bool { return r.Weight(id) != 0 }

// graceHasEnded reports whether a piece has had no file for long enough to be removed.
//
// Suppose that a file is replaced during its download. Without its previous pieces, the download would break off.
func graceHasEnded(orphaned time.Time) bool { return time.Since(orphaned) > *grace }

// belongs reports whether a node is a home of piece i. All copies are equal, so any home of the chunk may hold any copy.
func belongs(c chunk, homes []coterie.NodeID, i int, id coterie.NodeID) bool {
	if c.Scheme != coded {
		return slices.Contains(homes, id)
	}
	return i >= 0 && i < len(homes) && homes[i] == id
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
	if !r.hasNodesFor(c) {
		return nil
	}
	if kept, err := r.allHomesKeep(ctx, c); !kept {
		return err
	}
	return n.disk.remove(c.piece(piece))
}

// hasNodesFor reports whether the ring has enough nodes for the redundancy of a chunk. Three nodes hold a code as an upload would.
//
// Suppose that only two nodes run, so each is the home of three coded pieces. If both released their other pieces, the loss of
// either node would leave three pieces, and the chunk needs four.
func (r *ring) hasNodesFor(c chunk) bool {
	if c.Scheme == coded {
		return r.Len() >= 3
	}
	return r.Len() >= r.width(c) // a precaution: in a smaller ring each node is a home, and releases no copy
}

// allHomesKeep asks each home of a chunk whether it keeps its piece.
//
// Suppose that a chunk has one copy, and a new node becomes its home. If the previous home released the copy before the new
// home had fetched it, the chunk would be lost.
func (r *ring) allHomesKeep(ctx context.Context, c chunk) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for i, home := range r.homes(c) {
		if kept, err := rpc.Call[claim, bool](ctx, r.peers[home].Client, "keeps", claim{c, i}); !kept {
			return false, err
		}
	}
	return true, nil
}

// keeps reports whether this node has an intact piece that its own sweep leaves alone.
func (n *node) keeps(_ context.Context, c claim) (bool, error) {
	return n.sweepSpares(c) && n.disk.read(c.Chunk.piece(c.Piece)) != nil, nil
}

// sweepSpares reports whether a piece belongs here by the ring of this node's sweep, which may be older than its newest ring.
//
// Suppose that only a and b have a coded piece, and each sweeps with a ring that names the other node as its home. If each
// confirmed the piece to the other, both would release it.
func (n *node) sweepSpares(c claim) bool {
	r := n.swept.Load()
	return r != nil && belongs(c.Chunk, r.homes(c.Chunk), c.Piece, n.id)
}
