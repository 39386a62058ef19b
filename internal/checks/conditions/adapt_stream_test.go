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

func (l *keyLog) add(event string) uint64 {
	l.Lock()
	defer l.Unlock()
	l.events = append(l.events, stream.Event[string]{Value: event, Stamp: stream.Stamp{Position: uint64(len(l.events) + 1)}})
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
		var table stream.State[string, string]
		log := beside(p, func() *keyLog { return new(keyLog) })
		t, err := stream.Start(lifted(p.lifter, stream.Config[string]{
			Name: "keys", Sources: []stream.Source[string]{{Name: "log", Read: log.read}}, Journal: p.journal(), Snapshots: p.snapshots(), Log: p.log,
			SnapshotBytes: pick(p.setting != "", 1) + tuned(p, small, "SnapshotBytes", smallLog), Parts: map[string]stream.Part{"table": &table},
			Build: func(events *stream.Flow[stream.Event[string]]) {
				events.Each(func(e stream.Event[string]) { table.Set(split([]byte(e.Value))) })
			},
		}))
		if err != nil {
			return nil, err
		}
		return &node{
			close: t.Close, err: t.Err,
			write: func(ctx context.Context, key string, value []byte) error {
				return t.Await(ctx, 0, log.add(string(message(key, value))))
			},
			wait: func(ctx context.Context) error { return t.Await(ctx, 0, math.MaxUint64) },
			read: func(_ context.Context, key string) (found string, err error) {
				err = t.View(func() { found, _ = table.Get(key) })
				return found, err
			},
		}, nil
	}, startMVCC),
}
