package kv

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport/rpc"
	"github.com/coterie-go/coterie/transport/rpc/access"
)

func sure[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func errOf[T any](_ T, err error) error { return err }

// clerk may read the keys from "a" to "b...", and write the keys that begin with "b".
func clerk(_ context.Context, reads, writes []Span) error {
	if (Span{"a", "c"}).Covers(reads...) && Prefix("b").Covers(writes...) {
		return nil
	}
	return errors.New("a reason that stays here")
}

func firstError(c *Client, s Span) error {
	for _, err := range c.Watch(context.Background(), s, 1) {
		return err
	}
	return nil
}

func TestGuardCoversEachWayToAKey(t *testing.T) {
	bubble(t, func(t *testing.T, node *raft.Node, s *Store) {
		ctx, root, c := t.Context(), newClient(t, node), newClient(t, Watchable(Guard(node, clerk), s))
		lease := func(key string) uint64 {
			id := sure(c.Grant(ctx, time.Hour))
			sure(root.Txn(ctx, Txn{Then: []Op{Put{Key: "b1", Lease: id}, Put{Key: key, Lease: id}}}))
			return id
		}
		txn := func(t Txn) error { // unchecked, as from an older client
			_, _, err := c.do(ctx, t.encode())
			return err
		}
		for _, key := range []string{"a", "b", "c"} {
			span, id := Key(key), lease(key)
			reads := []error{
				errOf(c.Get(ctx, key)), firstError(c, span), errOf(c.Lease(ctx, id)),
				errOf(c.Await(ctx, Turn{Key: key})), errOf(c.Await(ctx, Turn{Key: "b1", Spans: []Span{span}, Below: 2})),
				txn(Txn{If: []Compare{{Key: key, Span: Key("b"), Field: FieldValue, Is: Equal}}}),
				txn(Txn{If: []Compare{{Key: "b", Span: span, Field: FieldCount, Is: Equal}}}),
				txn(Txn{Then: []Op{Get{Span: span}}}), txn(Txn{Else: []Op{Get{Span: span}}}),
			}
			before, writes := s.View().Revision(), []error{c.Renew(ctx, id)}
			for _, op := range []Op{Put{Key: "b2", Lease: id}, Put{Key: key}, Put{Key: key, Sequential: true}, Delete{span}, Rollback{span, 1}} {
				writes = append(writes, txn(Txn{Then: []Op{op}}), txn(Txn{Else: []Op{op}}))
			}
			for i, err := range slices.Concat(reads, writes, []error{c.Revoke(ctx, id)}) {
				if key == "b" || key == "a" && i < len(reads) {
					require.NoError(t, err, "call %d of %s", i, key)
				} else {
					require.Equal(t, rejection(rpc.Forbidden), err, "call %d of %s", i, key)
				}
			}
			require.Equal(t, key == "b", s.View().Revision() > before)
		}
		require.ErrorIs(t, c.Renew(ctx, 12345), ErrNoLease)
	})
	reads, writes, _ := (&Txn{Then: []Op{Put{Key: "q", Sequential: true}, Rollback{Key("r"), 1}}}).spans()
	require.Equal(t, [][]Span{{Key("r")}, {Prefix("q"), Key("r")}}, [][]Span{reads, writes})
}

// Two stores differ only in values that the clerk may not read. No permitted transaction tells them apart, or changes a foreign key.
func TestGuardLetsNothingThroughBeyondItsSpans(t *testing.T) {
	key := rapid.SampledFrom([]string{"b", "b1", "c", "a", "", "d"})
	rapid.Check(t, func(t *rapid.T) {
		logs := []*log{newLog(t, Config{}), newLog(t, Config{})}
		for i, l := range logs {
			l.do(Put{Key: "", Value: []byte{byte(i)}}, Put{Key: "a"}, Put{Key: "b"}, Put{Key: "c", Value: []byte{byte(i)}})
		}
		for range 20 {
			span := Span{key.Draw(t, "from"), key.Draw(t, "to")}
			ops := rapid.SliceOfN(rapid.SampledFrom([]Op{Get{Span: span}, Get{Span: span, Revision: 1, Descending: true}, Delete{span}, Rollback{span, 1}, Put{Key: span.To}}), 0, 1)
			txn := Txn{[]Compare{ValueIs(key.Draw(t, "if"), []byte{0})}, ops.Draw(t, "then"), ops.Draw(t, "else")}
			if errOf((&guard{check: clerk}).permitCommand(t.Context(), txn.encode())) == nil {
				require.Equal(t, sure(logs[0].txn(txn)), sure(logs[1].txn(txn)))
			}
		}
		foreign := slices.DeleteFunc(slices.Collect(logs[0].s.View().All(Span{})), func(k KV) bool { return Prefix("b").Contains(k.Key) })
		require.Len(t, foreign, 3)
		require.EqualValues(t, 3, foreign[0].Mod+foreign[1].Mod+foreign[2].Mod)
	})
}

func TestGuardSeesEachKeyOfALargeLease(t *testing.T) {
	bubble(t, func(t *testing.T, node *raft.Node, _ *Store) {
		root := newClient(t, node)
		id := sure(root.Grant(t.Context(), time.Hour))
		puts := sure(root.Txn(t.Context(), Txn{Then: slices.Repeat([]Op{Put{Key: "b", Lease: id, Sequential: true}}, maxLeaseSpans+1)}))
		spans := sure((&guard{replica: node}).keysOf(t.Context(), id))
		require.LessOrEqual(t, len(spans), maxLeaseSpans)
		require.True(t, Prefix("b").Covers(spans...))
		for i, put := range puts.Results {
			require.True(t, spans[i/2].Contains(put.Key))
		}
	})
}

func TestCompactBackupAndRestoreNeedAllKeys(t *testing.T) {
	bubble(t, func(t *testing.T, node *raft.Node, _ *Store) {
		ctx, rights := t.Context(), Span{}
		c := newClient(t, Guard(node, func(_ context.Context, reads, writes []Span) error {
			return map[bool]error{false: rpc.ErrForbidden}[rights.Covers(append(reads, writes...)...)]
		}))
		var saved bytes.Buffer
		view := sure(c.Freeze(ctx))
		sure(view.Write(ctx, 0, &saved))
		for _, rights = range []Span{{From: "\x00"}, {To: "\xff"}, {}} {
			for _, err := range []error{errOf(c.Freeze(ctx)), errOf(view.Write(ctx, 0, io.Discard)), c.Compact(ctx, 0), c.Restore(ctx, bytes.NewReader(saved.Bytes()), 1)} {
				require.ErrorIs(t, err, map[bool]error{false: rpc.ErrForbidden}[rights == Span{}])
			}
		}
	})
}

func TestGuardRejectsACommandThatItDoesNotKnow(t *testing.T) {
	var verdict error
	g := Guard(nil, func(context.Context, []Span, []Span) error { return verdict })
	for _, command := range [][]byte{nil, start(cmdCompact + 1), {format + 1, cmdTxn}, start(cmdTxn), sure(New(Config{})).Settle()} {
		require.ErrorIs(t, errOf(g.Propose(t.Context(), command)), rpc.ErrForbidden)
	}
	_, _, err := readReply(sure(g.Read(t.Context(), append(start(lastKind), 0))))
	require.ErrorIs(t, err, ErrBadCommand)
	for _, verdict = range []error{rpc.ErrUnauthenticated, coterie.ErrOverloaded} {
		require.ErrorIs(t, errOf(g.OpenSession(t.Context())), verdict)
		require.ErrorIs(t, g.EndSession(t.Context(), 1), verdict)
		require.ErrorIs(t, errOf(g.Read(t.Context(), (&query{kind: queryStatus}).encode())), verdict)
	}
}

// With the id of a foreign session, a caller could fetch its stored results, or use up its numbers.
func TestGuardGivesIDsThatNoOtherIDReveals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		follower, _ := startNodes(t, "a", "b", "c")
		time.Sleep(5 * time.Second) // the members meet
		g := Guard(follower, clerk)
		var ids []uint64
		for range 3 {
			ids = append(ids, sure(g.OpenSession(t.Context())), sure(follower.OpenSession(t.Context())))
			ids = append(ids, sure(newClient(t, g).Grant(t.Context(), time.Hour)), sure(follower.OpenSession(t.Context())))
		}
		slices.Sort(ids)
		for i := range ids[1:] {
			require.Greater(t, ids[i+1]-ids[i], uint64(1<<20))
		}
	})
}

// tokensThatEnd admits a token that is the time of its end.
func tokensThatEnd() *access.Guard {
	return sure(access.New(access.Config{
		Policy: sure(access.NewPolicy(access.Rule{Role: "clerk", Methods: []string{"consensus/*"}})),
		Verify: func(_ context.Context, token string) (access.Caller, error) {
			end, err := time.Parse(time.RFC3339Nano, token)
			return access.Caller{Roles: []string{"clerk"}, Expires: end}, err
		},
	}))
}

// etcd-io/etcd#11954.
func TestAWatchContinuesWithANewToken(t *testing.T) {
	ctx, door := t.Context(), tokensThatEnd()
	node, s := startNodes(t, "a")
	server, listener := sure(rpc.NewServer(rpc.ServerConfig{Intercept: []rpc.Interceptor{door.Intercept}})), sure(net.Listen("tcp", "127.0.0.1:0"))
	defer server.Close()
	consensus.Serve(server, Guard(Watchable(node, s), clerk))
	go func() { _ = server.Serve(listener) }()
	root, long := newClient(t, node), time.Now().Add(time.Hour).Format(time.RFC3339)
	sure(root.Put(ctx, "b", nil))
	var short atomic.Bool
	cluster := sure(consensus.Dial(ctx, consensus.ClientConfig{
		Addrs: map[coterie.NodeID]string{"a": listener.Addr().String()},
		Token: func(context.Context) (string, error) {
			if short.Load() {
				return time.Now().Add(time.Second).Format(time.RFC3339Nano), nil
			}
			return long, nil
		},
	}))
	defer cluster.Close()
	c := newClient(t, cluster)
	rejected, _ := errors.AsType[*rpc.Error](errOf(c.Put(ctx, "a", nil)))
	require.Equal(t, rejection(rpc.Forbidden), rejected)
	short.Store(true)
	go func() {
		assert.Eventually(t, func() bool { return door.Metrics().Ended > 0 }, time.Minute, time.Millisecond)
		short.Store(false)
		sure(root.Put(ctx, "b", nil))
	}()
	for e, err := range c.Watch(ctx, Key("b"), 2) {
		require.NoError(t, err)
		require.EqualValues(t, 2, e.Revision())
		break
	}
}

func TestAWatchOverHTTPGetsNothingOnAnEndedToken(t *testing.T) {
	bubble(t, func(t *testing.T, node *raft.Node, s *Store) {
		ctx, door, pipes := t.Context(), tokensThatEnd(), testkit.NewPipes()
		server := http.Server{Handler: consensus.Handler(Guard(Watchable(node, s), func(ctx context.Context, reads, writes []Span) error {
			return cmp.Or(errOf(door.Authenticate(ctx, rpc.TokenOf(ctx))), clerk(ctx, reads, writes))
		}))}
		defer server.Close()
		go func() { _ = server.Serve(pipes) }()
		token := func(context.Context) (string, error) {
			return time.Now().Add(time.Second).Format(time.RFC3339Nano), nil
		}
		cluster := sure(consensus.Dial(ctx, consensus.ClientConfig{
			Addrs: map[coterie.NodeID]string{"a": "http://a"}, Token: token, HTTP: &http.Client{Transport: &http.Transport{DialContext: pipes.DialContext}},
		}))
		defer cluster.Close()
		c, root := newClient(t, cluster), newClient(t, node)
		require.ErrorIs(t, errOf(c.Get(ctx, "z")), rpc.ErrForbidden)
		require.ErrorIs(t, errOf(c.Get(rpc.WithToken(ctx, "from a file\n"), "a")), rpc.ErrUnauthenticated)
		renewed, fixed := collect(c.Watch(ctx, Prefix("b"), 1)), collect(c.Watch(rpc.WithToken(ctx, sure(token(ctx))), Prefix("b"), 1))
		for _, value := range []string{"1", "2", "3"} {
			write(t, root, "b", value)
			time.Sleep(500 * time.Millisecond)
			write(t, root, strings.Repeat("z", 150), "") // more than the history holds
			time.Sleep(2 * time.Second)
		}
		require.Equal(t, "123", sure(renewed()))
		seen, err := fixed()
		require.ErrorIs(t, err, rpc.ErrUnauthenticated)
		require.Equal(t, "1", seen)
	})
}

func TestAViewClosesWithTheTokenOfFreeze(t *testing.T) {
	bubble(t, func(t *testing.T, node *raft.Node, _ *Store) {
		var tokens []string
		c := newClient(t, Guard(node, func(ctx context.Context, _, _ []Span) error { tokens = append(tokens, rpc.TokenOf(ctx)); return nil }))
		require.NoError(t, sure(c.Freeze(rpc.WithToken(t.Context(), "ann"))).Close())
		require.Equal(t, []string{"ann"}, slices.Compact(tokens))
	})
}

func TestHandlerLeavesStrangersToTheGuard(t *testing.T) {
	bubble(t, func(t *testing.T, node *raft.Node, s *Store) {
		status := func(replica consensus.Replica) int {
			w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/session", nil)
			r.RemoteAddr = "192.0.2.99:50000"
			consensus.Handler(replica).ServeHTTP(w, r)
			return w.Code
		}
		guarded := Guard(node, func(context.Context, []Span, []Span) error { return rpc.ErrUnauthenticated })
		require.Equal(t, http.StatusUnauthorized, status(guarded))
		require.Equal(t, http.StatusUnauthorized, status(Watchable(guarded, s)))
		require.Equal(t, http.StatusForbidden, status(consensus.Watchable(guarded, s)), "the Guard is not the outermost wrapper")
	})
}
