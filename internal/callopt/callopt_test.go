package callopt_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/replication/chain"
	"github.com/coterie-go/coterie/replication/primarybackup"
	"github.com/coterie-go/coterie/txn/percolator"
)

// follower is a replica without sessions. A forwarded command fails with errLeader.
type follower struct{ coterie.Replica }

var errLeader = assert.AnError

func (follower) Propose(ctx context.Context, _ []byte) ([]byte, error) {
	if callopt.Forwards(ctx) {
		return nil, errLeader
	}
	return nil, coterie.ErrNotLeader
}

func second[T any](_ T, err error) error { return err }

func TestCommandsWithoutASessionReachTheLeader(t *testing.T) {
	ctx := t.Context()
	store, _ := kv.NewClient(kv.ClientConfig{Replica: follower{}})
	broker, _ := mq.NewClient(mq.ClientConfig{Replica: follower{}})
	change := primarybackup.Change{View: primarybackup.View{Epoch: 1, Primary: "a", Backups: []coterie.NodeID{"b"}}}
	for name, err := range map[string]error{
		"kv":            second(store.Put(ctx, "a", nil)),
		"mq":            broker.Delete(ctx, "q"),
		"chain":         second(chain.Join(ctx, follower{}, "a")),
		"primarybackup": second(primarybackup.ProposeView(ctx, follower{}, change)),
		"percolator":    second(percolator.NewOracle(follower{}).Next(ctx)),
	} {
		assert.ErrorIs(t, err, errLeader, name)
	}
}
