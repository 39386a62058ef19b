package session_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/fakes"
	"github.com/coterie-go/coterie/replication/consistency"
	"github.com/coterie-go/coterie/replication/leaderless"
	"github.com/coterie-go/coterie/replication/primarybackup"
	"github.com/coterie-go/coterie/replication/session"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

func slowNetwork(t *testing.T) (*transport.Network, func(coterie.NodeID) coterie.Transport) {
	network := transport.NewNetwork(transport.NetworkConfig{})
	return network, func(id coterie.NodeID) coterie.Transport {
		l := fakes.Delay(network.Join(id), 20*time.Millisecond)
		t.Cleanup(func() { l.Close() })
		return l
	}
}

type registers map[string]string

func (m registers) Apply(e coterie.Entry) []byte {
	key, value, _ := strings.Cut(string(e.Command), "=")
	m[key] = value
	return nil
}
func (m registers) Query(key []byte) ([]byte, error) { return []byte(m[string(key)]), nil }
func (m registers) Restore(r io.Reader) error        { clear(m); return json.NewDecoder(r).Decode(&m) }
func (m registers) Snapshot() (func(io.Writer) error, error) {
	frozen := maps.Clone(m)
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(frozen) }, nil
}

func storeOf(node *primarybackup.Node) primarybackup.SessionStore {
	return primarybackup.SessionStore{
		Node:    node,
		Command: func(key string, value []byte) []byte { return append([]byte(key+"="), value...) },
		Query:   func(key string) []byte { return []byte(key) },
	}
}

func startPrimaryBackup(t *testing.T) (network *transport.Network, stores []primarybackup.SessionStore) {
	network, join := slowNetwork(t)
	for _, id := range members {
		node, err := primarybackup.Start(primarybackup.Config{
			ID: id, Initial: primarybackup.View{Primary: "a", Backups: members[1:], Mode: primarybackup.Async},
			Transport: join(id), Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots), StateMachine: registers{},
		})
		require.NoError(t, err)
		t.Cleanup(func() { node.Close() })
		stores = append(stores, storeOf(node))
	}
	passTime(5 * time.Second)
	return network, stores
}

// passTime lets virtual time pass.
func passTime(d time.Duration) { time.Sleep(d); synctest.Wait() }

func primaryBackupConfigs(t *testing.T) (configs []session.Config) {
	_, stores := startPrimaryBackup(t)
	primary := stores[0]
	primary.Linearizable = true
	for _, nearby := range stores {
		configs = append(configs, session.Config{Store: primary, Nearby: nearby, OneLog: true})
	}
	return configs
}

// leaderlessConfigs merges to the newest value. The values of these tests rise.
func leaderlessConfigs(t *testing.T) (configs []session.Config) {
	_, join := slowNetwork(t)
	newest := func(_ string, a, b []byte) []byte { return []byte(max(string(a), string(b))) }
	nodes, stop := startLeaderless(join, leaderless.Config{Merge: newest})
	t.Cleanup(stop)
	for _, node := range nodes {
		configs = append(configs, session.Config{Store: node.With(leaderless.Quorum{R: 3}), Nearby: node})
	}
	passTime(time.Second)
	return configs
}

var clusters = map[string]func(*testing.T) []session.Config{"primarybackup": primaryBackupConfigs, "leaderless": leaderlessConfigs}

func open(t *testing.T, cfg session.Config, token session.Token) *session.Session {
	s, err := session.Open(cfg, token)
	require.NoError(t, err)
	return s
}

type history = consistency.History[consistency.Access[string], consistency.Answer[string]]

// roam lets three users send each request to a random process.
func roam(t *testing.T, configs []session.Config, adjust func(*session.Config, *session.Token)) history {
	var recorder consistency.Recorder[consistency.Access[string], consistency.Answer[string]]
	rng, tokens := rand.New(rand.NewPCG(1, 2)), make([]session.Token, 3)
	for i := range 300 {
		user, cfg := rng.IntN(3), configs[rng.IntN(3)]
		adjust(&cfg, &tokens[user])
		s, access := open(t, cfg, tokens[user]), consistency.Access[string]{Key: fmt.Sprint(rng.IntN(2))}
		if rng.IntN(4) == 0 {
			access.Kind, access.Value = consistency.Write, fmt.Sprintf("%03d", i)
		}
		var value []byte
		var err error
		op := recorder.Invoke(user, access)
		if access.Kind == consistency.Write {
			err = s.Write(t.Context(), access.Key, []byte(access.Value))
		} else {
			value, err = s.Read(t.Context(), access.Key)
		}
		require.NoError(t, err)
		recorder.Return(op, consistency.Answer[string]{Value: string(value)})
		tokens[user] = s.Token()
		passTime(time.Millisecond)
	}
	return recorder.History()
}

func TestCheckersFindEachGuaranteeAndMissItWithoutTheToken(t *testing.T) {
	const age = 5 * time.Millisecond
	bounded := func(ctx context.Context, h history, initial string) (consistency.Result, error) {
		return consistency.BoundedStaleness(ctx, h, initial, consistency.Staleness{Age: age})
	}
	ask := func(g session.Guarantee) func(*session.Config, *session.Token) {
		return func(cfg *session.Config, _ *session.Token) { cfg.Guarantees = g }
	}
	forget := func(_ *session.Config, token *session.Token) { *token = nil }
	for name, tc := range map[string]struct {
		adjust func(*session.Config, *session.Token)
		check  consistency.Check[string]
		want   consistency.Verdict
	}{
		"read your writes":        {ask(session.ReadYourWrites), consistency.ReadYourWrites[string], consistency.Holds},
		"monotonic reads":         {ask(session.MonotonicReads), consistency.MonotonicReads[string], consistency.Holds},
		"monotonic writes":        {ask(session.All), consistency.MonotonicWrites[string], consistency.Holds},
		"writes follow reads":     {ask(session.All), consistency.WritesFollowReads[string], consistency.Holds},
		"max age":                 {func(cfg *session.Config, _ *session.Token) { cfg.MaxAge = age }, bounded, consistency.Holds},
		"no max age":              {ask(session.All), bounded, consistency.Violated},
		"no token for own writes": {forget, consistency.ReadYourWrites[string], consistency.Violated},
		"no token for own reads":  {forget, consistency.MonotonicReads[string], consistency.Violated},
	} {
		for store, start := range clusters {
			t.Run(store+"/"+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					result, err := tc.check(t.Context(), roam(t, start(t), tc.adjust), "")
					require.NoError(t, err)
					require.Equal(t, tc.want, result.Verdict, "%v", result)
				})
			})
		}
	}
}

// See mongodb/specifications#1930 for a token that went with reads only.
func TestFailoverThatLosesWritesGivesErrLostToReadsAndWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, stores := startPrimaryBackup(t)
		ctx, s := t.Context(), open(t, session.Config{Store: stores[0]}, nil)
		require.NoError(t, s.Write(ctx, "k", []byte("kept")))
		kept := s.Token()
		passTime(time.Second)
		network.Cut("a", "b")
		network.Cut("a", "c")
		require.NoError(t, s.Write(ctx, "k", []byte("lost")))
		_, err := open(t, session.Config{Store: stores[1]}, s.Token()).Read(ctx, "k")
		require.ErrorIs(t, err, session.ErrBehind)
		require.NoError(t, stores[1].Node.Install(ctx, primarybackup.View{Epoch: 2, Primary: "b", Backups: members[2:]}))

		cfg := session.Config{Store: stores[1], Nearby: stores[2]}
		for range 3 { // the new log grows beyond the index of the lost write
			lost, intact := open(t, cfg, s.Token()), open(t, cfg, kept)
			require.ErrorIs(t, lost.Write(ctx, "k", []byte("orphan")), session.ErrLost)
			_, err = lost.Read(ctx, "k")
			require.ErrorIs(t, err, session.ErrLost)
			require.Equal(t, s.Token(), lost.Token())
			require.NoError(t, intact.Write(ctx, "other", nil))
			value, err := intact.Read(ctx, "k")
			require.NoError(t, err)
			require.Equal(t, "kept", string(value))
		}
	})
}

func TestTokenOfAWipedClusterGivesErrLost(t *testing.T) {
	for _, start := range clusters {
		synctest.Test(t, func(t *testing.T) {
			old := open(t, start(t)[0], nil)
			require.NoError(t, old.Write(t.Context(), "k", []byte("v")))
			s := open(t, start(t)[1], old.Token())
			_, err := s.Read(t.Context(), "k")
			require.ErrorIs(t, err, session.ErrLost)
			require.ErrorIs(t, s.Write(t.Context(), "other", nil), session.ErrLost)
		})
	}
}

func TestLeaderlessWriteWaitsForItsCausesAndTheTokenStaysSmall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, join := slowNetwork(t)
		nodes, stop := startLeaderless(join, leaderless.Config{})
		defer stop()
		ctx, s := t.Context(), open(t, session.Config{Store: nodes[0]}, nil)
		require.NoError(t, s.Write(ctx, "order", []byte("1")))
		s = open(t, session.Config{Store: nodes[1]}, s.Token())
		require.NoError(t, s.Write(ctx, "invoice", []byte("1")))
		order, _ := nodes[1].Get(ctx, "order")
		require.Len(t, order.Siblings, 1)

		for i := range 30 {
			key := fmt.Sprintf("%0200d", i)
			require.NoError(t, nodes[1].Put(ctx, key, []byte("v"), nil))
			_, err := s.Read(ctx, key)
			require.NoError(t, err)
			require.Less(t, len(s.Token().String()), 3000)
		}
		require.NoError(t, nodes[1].Put(ctx, "order", []byte("2"), nil))
		_, err := s.Read(ctx, "order")
		require.ErrorIs(t, err, leaderless.ErrConflict)
	})
}

type fixedStore struct{ session.Store }

func (fixedStore) Read(context.Context, string, []byte) (value, position []byte, err error) {
	return nil, []byte("position"), nil
}

func TestTokenFormatAndBadInput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := session.Config{Store: fixedStore{}, Name: "users", MaxAge: time.Second}
		s := open(t, cfg, nil)
		s.Read(t.Context(), "k")
		testkit.EqualGolden(t, "token-1.golden", s.Token())
		for i := range 8 * len(s.Token()) {
			damaged := s.Token()
			damaged[i/8] ^= 1 << (i % 8)
			_, err := session.Open(cfg, damaged)
			require.ErrorIs(t, err, session.ErrToken)
		}
		_, err := session.Open(cfg, session.Token{2})
		require.ErrorAs(t, err, new(*coterie.FormatError))
		_, err = session.Open(cfg, bytes.Repeat([]byte{1}, session.MaxTokenBytes+1))
		require.ErrorIs(t, err, coterie.ErrTooLarge)
		_, err = session.Open(session.Config{MaxAge: -1}, s.Token())
		require.Regexp(t, "(?s)Config.Store.*Config.MaxAge.*Config.Name", err.Error())
	})
}

func FuzzToken(f *testing.F) {
	f.Add("AdIC740A")
	f.Fuzz(func(t *testing.T, text string) {
		token, err := session.ParseToken(text)
		if err == nil {
			_, err = session.Open(session.Config{Store: fixedStore{}}, token)
		}
		if err != nil {
			require.ErrorIs(t, err, session.ErrToken)
		}
	})
}
