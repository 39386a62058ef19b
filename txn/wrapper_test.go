package txn_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/mvcc"
	"github.com/coterie-go/coterie/txn/paxoscommit"
	"github.com/coterie-go/coterie/txn/twophase"
)

// metered stands for a wrapper for metrics.
type metered struct{ txn.Participant }

// storeWithAPromise returns a store that has prepared a transaction whose coordinator is gone.
func storeWithAPromise(t *testing.T) *mvcc.Store {
	store, err := mvcc.Open(mvcc.Config{})
	require.NoError(t, err)
	t.Cleanup(func() { store.Close() })
	tx, err := store.Join("gone/1/1")
	require.NoError(t, err)
	require.NoError(t, tx.Put("key", nil))
	_, err = store.Prepare(t.Context(), "gone/1/1")
	require.NoError(t, err)
	return store
}

func TestStartAbortsThePromiseOfAWrappedStore(t *testing.T) {
	withCommon(t, func(t *testing.T, network *transport.Network, _ *common, _ *twophase.Node) {
		store := storeWithAPromise(t)
		joinNode(t, network, "b", metered{store})
		time.Sleep(time.Second)
		left, err := store.Prepared(t.Context())
		require.NoError(t, err)
		require.Empty(t, left)
	})
}

// storeAndDatabase joins a store of one node with a database of several nodes.
type storeAndDatabase struct {
	txn.Recoverer
	db *common
}

func (s storeAndDatabase) Prepared(ctx context.Context) ([]txn.ID, error) {
	own, err := s.Recoverer.Prepared(ctx)
	shared, _ := s.db.Prepared(ctx)
	return append(own, shared...), err
}

func (s storeAndDatabase) Abort(ctx context.Context, id txn.ID) error {
	return errors.Join(s.Recoverer.Abort(ctx, id), s.db.Abort(ctx, id))
}

func TestStoreOfOneNodeDoesNotSpeakForItsWrapper(t *testing.T) {
	withCommon(t, func(t *testing.T, network *transport.Network, db *common, _ *twophase.Node) {
		_, err := db.Prepare(t.Context(), "other/1/1")
		require.NoError(t, err)
		resource := storeAndDatabase{storeWithAPromise(t), db}
		joinNode(t, network, "b", resource)
		time.Sleep(time.Second)
		left, err := resource.Prepared(t.Context())
		require.NoError(t, err)
		require.Equal(t, []txn.ID{"other/1/1"}, left)
	})
}

// stamping is a Timestamper that reports its commit time.
type stamping struct {
	txn.Participant
	committedAt chan clock.Timestamp
}

func (stamping) ProposeTime(context.Context, txn.ID) (clock.Timestamp, error) {
	return clock.Timestamp{Time: 7}, nil
}

func (s stamping) SetCommitTime(_ context.Context, _ txn.ID, at clock.Timestamp) error {
	s.committedAt <- at
	return nil
}

func TestWrappedTimestamperGetsTheCommitTime(t *testing.T) {
	withCommon(t, func(t *testing.T, network *transport.Network, db *common, _ *twophase.Node) {
		resource := stamping{db, make(chan clock.Timestamp, 1)}
		b := joinNode(t, network, "b", metered{resource})
		require.NoError(t, b.RunVisible(t.Context(), []coterie.NodeID{"b"}, nil))
		require.Len(t, resource.committedAt, 1)
	})
}

// participantInField keeps its participant where coterie.As does not look.
type participantInField struct {
	slowResource
	inner txn.Participant
}

func TestParticipantThatHidesAMethodIsRejected(t *testing.T) {
	link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
	defer link.Close()
	for method, inner := range map[string]txn.Participant{"Prepared": new(common), "ProposeTime": stamping{}} {
		resource, journal := participantInField{inner: inner}, new(host.MemoryJournal)
		_, err := twophase.Start(twophase.Config{ID: "a", Transport: link, Journal: journal, Resource: resource})
		require.ErrorContains(t, err, "Config.Resource: txn_test.participantInField hides the method "+method)
		_, err = paxoscommit.Start(paxoscommit.Config{ID: "a", Acceptors: onlyA, Transport: link, Journal: journal, Resource: resource})
		require.ErrorContains(t, err, "Unwrap() txn.Participant")
	}
}
