package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/hashring/shard"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport/rpc"
)

const mapKey, pieceEntries = "shards", 32

type entry struct {
	Key        string
	Value, Seq int // each owner numbers its writes by Seq
}

// message is a request, an answer, or a record in the log of an owner.
type message struct {
	Ref      shard.Ref
	Key, End string // UTF-8, because messages travel as JSON
	Value    int
	Entries  []entry
	Copy     string // names the copy of one shard from one owner
	Cursor   int    // the old owner's Seq that this copy has reached
	Map      *shard.Map
	Stale    *shard.StaleError
}

// cluster connects a process to the stored map and to the owners.
type cluster struct {
	kv     *kv.Client
	owners map[coterie.NodeID]*rpc.Client
	report func(line string)
}

func (c *cluster) call(ctx context.Context, to coterie.NodeID, method string, req message) (message, error) {
	answer, err := rpc.Call[message, message](ctx, c.owners[to], method, req)
	if answer.Stale != nil {
		c.report(fmt.Sprintf("  %s %q of epoch %d at %s: %v", method, req.Key, req.Ref.Epoch, to, answer.Stale))
		return answer, answer.Stale
	}
	return answer, err
}

func (c *cluster) read(ctx context.Context) (*shard.Map, error) {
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
func (c *cluster) finishMoves(ctx context.Context) error {
	for {
		m, err := c.read(ctx)
		i := slices.IndexFunc(m.Shards(), func(s shard.Shard) bool { return s.State != shard.Serving })
		if err != nil || i < 0 {
			return err
		}
		s := m.Shards()[i]
		saved, err := c.copyShard(ctx, s)
		if err == nil && s.State == shard.Moving {
			c.report("mover: the first copy is complete")
			err = c.change(ctx, func(m *shard.Map) (*shard.Map, error) { return m.Seal(s.ID) })
		} else if err == nil {
			c.report("mover: the last copy is complete")
			err = c.change(ctx, func(m *shard.Map) (*shard.Map, error) { return m.Switch(s.ID, saved) })
		}
		if err != nil {
			return err
		}
	}
}

// copyShard copies the writes that the new owner lacks. It returns the shard's epoch in the old owner's saved map.
func (c *cluster) copyShard(ctx context.Context, s shard.Shard) (saved uint64, err error) {
	piece := message{Ref: s.Ref, Key: s.Start, End: s.End, Copy: fmt.Sprint(s.Owners[0], "/", s.ID)}
	for last := false; ; last = len(piece.Entries) < pieceEntries {
		// The first piece is empty, and only fetches the new owner's cursor.
		if piece, err = c.call(ctx, s.Targets[0], "import", piece); err != nil || last {
			return saved, err
		}
		if piece, err = c.call(ctx, s.Owners[0], "export", piece); err != nil {
			return 0, err
		}
		saved = piece.Ref.Epoch
		c.report(fmt.Sprintf("mover: copies %d keys from %s to %s", len(piece.Entries), s.Owners[0], s.Targets[0]))
	}
}

// owner serves ranges. A real store would also delete keys and moved ranges, index its data, page its scans and compact its log.
type owner struct {
	id      coterie.NodeID
	cluster *cluster
	log     *wal.Log
	mu      sync.Mutex // covers a whole request, so that no seal comes between Check and the write
	shards  *shard.Map
	data    map[string]entry
	cursors map[string]int // by message.Copy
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
	o := &owner{id: id, cluster: c, log: log, data: map[string]entry{}, cursors: map[string]int{}}
	if err := log.Replay(o.apply); err != nil {
		return err
	}
	for _, method := range []string{"put", "scan", "export", "import"} {
		rpc.Handle(server, method, func(ctx context.Context, req message) (message, error) { return o.handle(ctx, method, req) })
	}
	return server.Serve(listener)
}

func (o *owner) handle(ctx context.Context, method string, req message) (_ message, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.shards == nil || req.Ref.Epoch > o.shards.Epoch() { // the seal arrives in this way too
		m, err := o.cluster.read(ctx)
		if err = cmp.Or(err, m.Follows(o.shards)); err == nil {
			err = o.save(message{Map: m})
		}
		if err != nil {
			return message{}, err
		}
	}
	if method == "put" || method == "scan" {
		err = o.shards.Check(o.id, req.Ref, req.Key)
	} else if s := o.shards.Locate(req.Key); s.Ref != req.Ref { // a late piece would overwrite newer writes
		err = &shard.StaleError{Shards: []shard.Shard{s}}
	}
	switch stale, refused := errors.AsType[*shard.StaleError](err); {
	case refused:
		return message{Stale: stale}, nil // as an error of the call it would lose its shards
	case err != nil:
		return message{}, err
	case method == "put":
		return message{}, o.save(message{Entries: []entry{{Key: req.Key, Value: req.Value}}})
	case method == "scan":
		return message{Entries: o.find(req, func(a, b entry) int { return cmp.Compare(a.Key, b.Key) })}, nil
	case method == "export":
		if all := o.find(req, func(a, b entry) int { return a.Seq - b.Seq }); len(all) > 0 {
			req.Entries = all[:min(len(all), pieceEntries)]
			req.Cursor = req.Entries[len(req.Entries)-1].Seq
		}
		return req, nil
	case req.Cursor > o.cursors[req.Copy]: // the cursor stops a late piece of the present Ref
		err = o.save(message{Entries: req.Entries, Copy: req.Copy, Cursor: req.Cursor})
	}
	req.Entries, req.Cursor = nil, o.cursors[req.Copy]
	return req, err
}

// find returns the entries of one shard from req.Key to before req.End that were written after req.Cursor.
func (o *owner) find(req message, order func(a, b entry) int) (found []entry) {
	s := o.shards.Locate(req.Key)
	for key, e := range o.data {
		if s.Contains(key) && (kv.Span{From: req.Key, To: req.End}).Contains(key) && e.Seq > req.Cursor {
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
	o.shards, o.cursors[change.Copy] = cmp.Or(change.Map, o.shards), change.Cursor
	for _, e := range change.Entries {
		o.seq++
		o.data[e.Key] = entry{e.Key, e.Value, o.seq}
	}
	return err
}
