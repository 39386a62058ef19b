package kv

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/dump"
	"github.com/coterie-go/coterie/replication/backup"
)

// A frame of a backup is a row of items, each after its tag. Each backup has the sequence and all leases. Deletions come
// before the keys, which are sorted.
const dumpKind = "kv"

const (
	tagSequence = iota + 1
	tagLease    // id, TTL
	tagDeletion // key
	tagKV
)

// Freeze implements [backup.Source]. It pins the newest revision at the replica that answers the client's reads, so
// compaction does not disturb the backup. The backup has the keys and the leases, but no earlier revisions.
//
// A replica keeps 8 views, each for 10 minutes after its last use. If the client moves to another replica, Write fails
// and the next backup is full. A backup is also full if the replica has forgotten a deletion. Beyond its history,
// a replica remembers about 65,000 deleted keys, but no deletion of 256 keys or more at once. It remembers fewer keys if
// their names exceed both a quarter of Config.HistoryBytes and 2 MiB.
func (c *Client) Freeze(ctx context.Context) (backup.View, error) {
	f := &frozen{client: c, values: context.WithoutCancel(ctx), pin: rand.Uint64() | 1}
	r, _, err := c.ask(ctx, &query{kind: queryPin, page: page{pin: f.pin}})
	if err != nil {
		return nil, err
	}
	if f.origin, f.revision, f.floor = r.Uvarint(), r.Uvarint(), r.Uvarint(); r.Done() != nil {
		return nil, wrong(r.Err())
	}
	return f, nil
}

// frozen is the backup.View of a Client.
type frozen struct {
	client                       *Client
	values                       context.Context // has the token for Close
	pin, origin, revision, floor uint64
	closed                       bool
}

func (f *frozen) Origin() uint64 { return f.origin }

func (f *frozen) Write(ctx context.Context, since uint64, w io.Writer) (through uint64, err error) {
	switch {
	case f.closed:
		return 0, fmt.Errorf("kv: view: %w", coterie.ErrClosed)
	case since > f.revision || since > 0 && since < f.floor:
		return 0, fmt.Errorf("kv: changes since revision %d: %w", since, backup.ErrNeedFull)
	}
	return f.revision, dump.Write(w, dump.Header{Kind: dumpKind, Since: since, Through: f.revision}, func(frames io.Writer) error {
		q := query{kind: queryPage, page: page{pin: f.pin, since: since}}
		for more := true; more; {
			r, _, err := f.client.ask(ctx, &q)
			if err != nil {
				return err
			}
			frame := r.Fixed(int(r.Uint32()))
			if more, q.page = r.Bool(), readPage(&r); r.Done() != nil {
				return wrong(r.Err())
			}
			if _, err := frames.Write(frame); err != nil {
				return err
			}
		}
		return nil
	})
}

func (f *frozen) Close() error {
	if !f.closed {
		f.closed = true
		ctx, cancel := context.WithTimeout(f.values, time.Second)
		defer cancel()
		_, _, _ = f.client.askOnce(ctx, &query{kind: queryUnpin, page: page{pin: f.pin}}) // else the pin expires
	}
	return nil
}
