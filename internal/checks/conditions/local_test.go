package conditions

import (
	"context"
	"errors"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

type localReader interface {
	coterie.Replica
	ProposeIndexed(context.Context, []byte) ([]byte, uint64, error)
	WaitApplied(context.Context, uint64) error
	ReadStale(context.Context, []byte, time.Duration) ([]byte, error)
}

// awaited proposes on one node, and waits until another node has the write.
type awaited struct {
	localReader
	other localReader
}

func (a awaited) Propose(ctx context.Context, command []byte) ([]byte, error) {
	result, index, err := a.ProposeIndexed(ctx, command)
	return result, errors.Join(err, a.other.WaitApplied(ctx, index))
}

func TestIndexOfAWriteShowsItOnAnotherNode(t *testing.T) {
	for _, a := range []*adapter{&raftAdapter, &paxosAdapter, &pbftAdapter, &hotstuffAdapter, &tendermintAdapter} {
		require.Empty(t, play(t, a, scenario{run: func(g *group) {
			ids := g.begin()
			writer, reader := g.process(ids[0]).node, g.process(ids[1]).node
			client := plainClient(awaited{writer.api.(localReader), reader.api.(localReader)})
			err := g.call(maxWait, func(ctx context.Context) error { return second(client.Put(ctx, "indexed", []byte("value"))) })
			if got := reader.holds("indexed"); err != nil || got != brief([]byte("value")) {
				fail("the other node has %q: %v", got, err)
			}
		}}, far), a.name)
	}
}

func TestStaleReadWaitsForTheReplayOfADurableMachine(t *testing.T) {
	databases := map[id]*durableMap{}
	a := durableRaftAdapter
	a.start = onDatabase(func(p *process, machine coterie.StateMachine) (replica, error) {
		databases[p.id] = machine.(*durableMap)
		return openRaft(p, machine)
	})
	require.Empty(t, play(t, &a, scenario{run: func(g *group) {
		follower := g.begin()[1]
		g.progress(maxWait, "last", g.ids...)
		time.Sleep(settle)
		if err := databases[follower].SyncBatches(0); err != nil {
			fail("%v", err)
		}
		g.restart(follower)
		reader := g.process(follower).node.api.(localReader)
		if err := g.call(maxWait, func(ctx context.Context) error { return second(reader.ReadStale(ctx, nil, math.MaxInt64)) }); err != nil {
			fail("%v", err)
		}
	}}, far))
}
