package kv

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/callopt"
)

// lender is a replica of one store, and notes its longest response.
type lender struct {
	coterie.Replica
	store   *Store
	longest int
}

func (l *lender) Propose(_ context.Context, command []byte) ([]byte, error) {
	return l.store.Apply(coterie.Entry{Command: command}), nil
}

func (l *lender) Read(_ context.Context, query []byte) ([]byte, error) {
	response, err := l.store.Query(query)
	l.longest = max(l.longest, len(response))
	return response, err
}

// newLender fills a store with 200 keys in 20 revisions. Each seventh value is large.
func newLender(t *testing.T) (*lender, *Client) {
	store, err := New(Config{})
	require.NoError(t, err)
	l := &lender{store: store}
	client, err := NewClient(ClientConfig{Replica: l})
	require.NoError(t, err)
	var txn Txn
	for i := range 200 {
		size := 100 * (i % 50)
		if i%7 == 6 {
			size = callopt.SmallResponseBytes
		}
		if txn.Then = append(txn.Then, Put{Key: fmt.Sprintf("%03d", i), Value: make([]byte, 1+size)}); len(txn.Then) == 10 {
			_, err = client.Txn(t.Context(), txn)
			require.NoError(t, err)
			txn = Txn{}
		}
	}
	return l, client
}

func TestRangeWithALoanHasTheSameResult(t *testing.T) {
	l, client := newLender(t)
	for get, large := range map[Get]bool{
		{}: true, {Revision: 3}: true, {Limit: 7}: true, {Span: Key("006")}: true, {Descending: true}: true,
		{Limit: 6}: false, {KeysOnly: true}: false, {CountOnly: true}: false, {Span: Key("005")}: false,
	} {
		want, wantRevision, err := client.Range(t.Context(), get)
		require.NoError(t, err)
		l.longest = 0
		admitted := false
		got, revision, err := client.Range(callopt.Lend(t.Context(), &callopt.Loan{Store: l.store, Admit: func() error { admitted = true; return nil }}), get)
		require.NoError(t, err)
		require.Equal(t, []any{want, wantRevision, large}, []any{got, revision, admitted}, "%+v", get)
		require.Less(t, l.longest, callopt.SmallResponseBytes)
	}
	full := errors.New("no room")
	_, _, err := client.Range(callopt.Lend(t.Context(), &callopt.Loan{Store: l.store, Admit: func() error { return full }}), Get{})
	require.ErrorIs(t, err, full)
}

// upToLast watches a lender's store from its first to its last event.
func upToLast(ctx context.Context, t *testing.T, client *Client, span Span) (events []Event) {
	for e, err := range client.Watch(ctx, span, 1) {
		require.NoError(t, err)
		if events = append(events, e); e.KV.Key == "199" {
			break
		}
	}
	return events
}

func TestWatchWithALoanHasTheSameEvents(t *testing.T) {
	l, client := newLender(t)
	for _, span := range []Span{{}, {From: "055"}, {From: "195"}} {
		want := upToLast(t.Context(), t, client, span)
		l.longest = 0
		require.Equal(t, want, upToLast(callopt.Lend(t.Context(), &callopt.Loan{Store: l.store, Admit: func() error { return nil }}), t, client, span))
		require.Less(t, l.longest, callopt.SmallResponseBytes)
	}
}

func TestWatchReportsACompactionDuringItsWaitForAdmission(t *testing.T) {
	l, client := newLender(t)
	ctx := callopt.Lend(t.Context(), &callopt.Loan{Store: l.store, Admit: func() error { return client.Compact(t.Context(), 20) }})
	for _, err := range client.Watch(ctx, Span{}, 1) {
		require.ErrorIs(t, err, ErrCompacted)
	}
}

func TestWatchWithALoanNoticesAReplacedStore(t *testing.T) {
	l, client := newLender(t)
	other, otherClient := newLender(t)
	for _, c := range []*Client{otherClient, client, otherClient, client} { // revisions 21 and 22 differ
		_, err := c.Put(t.Context(), "k", fmt.Appendf(make([]byte, maxResponse-32), "%p", c)) // it fills a batch
		require.NoError(t, err)
	}
	var snapshot bytes.Buffer
	write, err := other.store.Snapshot()
	require.NoError(t, err)
	require.NoError(t, write(&snapshot))

	ctx := callopt.Lend(t.Context(), &callopt.Loan{Store: l.store, Admit: func() error { return nil }})
	for e, err := range client.Watch(ctx, Span{}, 21) {
		if e.Revision() != 21 {
			require.ErrorIs(t, err, ErrReplaced)
			return
		}
		require.NotEmpty(t, l.store.history.digests)
		require.NoError(t, l.store.Restore(&snapshot))
	}
}

// remoteOf returns a client that knows no Loan, as the client of a server does. The replica has the Loan.
func remoteOf(t *testing.T, l *lender, admit func() error) *Client {
	client, err := NewClient(ClientConfig{Replica: lendingServer{Watchable(sessionless{lender: l}, l.store), admit}})
	require.NoError(t, err)
	return client
}

type sessionless struct {
	consensus.Replica
	lender *lender
}

func (s sessionless) Read(ctx context.Context, query []byte) ([]byte, error) {
	return s.lender.Read(ctx, query)
}

type lendingServer struct {
	coterie.Replica
	admit func() error
}

func (s lendingServer) Read(ctx context.Context, query []byte) ([]byte, error) {
	return s.Replica.Read(callopt.Lend(ctx, &callopt.Loan{Admit: s.admit}), query)
}

func TestRemoteClientGetsItsUsualResponsesAfterTheAdmission(t *testing.T) {
	l, local := newLender(t)
	admitted := false
	remote := remoteOf(t, l, func() error { admitted = true; return nil })
	for get, large := range map[Get]bool{{}: true, {Revision: 3}: true, {Limit: 6}: false, {KeysOnly: true}: false, {Revision: 99}: false} {
		want, wantRevision, wantErr := local.Range(t.Context(), get)
		admitted, l.longest = false, 0
		got, revision, err := remote.Range(t.Context(), get)
		require.Equal(t, []any{want, wantRevision, wantErr, large}, []any{got, revision, err, admitted}, "%+v", get)
		require.Less(t, l.longest, callopt.SmallResponseBytes, "the store has copied the values before the admission")
	}
	for span, large := range map[Span]bool{{}: true, {From: "055"}: true, {From: "199"}: false} {
		admitted = false
		require.Equal(t, upToLast(t.Context(), t, local, span), upToLast(t.Context(), t, remote, span))
		require.Equal(t, large, admitted, span)
	}
	full := errors.New("no room")
	_, _, err := remoteOf(t, l, func() error { return full }).Range(t.Context(), Get{})
	require.ErrorIs(t, err, full)
}

func TestLoanDoesNotReachAReadOfAnotherStoreInTheReplica(t *testing.T) {
	l, _ := newLender(t)
	_, other := newLender(t)
	_, err := other.Put(t.Context(), "only there", make([]byte, callopt.SmallResponseBytes))
	require.NoError(t, err)
	guarded, err := NewClient(ClientConfig{Replica: Guard(sessionless{lender: l}, func(ctx context.Context, _, _ []Span) error {
		_, err := other.Get(ctx, "only there")
		return err
	})})
	require.NoError(t, err)
	_, err = guarded.Get(callopt.Lend(t.Context(), &callopt.Loan{Store: l.store, Admit: func() error { return nil }}), "000")
	require.NoError(t, err)
}
