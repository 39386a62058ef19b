package mqtest_test

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/mq/mqtest"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// commit is a Broker.Commit that may call the Commit of a right broker.
type commit func(b mq.Batch, right func(mq.Batch) (mq.Receipt, error)) (mq.Receipt, error)

// broken is a broker on one Raft node, with another Commit.
type broken struct {
	mq.Broker
	commit commit
}

func (b broken) Commit(ctx context.Context, batch mq.Batch) (mq.Receipt, error) {
	return b.commit(batch, func(batch mq.Batch) (mq.Receipt, error) { return b.Broker.Commit(ctx, batch) })
}

func (c commit) newBroker(t *testing.T) mq.Broker {
	store, err := mq.New(mq.Config{})
	require.NoError(t, err)
	link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
	node, err := raft.Start(raft.Config{
		ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, StateMachine: store, Transport: link,
		Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots),
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, errors.Join(node.Close(), link.Close())) })
	client, err := mq.NewClient(mq.ClientConfig{Replica: mq.Watchable(node, store)})
	require.NoError(t, err)
	return broken{client, c}
}

func changesBatch(change func(*mq.Batch)) commit {
	return func(b mq.Batch, right func(mq.Batch) (mq.Receipt, error)) (mq.Receipt, error) {
		change(&b)
		return right(b)
	}
}

func changesMessages(change func(*mq.Message)) commit {
	return changesBatch(func(b *mq.Batch) {
		b.Publish = slices.Clone(b.Publish)
		for i := range b.Publish {
			change(&b.Publish[i])
		}
	})
}

func hides(hidden error) commit {
	return func(b mq.Batch, right func(mq.Batch) (mq.Receipt, error)) (mq.Receipt, error) {
		receipt, err := right(b)
		if errors.Is(err, hidden) {
			return receipt, nil
		}
		return receipt, err
	}
}

func acknowledgesFirst(b mq.Batch, right func(mq.Batch) (mq.Receipt, error)) (mq.Receipt, error) {
	if len(b.Ack) > 0 && len(b.Publish) > 0 {
		if receipt, err := right(mq.Batch{Ack: b.Ack}); err != nil {
			return receipt, err
		}
		b.Ack = nil
	}
	return right(b)
}

// The name of the failed check names the broken rule.
func TestRunRejectsBrokenBrokers(t *testing.T) {
	for _, c := range []struct {
		mistake, check string
		commit         commit
	}{
		{"acknowledges before it publishes", "AtomicCommit", acknowledgesFirst},
		{"accepts a late acknowledgement", "LateAck", hides(mq.ErrStale)},
		{"drops unrouted messages", "Routing", changesMessages(func(m *mq.Message) { m.AllowUnrouted = true })},
		{"loses the attributes", "Acknowledge", changesMessages(func(m *mq.Message) { m.Attributes = nil })},
		{"ignores the key", "InOrder", changesMessages(func(m *mq.Message) { m.Key = "" })},
		{"ignores the ID", "UniqueID", changesMessages(func(m *mq.Message) { m.ID = "" })},
		{"ignores the delay", "Delay", changesMessages(func(m *mq.Message) { m.Delay = 0 })},
		{"ignores the priority", "Priority", changesMessages(func(m *mq.Message) { m.Priority = 0 })},
		{"ignores IfNewest", "IfNewest", changesMessages(func(m *mq.Message) { m.IfNewest = nil })},
		{"keeps a producer's repeats", "Producer", changesMessages(func(m *mq.Message) { m.Producer, m.Number, m.Previous = "", 0, 0 })},
		{"ignores Extend", "Delivery.Extend", changesBatch(func(b *mq.Batch) { b.Extend = nil })},
		{"stores no position", "Group", changesBatch(func(b *mq.Batch) { b.Positions = nil })},
	} {
		t.Run(c.mistake, func(t *testing.T) {
			output := testkit.SuiteFailure(t, c.check, func(t *testing.T) { mqtest.Run(t, mqtest.Config{Synctest: true, New: c.commit.newBroker}) })
			require.Contains(t, output, "--- FAIL: "+t.Name()+"/"+c.check)
		})
	}
}

// The package comment names this mistake.
func TestRunCannotSeeARetryThatMayDoubleABatch(t *testing.T) {
	var retries commit = func(b mq.Batch, right func(mq.Batch) (mq.Receipt, error)) (mq.Receipt, error) {
		receipt, err := right(b)
		if errors.Is(err, coterie.ErrUnknownOutcome) {
			return right(b)
		}
		return receipt, err
	}
	mqtest.Run(t, mqtest.Config{Synctest: true, New: retries.newBroker})
}
