package pbft

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/signed"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// startGroup starts four replicas on one network in memory.
func startGroup(t *testing.T, change func(*Config)) (nodes []*Node, apps []*ledger) {
	t.Helper()
	network := transport.NewNetwork(transport.NetworkConfig{})
	shared, keys := testConfig(4)
	for i := range 4 {
		cfg := shared
		cfg.ID = coterie.NodeID(rune('a' + i))
		cfg.Key = keys[cfg.ID]
		port := network.Join(cfg.ID)
		directory, err := wal.OpenSnapshots(t.TempDir())
		require.NoError(t, err)
		app := newLedger()
		cfg.Transport, cfg.Journal, cfg.Snapshots, cfg.StateMachine, cfg.Seed = port, new(host.MemoryJournal), directory, app, 0
		if change != nil {
			change(&cfg)
		}
		node, err := Start(cfg)
		require.NoError(t, err)
		nodes, apps = append(nodes, node), append(apps, app)
		t.Cleanup(func() {
			require.NoError(t, node.Close())
			require.NoError(t, port.Close())
		})
	}
	return nodes, apps
}

func TestNodesAgree(t *testing.T) {
	nodes, _ := startGroup(t, nil)
	ctx := t.Context()
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() {
			for k := range 20 {
				if _, err := n.Propose(ctx, fmt.Appendf(nil, "op%d-%d add", i, k)); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	for _, n := range nodes {
		count, err := n.Read(ctx, []byte("count"))
		require.NoError(t, err)
		require.Equal(t, "80", string(count))
	}
	session, err := nodes[1].NewSession(ctx)
	require.NoError(t, err)
	result, err := session.Propose(ctx, []byte("s add"))
	require.NoError(t, err)
	require.Equal(t, "81", string(result))
	m, err := nodes[2].Metrics(ctx)
	require.NoError(t, err)
	require.Positive(t, m.Executed)
	require.Equal(t, coterie.NodeID("a"), nodes[2].Status().Leader)
	_, err = nodes[0].Propose(ctx, make([]byte, 2<<20))
	require.ErrorIs(t, err, ErrTooLarge)
}

// A group goes on when its primary is closed.
func TestPrimaryGone(t *testing.T) {
	nodes, _ := startGroup(t, func(cfg *Config) { cfg.ViewTimeout = 100 * time.Millisecond })
	_, err := nodes[1].Propose(t.Context(), []byte("x add"))
	require.NoError(t, err)
	require.NoError(t, nodes[0].Close())
	result, err := nodes[1].Propose(t.Context(), []byte("y add"))
	require.NoError(t, err)
	require.Equal(t, "2", string(result))
	require.Positive(t, nodes[1].Status().Term)
}

func TestStartNamesWhatIsWrong(t *testing.T) {
	_, err := Start(Config{})
	for _, field := range []string{"Voters", "Key", "StateMachine", "Dir"} {
		require.ErrorContains(t, err, "Config."+field)
	}
	cfg, keys := testConfig(4)
	cfg.ID, cfg.Key = "a", keys["b"]
	_, err = NewCore(cfg)
	require.ErrorContains(t, err, "Config.Key")
	cfg.Key, cfg.Seed = keys["a"], 0
	_, err = NewCore(cfg)
	require.ErrorContains(t, err, "Config.Seed")
	_, err = NewVerifier(Config{})
	require.ErrorContains(t, err, "Config.Voters")
}

// A client believes what f+1 replicas say alike, whatever one of them says (§4.1).
func TestDialBelievesNoSingleReplica(t *testing.T) { synctest.Test(t, dialBelievesNoSingleReplica) }

func dialBelievesNoSingleReplica(t *testing.T) {
	nodes, apps := startGroup(t, nil)
	var lies atomic.Int64
	client, err := Dial(t.Context(), ClientConfig{
		Nodes: []coterie.NodeID{"a", "b", "c", "d"}, TryTimeout: 50 * time.Millisecond,
		Ask: func(ctx context.Context, to coterie.NodeID, signed []byte) ([]byte, error) {
			reply, err := nodes[to[0]-'a'].Request(ctx, signed)
			switch lies.Load() {
			case 1: // a makes up results
				if to == "a" {
					return []byte("\x00999"), nil
				}
			case 2: // a never answers
				if to == "a" {
					<-ctx.Done()
					return nil, ctx.Err()
				}
			case 3: // a rejects
				if to == "a" {
					return nil, errors.New("no")
				}
			}
			return reply, err
		},
	})
	require.NoError(t, err)
	defer client.Close()
	for i := range 4 {
		lies.Store(int64(i))
		for range 3 {
			_, err := client.Propose(t.Context(), []byte("x add"))
			require.NoError(t, err)
		}
		count, err := client.Read(t.Context(), []byte("count"))
		require.NoError(t, err)
		require.Equal(t, fmt.Sprint(3*(i+1)), string(count), "every command is executed once")
	}
	require.NoError(t, nodes[3].Close())
	require.LessOrEqual(t, apps[3].Count, int64(12))
	require.NoError(t, client.Close())
	_, err = client.Propose(t.Context(), []byte("x add"))
	require.ErrorIs(t, err, coterie.ErrClosed)
}

func TestDialOverHTTP(t *testing.T) {
	nodes, _ := startGroup(t, nil)
	addrs := map[coterie.NodeID]string{}
	for i, n := range nodes {
		server := httptest.NewServer(Serve(n))
		t.Cleanup(server.Close)
		addrs[coterie.NodeID(rune('a'+i))] = server.URL
	}
	client, err := Dial(t.Context(), ClientConfig{Addrs: addrs})
	require.NoError(t, err)
	defer client.Close()
	result, err := client.Propose(t.Context(), []byte("x add"))
	require.NoError(t, err)
	require.Equal(t, "1", string(result))
	count, err := client.Read(t.Context(), []byte("count"))
	require.NoError(t, err)
	require.Equal(t, "1", string(count))

	_, err = Dial(t.Context(), ClientConfig{Addrs: map[coterie.NodeID]string{"a": addrs["a"], "b": addrs["a"]}})
	require.ErrorContains(t, err, "leads to 1 of 4 replicas")
}

// A replica does not help to order a request whose timestamp is years ahead, whatever the log's clock says.
func TestRequestsOfTheFutureAreNotOrdered(t *testing.T) {
	cfg, keys := testConfig(4)
	verifier, err := NewVerifier(cfg)
	require.NoError(t, err)
	g := verifier.group
	g.now = func() time.Time { return time.Unix(1000, 0) }
	body := func(at time.Duration) []byte {
		return signedCommand(keys["a"], opExecute, uint64(g.now().Add(at).UnixNano()), []byte("x"))
	}
	command := func(body []byte) []byte { return append([]byte{1, 0, 0, 0, 0, 0, 0, 0, 0}, body...) } // the driver's envelope
	for _, k := range []kind{kindRequest, kindPrePrepare, kindDecided} {
		message := func(c []byte) *message {
			q := &request{commands: [][]byte{c}}
			return &message{kind: k, request: q, batch: &batch{requests: []*request{q}}}
		}
		require.NoError(t, g.checkFresh(message(command(body(time.Minute)))))
		require.NoError(t, g.checkFresh(message(command(signed.Local(body(time.Hour))))), "not a client's")
		if late := g.checkFresh(message(command(body(time.Hour)))); k == kindDecided {
			require.NoError(t, late, "a quorum has ordered it")
		} else {
			require.ErrorContains(t, late, "ahead of this replica's clock")
		}
	}
	require.False(t, signed.InFuture(g.now(), body(time.Hour)[:20]))
	n := &Node{}
	response, err := n.Request(t.Context(), signedCommand(keys["a"], opExecute, uint64(time.Now().Add(time.Hour).UnixNano()), nil))
	require.NoError(t, err)
	require.Contains(t, string(response), "ahead")
}

func TestClientReportsATooLargeCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 1000
		nodes, _ := startGroup(t, func(cfg *Config) { cfg.MaxCommandBytes = limit })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		client := dialGroup(ctx, t, nodes)
		longest := fmt.Appendf(nil, "%0*d add", limit-signed.EnvelopeBytes-signed.RequestBytes-len(" add"), 1)
		_, err := client.Propose(ctx, longest)
		require.NoError(t, err)
		_, err = nodes[0].Driver.Propose(ctx, make([]byte, len(longest)+1+signed.RequestBytes))
		require.ErrorIs(t, err, ErrTooLarge, "the group would not order one more byte")

		began := time.Now()
		for _, call := range []func(context.Context, []byte) ([]byte, error){client.Propose, client.Read} {
			_, err = call(ctx, append(longest, ' '))
			require.ErrorIs(t, err, ErrTooLarge)
			require.ErrorIs(t, err, coterie.ErrTooLarge)
			require.NotErrorIs(t, err, coterie.ErrUnknownOutcome)
		}
		require.Zero(t, time.Since(began))
	})
}

// picky rejects all commands.
type picky struct{ *ledger }

func (picky) CheckCommand([]byte) error { return errors.New("unknown verb") }

func TestClientReportsARefusedCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes, _ := startGroup(t, func(cfg *Config) { cfg.StateMachine = picky{newLedger()} })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := dialGroup(ctx, t, nodes).Propose(ctx, []byte("x"))
		require.ErrorContains(t, err, "unknown verb")
		require.NoError(t, ctx.Err())
	})
}

func dialGroup(ctx context.Context, t *testing.T, nodes []*Node) *Client {
	client, err := Dial(ctx, ClientConfig{
		Nodes: []coterie.NodeID{"a", "b", "c", "d"},
		Ask: func(ctx context.Context, to coterie.NodeID, request []byte) ([]byte, error) {
			return nodes[to[0]-'a'].Request(ctx, request)
		},
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	return client
}
