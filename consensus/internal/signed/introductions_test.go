package signed

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/keyring"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
)

// actor plays a server. A faulty actor answers at once, and a correct actor after a pause.
type actor struct {
	Introduction // zero for a server that states nothing
	faulty       bool
	pause        time.Duration
	down         bool
}

func (a actor) ask(ctx context.Context, request []byte) ([]byte, error) {
	select {
	case <-time.After(a.pause):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	switch asked := bytes.Equal(request, question); {
	case a.down:
		return nil, errors.New("connection refused")
	case asked && a.ID == "":
		return NewTable("pbft", new(swarmtest.Sum), 0).Apply(coterie.Entry{Command: request}), nil
	case asked:
		return a.encode(), nil
	case a.faulty && request[0] == OpExecute:
		return reply([]byte("wrong"), nil), nil
	}
	return reply([]byte("right"), nil), nil
}

func correct(id coterie.NodeID, replicas int) actor {
	return actor{Introduction: Introduction{ID: id, Replicas: replicas}, pause: time.Millisecond}
}

func faulty(id coterie.NodeID, replicas int) actor {
	return actor{Introduction: Introduction{ID: id, Replicas: replicas}, faulty: true}
}

func listOf(actors []actor) ClientConfig {
	cfg := ClientConfig{Ask: func(ctx context.Context, to coterie.NodeID, request []byte) ([]byte, error) {
		return actors[to[0]-'0'].ask(ctx, request)
	}}
	for i := range actors {
		cfg.Nodes = append(cfg.Nodes, coterie.NodeID(rune('0'+i)))
	}
	return cfg
}

func TestClientCountsReplicas(t *testing.T) {
	b, c, d := correct("b", 4), correct("c", 4), correct("d", 4)
	old, down, silent := actor{pause: time.Millisecond}, actor{down: true}, actor{pause: time.Hour}
	slow := actor{Introduction: b.Introduction, pause: 5 * time.Second}
	for name, test := range map[string]struct {
		list      []actor
		waits     bool // Dial takes a TryTimeout or more
		rejection string
	}{
		"a short list":                      {list: []actor{faulty("a", 4), b, c}},
		"a short list and a false size":     {list: []actor{faulty("a", 3), b, c}},
		"a short list and slow replicas":    {list: []actor{faulty("a", 3), slow, {Introduction: c.Introduction, pause: slow.pause}}, waits: true},
		"a short list and no statement":     {list: []actor{{faulty: true}, b, old}},
		"five of seven and two false sizes": {list: []actor{faulty("a", 4), faulty("b", 4), correct("c", 7), correct("d", 7), correct("e", 7)}},
		"one server twice":                  {list: []actor{faulty("a", 4), faulty("a", 4), c, d}},
		"a correct server twice":            {list: []actor{b, b, c, d}},
		"the ID of another replica":         {list: []actor{faulty("b", 4), b, c, d}},
		"a size that is too large":          {list: []actor{faulty("a", keyring.MaxReplicas), b, c, d}},
		"a silent replica":                  {list: []actor{b, c, d, silent}},
		"two of four are reachable":         {list: []actor{down, b, c, down}},
		"no statements":                     {list: []actor{{faulty: true}, old, old, old}},
		"a group of one":                    {list: []actor{correct("a", 1)}},
		"a group of three, one is down":     {list: []actor{correct("a", 3), correct("b", 3), down}},
		"a group of three, one is silent":   {list: []actor{correct("a", 3), correct("b", 3), silent}, waits: true},
		"one of four":                       {list: []actor{b}, rejection: "leads to 1 of 4 replicas, and a result needs 2"},
		"one server four times":             {list: []actor{b, b, b, b}, rejection: "leads to 1 of 4 replicas"},
		"only one replica answers":          {list: []actor{faulty("a", 3), down, down}, rejection: "connection refused"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				began := time.Now()
				client, err := Dial(ctx, "pbft", listOf(test.list))
				if test.rejection != "" {
					require.ErrorContains(t, err, test.rejection)
					return
				}
				require.NoError(t, err)
				defer client.Close()
				result, err := client.Propose(ctx, nil)
				require.NoError(t, err)
				require.Equal(t, "right", string(result))
				require.Equal(t, test.waits, time.Since(began) >= client.cfg.TryTimeout)
			})
		})
	}
}

// A client that was dialled before the upgrade learns the size of the group from the restarted servers.
func TestClientMeetsAServerAgainAfterAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		list := []actor{{faulty: true}, {}, {}}
		client, err := Dial(t.Context(), "pbft", listOf(list))
		require.NoError(t, err)
		defer client.Close()
		copy(list, []actor{{down: true}, {down: true}, {down: true}})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = client.Propose(ctx, nil)
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)

		copy(list, []actor{faulty("a", 4), correct("b", 4), correct("c", 4)})
		result, err := client.Propose(t.Context(), nil)
		require.NoError(t, err)
		require.Equal(t, "right", string(result))
	})
}

func TestOneAddressCountsOnceUnderAnyID(t *testing.T) {
	serve := func(next func() actor) string {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			request, _ := io.ReadAll(r.Body)
			reply, _ := next().ask(r.Context(), request)
			_, _ = w.Write(reply)
		}))
		t.Cleanup(server.Close)
		return server.URL
	}
	var asked atomic.Int32
	changing := serve(func() actor { return faulty(coterie.NodeID('e'+asked.Add(1)), 4) })
	client, err := Dial(t.Context(), "pbft", ClientConfig{Addrs: map[coterie.NodeID]string{
		"a": changing, "b": changing, "c": serve(func() actor { return correct("c", 4) }), "d": serve(func() actor { return correct("d", 4) }),
	}})
	require.NoError(t, err)
	defer client.Close()
	result, err := client.Propose(t.Context(), nil)
	require.NoError(t, err)
	require.Equal(t, "right", string(result))
}

func TestServerOfAnotherGroupGetsNoCommand(t *testing.T) {
	for wrong := range 4 {
		synctest.Test(t, func(t *testing.T) {
			var list []actor
			for _, id := range []coterie.NodeID{"a", "b", "c", "d"} {
				list = append(list, actor{Introduction: Introduction{id, 4, "production"}, pause: time.Millisecond})
			}
			list[wrong].Group = "staging"
			list[wrong].pause = 0
			cfg := listOf(list)
			ask := cfg.Ask
			var strays atomic.Int64
			cfg.Ask = func(ctx context.Context, to coterie.NodeID, request []byte) ([]byte, error) {
				if to == cfg.Nodes[wrong] && request[0] == OpExecute {
					strays.Add(1)
				}
				return ask(ctx, to, request)
			}
			client, err := Dial(t.Context(), "pbft", cfg)
			require.NoError(t, err)
			defer client.Close()
			begun := time.Now()
			_, err = client.Propose(t.Context(), nil)
			require.NoError(t, err)
			require.Zero(t, strays.Load())
			require.Less(t, time.Since(begun), time.Second)
		})
	}
}
