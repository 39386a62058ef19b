package conditions

import (
	"context"
	"math"
	"sync"

	"github.com/coterie-go/coterie/replication/stream"
)

// keyLog is the source of a task. It is beside the node, and never fails.
type keyLog struct {
	sync.Mutex
	events []stream.Event[string]
}

func (l *keyLog) add(key string) uint64 {
	l.Lock()
	defer l.Unlock()
	l.events = append(l.events, stream.Event[string]{Value: key, Stamp: stream.Stamp{Position: uint64(len(l.events) + 1)}})
	return uint64(len(l.events))
}

func (l *keyLog) read(_ context.Context, r stream.Read) ([]stream.Event[string], error) {
	l.Lock()
	defer l.Unlock()
	return l.events[r.After:min(int(r.After)+r.Max, len(l.events))], nil
}

// streamAdapter keeps a projection of the log.
var streamAdapter = adapter{
	name: "replication/stream", size: 1, has: journal | kinds | waits, settings: []string{"SnapshotBytes"},
	start: either(func(p *process) (*node, error) {
		var positions stream.State[string, uint64]
		log := beside(p, func() *keyLog { return new(keyLog) })
		t, err := stream.Start(stream.Config[string]{
			Name: "keys", Sources: []stream.Source[string]{{Name: "log", Read: log.read}}, Journal: p.disk, Snapshots: p.disk, Log: p.log,
			SnapshotBytes: pick(p.setting != "", 1), Parts: map[string]stream.Part{"positions": &positions},
			Build: func(events *stream.Flow[stream.Event[string]]) {
				events.Each(func(e stream.Event[string]) { positions.Set(e.Value, e.Position) })
			},
		})
		if err != nil {
			return nil, err
		}
		return &node{
			close: t.Close, err: t.Err,
			write: func(ctx context.Context, key string, _ []byte) error { return t.Await(ctx, 0, log.add(key)) },
			wait:  func(ctx context.Context) error { return t.Await(ctx, 0, math.MaxUint64) },
			read: func(_ context.Context, key string) (found bool, err error) {
				err = t.View(func() { _, found = positions.Get(key) })
				return found, err
			},
		}, nil
	}, startMVCC),
}
