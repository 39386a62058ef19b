package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/klauspost/reedsolomon"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/examples/trial"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/membership/registry"
	"github.com/coterie-go/coterie/transport/rpc"
)

const (
	chunkBytes          = 2 << 20
	coded               = "4+2"
	dataPieces, ofTotal = 4, 6
)

var code, _ = reedsolomon.New(dataPieces, ofTotal-dataPieces) // fails only for other numbers

// chunk is a part of a file in one scheme of redundancy.
type chunk struct {
	Hash   string // SHA-256
	Size   int
	Scheme string // as in -redundancy
}

func hashOf(data []byte) string { return fmt.Sprintf("%x", sha256.Sum256(data)) }

// piece names a piece of the chunk. All copies have one name.
func (c chunk) piece(i int) string {
	if c.Scheme != coded {
		i = 0
	}
	return c.Hash + "." + c.Scheme + "." + strconv.Itoa(i)
}

// encode returns the sealed pieces by their names.
func (c chunk) encode(data []byte) (pieces map[string][]byte, err error) {
	pieces, parts := map[string][]byte{}, [][]byte{data}
	if c.Scheme == coded {
		if parts, err = code.Split(slices.Clip(data)); err == nil {
			err = code.Encode(parts)
		}
	}
	for i, part := range parts {
		pieces[c.piece(i)] = seal(c.piece(i), part)
	}
	return pieces, err
}

// ring is the live nodes at one moment.
type ring struct {
	*hashring.Table[coterie.NodeID]
	peers map[coterie.NodeID]peer
}

type peer struct {
	*rpc.Client
	address string
}

// width returns the number of nodes that a chunk should be on.
func (r *ring) width(c chunk) int {
	if c.Scheme == coded {
		return ofTotal
	}
	copies, _ := strconv.Atoi(c.Scheme)
	return cmp.Or(copies, max(2, r.Len()))
}

// homes returns the node of each piece. If the nodes are too few, there are fewer copies, or a node has several coded pieces.
func (r *ring) homes(c chunk, avoid ...coterie.NodeID) (homes []coterie.NodeID) {
	taken := slices.Clone(avoid)
	for i := range r.width(c) {
		if len(taken) == r.Len() && c.Scheme == coded {
			taken = taken[:len(avoid)]
		}
		for id := range r.Order(hashring.Hash(c.piece(i))) {
			if !slices.Contains(taken, id) {
				homes, taken = append(homes, id), append(taken, id)
				break
			}
		}
	}
	return homes
}

// follow keeps the ring equal to the registry. It closes the client of a node that has left, which ends the calls that hang there.
func (n *node) follow(ctx context.Context, cfg trial.Node, services registry.Registry, moved chan<- struct{}) error {
	placement := hashring.Config[coterie.NodeID]{Partitions: 4096}
	empty, _ := hashring.New(placement) // the Config is valid, and the registry repeats no id
	old := &ring{Table: empty}
	for list, err := range services.Watch(ctx, registry.Query{Service: "pieces"}) {
		if err != nil {
			continue
		}
		r := &ring{peers: map[coterie.NodeID]peer{}}
		for _, in := range list.Instances {
			id := coterie.NodeID(in.ID)
			if r.peers[id] = old.peers[id]; r.peers[id].address != in.Addr {
				client, err := rpc.NewClient(rpc.ClientConfig{ID: cfg.ID, Addr: in.Addr, Peer: id, TLS: cfg.TLS, Insecure: cfg.Insecure})
				if r.peers[id] = (peer{client, in.Addr}); err != nil {
					return err
				}
			}
		}
		r.Table, _ = hashring.New(placement, slices.Collect(maps.Keys(r.peers))...)
		n.ring.Store(r)
		for id, p := range old.peers {
			if r.peers[id] != p {
				_ = p.Close()
			}
		}
		if share := hashring.DiffN(old.Table, r.Table, ofTotal).Share(); share > 0 && len(moved) == 0 {
			slog.Info("files: chunks move", "nodes", r.Len(), "copies_per_chunk", share)
			moved <- struct{}{}
		}
		old = r
	}
	return ctx.Err()
}

func (n *node) put(_ context.Context, piece []byte) ([]byte, error) { return nil, n.disk.write(piece) }
func (n *node) get(_ context.Context, name []byte) ([]byte, error) {
	return n.disk.read(string(name)), nil
}

// call runs put or get at a node.
func (n *node) call(ctx context.Context, r *ring, to coterie.NodeID, method string, request []byte) ([]byte, error) {
	if to == n.id && method == "put" {
		return n.put(ctx, request)
	} else if to == n.id {
		return n.get(ctx, request)
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return rpc.Call[[]byte, []byte](ctx, r.peers[to].Client, method, request)
}

// store writes the pieces of a chunk. Other nodes stand in for a node that fails, until a sweep brings the pieces home.
func (n *node) store(ctx context.Context, c chunk, data []byte) (err error) {
	pieces, err := c.encode(data)
	if err != nil {
		return err
	}
	r := n.ring.Load()
	least := min(2, r.width(c)) // so the chunk survives the loss of one more node
	if c.Scheme == coded {
		least = 3
	}
	var failed []coterie.NodeID
	var written sync.Map
	for r.Len()-len(failed) >= least && rpc.CodeOf(err) != codeFull {
		homes := r.homes(c, failed...)
		errs := make([]error, len(homes))
		var wg sync.WaitGroup
		for i, id := range homes {
			if key := string(id) + " " + c.piece(i); !written.CompareAndSwap(key, true, true) {
				wg.Go(func() { _, errs[i] = n.call(ctx, r, id, "put", pieces[c.piece(i)]); written.Store(key, errs[i] == nil) })
			}
		}
		wg.Wait()
		if err = cmp.Or(errs...); err == nil {
			return nil
		}
		failed = append(failed, homes[slices.IndexFunc(errs, func(err error) bool { return err != nil })])
	}
	return cmp.Or(err, fmt.Errorf("redundancy %s needs %d nodes, but only %d run", c.Scheme, least, r.Len()))
}

// find asks the home of a piece, and then all other nodes.
func (n *node) find(ctx context.Context, r *ring, c chunk, i int) []byte {
	order := slices.Collect(r.Order(hashring.Hash(c.piece(i))))
	if c.Scheme == coded && len(order) > 0 {
		order = slices.Insert(order, 0, r.homes(c)[i])
	}
	order = slices.Insert(order, 0, n.id)
	for k, id := range order {
		if slices.Index(order, id) == k {
			if piece, _ := n.call(ctx, r, id, "get", []byte(c.piece(i))); len(piece) > 0 { // load reports the lack
				_, data := unseal(piece)
				return data
			}
		}
	}
	return nil
}

// load reads a chunk. It looks twice, because a piece can move behind the search.
func (n *node) load(ctx context.Context, c chunk) ([]byte, error) {
	for range 2 {
		var data []byte
		r, parts := n.ring.Load(), make([][]byte, ofTotal)
		if c.Scheme != coded {
			data = n.find(ctx, r, c, 0)
		}
		for from := 0; c.Scheme == coded && data == nil && from < ofTotal; from += dataPieces {
			var wg sync.WaitGroup
			for i := from; i < min(from+dataPieces, ofTotal); i++ {
				wg.Go(func() { parts[i] = n.find(ctx, r, c, i) })
			}
			if wg.Wait(); code.ReconstructData(parts) == nil {
				data = bytes.Join(parts[:dataPieces], nil)
			}
		}
		if data = data[:min(len(data), c.Size)]; hashOf(data) == c.Hash {
			return data, nil
		}
	}
	return nil, fmt.Errorf("too few pieces of chunk %s can be read", c.Hash)
}
