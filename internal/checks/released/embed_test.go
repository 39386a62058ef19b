package released

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/replication/backup"
	"github.com/coterie-go/coterie/replication/sealed"
)

type embedded struct{ *embed.Node }

func (e embedded) Close() error { return e.Shutdown(context.Background()) }

// startEmbedded starts a node on a sealed directory.
func startEmbedded(t *testing.T, p place) (embedded, error) {
	keys, err := sealed.NewKeys(map[uint32][]byte{1: bytes.Repeat([]byte(p.id), sealed.KeySize)})
	require.NoError(t, err)
	node, err := embed.Start(embed.Config{
		ID: p.id, Dir: p.dir, Peers: voters, Found: true, Transport: p.transport, Keys: keys,
		Raft: func(c *raft.Config) { c.Driver.SnapshotEntries = 15 },
	})
	return embedded{node}, err
}

func readyCluster(t *testing.T, dir string) *embed.Node {
	nodes, _ := group(t, dir, startEmbedded)
	for _, node := range nodes {
		require.Eventually(t, func() bool { return node.Ready(t.Context()) == nil }, time.Minute, 100*time.Millisecond)
	}
	return nodes["a"].Node
}

// writeEmbedded leaves a cluster and its backup. Each of 20 commits has written a key and a message.
func writeEmbedded(t *testing.T, dir string) {
	node, ctx := readyCluster(t, dir), t.Context()
	require.NoError(t, node.Queues().Declare(ctx, mq.Queue{Name: "jobs", Topics: []string{"job"}}))
	for i := range 20 {
		text := fmt.Append(nil, i)
		_, err := node.Commit(ctx,
			kv.Txn{Then: []kv.Op{kv.Put{Key: string(text), Value: text}}}, mq.Batch{Publish: []mq.Message{{Topic: "job", Body: text}}})
		require.NoError(t, err)
	}
	set, err := backup.Open(filepath.Join(dir, "backups"))
	require.NoError(t, err)
	_, err = set.Take(ctx, map[string]backup.Source{"all": node})
	require.NoError(t, err)
}

func checkEmbedded(t *testing.T, dir string) {
	restored, ctx := readyCluster(t, t.TempDir()), t.Context()
	set, err := backup.Open(filepath.Join(dir, "backups"))
	require.NoError(t, err)
	require.NoError(t, set.Restore(ctx, 1, backup.Into{"all": restored}))
	for _, node := range []*embed.Node{readyCluster(t, dir), restored} {
		jobs, err := node.Queues().Take(ctx, mq.Take{Queue: "jobs", Max: 100})
		require.NoError(t, err)
		require.Len(t, jobs, 20)
		for i, job := range jobs {
			got, err := node.KV().Get(ctx, fmt.Sprint(i))
			require.NoError(t, err)
			require.Equal(t, fmt.Sprint(i, i), fmt.Sprintf("%s %s", got.Value, job.Body))
		}
		require.NoError(t, node.Compare(ctx))
	}
}
