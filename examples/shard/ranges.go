package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/hashring/shard"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport/rpc"
)

const mapKey, chunkEntries = "shards", 32

type entry struct {
	Key        string
	Value, Seq int // each owner numbers its writes by Seq
}

// message is a request, a response, or a record in the log of an owner.
type message struct {
	Ref         shard.Ref
	Key, End    string // UTF-8, because messages travel as JSON
	Value       int
	Entries     []entry
	From, To    coterie.NodeID // the two owners of a copy
	Move        uint64         // names the copy in a record
	After, Upto int            // a chunk holds the writes between these Seq of the old owner
	Newest      int            // the old owner's last Seq
	Map         *shard.Map
	Stale       *shard.StaleError
}

// cluster connects a process to the stored map and to the owners.
type cluster struct {
	kv     *kv.Client
	owners map[coterie.NodeID]*rpc.Client
	report func(line string)
}

func (c *cluster) call(ctx context.Context, to coterie.NodeID, method string, req message) (message, error) {
	if c.owners[to] == nil {
		return message{}, fmt.Errorf("node %q has no address", to)
	}
	response, err := rpc.Call[message, message](ctx, c.owners[to], method, req)
	if response.Stale != nil {
		c.report(fmt.Sprintf("  %s %q of epoch %d at %s: %v", method, req.Key, req.Ref.Epoch, to, response.Stale))
		return response, response.Stale
	}
	return response, err
}

func (c *cluster) read(ctx context.Context) (*shard.Map, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	stored, err := c.kv.Get(ctx, mapKey)
	m := new(shard.Map)
	return m, cmp.Or(err, m.UnmarshalBinary(stored.Value))
}

// change applies f to the stored map, or to a zero Map at first. It stores the result by compare-and-set.
func (c *cluster) change(ctx context.Context, f func(*shard.Map) (*shard.Map, error)) error {
	m := new(shard.Map)
	old, err := c.kv.Get(ctx, mapKey)
	if err = cmp.Or(err, m.UnmarshalBinary(old.Value)); err == nil || errors.Is(err, kv.ErrNotFound) {
		m, err = f(m)
	}
	if err != nil {
		return err
	}
	value, _ := m.MarshalBinary() // a valid map always has an encoding
	res, err := c.kv.Txn(ctx, kv.Txn{If: []kv.Compare{kv.Unchanged(mapKey, old.Mod)}, Then: []kv.Op{kv.Put{Key: mapKey, Value: value}}})
	if err != nil || !res.Succeeded {
		return cmp.Or(err, errors.New("another process has changed the map: try again"))
	}
	line := fmt.Appendf(nil, "epoch %d:", m.Epoch())
	for _, s := range m.Shards() {
		line = fmt.Appendf(line, "  [%s,%s) %v at %s", s.Start, s.End, s.State, s.Owners[0])
	}
	c.report(string(line))
	return nil
}

// finishMoves completes each move in the stored map. The mover has no state of its own: call it again after an error or a crash.
func (c *cluster) finishMoves(ctx context.Context) (err error) {
	for _, state := range []shard.State{shard.Moving, shard.Sealed} {
		m, readErr := c.read(ctx)
		err = errors.Join(err, readErr)
		for _, s := range m.Shards() {
			if s.State == state {
				err = errors.Join(err, c.advance(ctx, s))
			}
		}
	}
	return err
}

// advance copies the writes that the new owner lacks, and takes the next step of the move.
func (c *cluster) advance(ctx context.Context, s shard.Shard) (err error) {
	if len(s.Targets) != 1 {
		return fmt.Errorf("this store has one owner for a shard, not %q: cancel the move", s.Targets)
	}
	chunk := message{Ref: s.Ref, Key: s.Start, From: s.Owners[0], To: s.Targets[0]} // is empty, and fetches the new owner's position
	for goal := math.MaxInt; ; goal = min(goal, chunk.Newest) {                     // later writes must not prolong the copy
		if chunk, err = c.call(ctx, chunk.To, "import", chunk); err != nil {
			return err
		} else if chunk.After >= goal {
			break
		}
		if chunk, err = c.call(ctx, chunk.From, "export", chunk); err != nil {
			return err
		}
		c.report(fmt.Sprintf("mover: copies %d keys from %s to %s", len(chunk.Entries), chunk.From, chunk.To))
	}
	if s.State == shard.Moving {
		c.report("mover: the first copy is complete")
		return c.change(ctx, func(m *shard.Map) (*shard.Map, error) { return m.Seal(s.Ref) })
	}
	c.report("mover: the last copy is complete")
	return c.change(ctx, func(m *shard.Map) (*shard.Map, error) { return m.Switch(s.Ref) })
}

// owner serves ranges. A real store would also delete keys and moved ranges, index its data, page its scans and compact its log.
type owner struct {
	id      coterie.NodeID
	cluster *cluster
	log     *wal.Log
	reads   singleflight.Group
	mu      sync.Mutex // covers a whole request, so that no seal comes between Check and the write
	shards  *shard.Map
	data    map[string]entry
	cursors map[uint64]int // the position of each move to this node
	seq     int
}

// serve runs an owner until the process ends.
func (c *cluster) serve(id coterie.NodeID, dir, addr string) error {
	log, logErr := wal.Open(wal.Config{Dir: dir, Owner: id})
	server, serverErr := rpc.NewServer(rpc.ServerConfig{ID: id})
	listener, err := net.Listen("tcp", addr)
	if err = errors.Join(logErr, serverErr, err); err != nil {
		return err
	}
	o := &owner{id: id, cluster: c, log: log, data: map[string]entry{}, cursors: map[uint64]int{}}
	if err := log.Replay(o.apply); err != nil {
		return err
	}
	for _, method := range []string{"found", "put", "scan", "export", "import"} {
		rpc.Handle(server, method, func(ctx context.Context, req message) (message, error) { return o.handle(ctx, method, req) })
	}
	return server.Serve(listener)
}

func (o *owner) handle(ctx context.Context, method string, req message) (message, error) {
	if err := o.catchUp(ctx, req.Ref.Epoch, method == "found"); err != nil || method == "found" {
		return message{}, err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	switch method {
	case "export":
		return o.export(req)
	case "import":
		return o.take(req)
	}
	err := o.shards.Check(o.id, req.Ref, req.Key)
	switch stale, rejected := errors.AsType[*shard.StaleError](err); {
	case rejected:
		return message{Stale: stale}, nil // as an error of the call it would lose its shards
	case err != nil:
		return message{}, err
	case method == "put":
		return message{}, o.save(message{Entries: []entry{{Key: req.Key, Value: req.Value}}})
	}
	return message{Entries: o.find(req, func(a, b entry) int { return cmp.Compare(a.Key, b.Key) })}, nil
}

// catchUp saves the stored map if a request is newer than the owner's map. The seal arrives in this way too.
func (o *owner) catchUp(ctx context.Context, epoch uint64, bootstrapping bool) error {
	o.mu.Lock()
	current := o.shards != nil && epoch <= o.shards.Epoch()
	o.mu.Unlock() // a slow read must not stop other requests
	if current {
		return nil
	}
	_, err, _ := o.reads.Do("", func() (any, error) {
		m, err := o.cluster.read(context.WithoutCancel(ctx))
		if err != nil {
			return nil, err
		}
		return nil, o.adopt(m, bootstrapping)
	})
	return err
}

func (o *owner) adopt(m *shard.Map, bootstrapping bool) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	holds := func(s shard.Shard) bool {
		return s.Owners[0] == o.id || s.State == shard.Sealed && s.Targets[0] == o.id
	}
	if o.shards == nil && !bootstrapping && slices.ContainsFunc(m.Shards(), holds) {
		return fmt.Errorf("%s should hold a shard, but has no saved map: %w", o.id, coterie.ErrLostDisk)
	}
	if err := m.Follows(o.shards); err != nil {
		return err
	}
	return o.save(message{Map: m})
}

func (o *owner) export(chunk message) (message, error) {
	if _, err := o.shards.CheckCopy(chunk.Ref, o.id, chunk.To); err != nil {
		return message{}, err
	}
	chunk.Entries, chunk.Upto, chunk.Newest = o.find(chunk, func(a, b entry) int { return a.Seq - b.Seq }), o.seq, o.seq
	if len(chunk.Entries) > chunkEntries {
		chunk.Entries, chunk.Upto = chunk.Entries[:chunkEntries], chunk.Entries[chunkEntries-1].Seq
	}
	return chunk, nil
}

// take saves the chunk if it continues the copy, and answers with the position of the copy.
func (o *owner) take(chunk message) (message, error) {
	s, err := o.shards.CheckCopy(chunk.Ref, chunk.From, o.id)
	if chunk.Move = s.Move; err == nil && chunk.After == o.cursors[s.Move] {
		err = o.save(chunk)
	}
	chunk.Entries, chunk.After = nil, o.cursors[s.Move]
	return chunk, err
}

// find returns the entries of one shard from req.Key to before req.End that were written after req.After.
func (o *owner) find(req message, order func(a, b entry) int) (found []entry) {
	s := o.shards.Locate(req.Key)
	for key, e := range o.data {
		if s.Contains(key) && (kv.Span{From: req.Key, To: req.End}).Contains(key) && e.Seq > req.After {
			found = append(found, e)
		}
	}
	return slices.SortedFunc(slices.Values(found), order)
}

// save makes a change durable, and only then applies it.
func (o *owner) save(change message) error {
	record, _ := json.Marshal(change) // a message always has an encoding
	if err := o.log.Append(record); err != nil {
		return err
	}
	return o.apply(record)
}

func (o *owner) apply(record []byte) error {
	var change message
	err := json.Unmarshal(record, &change)
	o.shards, o.cursors[change.Move] = cmp.Or(change.Map, o.shards), change.Upto
	if change.Move != 0 && change.After == 0 { // keys of an earlier stay must not return
		s := o.shards.Locate(change.Key)
		maps.DeleteFunc(o.data, func(key string, _ entry) bool { return s.Contains(key) })
	}
	for _, e := range change.Entries {
		o.seq++
		o.data[e.Key] = entry{e.Key, e.Value, o.seq}
	}
	return err
}
