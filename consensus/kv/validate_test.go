package kv

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/habittest"
	"github.com/coterie-go/coterie/transport/host"
)

func needsAValue(_, _ View, changes []Event) error {
	_ = changes[0].KV.Value[0]
	return nil
}

// newValidatingLog makes a silent store whose Validate has the habits of a callback, and otherwise accepts each write.
func newValidatingLog(t *rapid.T, habits *habittest.Callback) *log {
	l := newLog(t, Config{Validate: func(before, after View, _ []Event) error {
		habits.Read = func() {
			for _, view := range []View{before, after} {
				require.Len(t, slices.Collect(view.All(Span{})), view.Len(Span{}))
			}
		}
		habits.Run()
		return nil
	}})
	methods := replica.Find(l.s)
	methods.ShareLog(slog.New(slog.DiscardHandler))
	return l
}

// embedding is a state machine of a user around a Store.
type embedding struct{ *Store }

func TestPanicOfValidateRejectsTheWriteAndIsLoggedAlsoInAReplay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := raft.Config{ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots)}
		for range 2 {
			var lines strings.Builder
			cfg.StateMachine = embedding{newLog(t, Config{Validate: needsAValue}).s}
			cfg.Log = slog.New(slog.NewTextHandler(&lines, &slog.HandlerOptions{Level: slog.LevelDebug}))
			node, err := raft.Start(cfg)
			require.NoError(t, err)
			c := newClient(t, node)
			for range 3 {
				_, err = c.Txn(t.Context(), Txn{Then: []Op{Put{Key: "port", Value: []byte("80")}}})
				require.NoError(t, err)
				_, err = c.Txn(t.Context(), Txn{Then: []Op{Delete{Span: Key("port")}}})
				require.ErrorIs(t, err, ErrInvalid)
				require.NotContains(t, err.Error(), "index out of range", "the value of a panic may differ between replicas")
			}
			_, err = c.Get(t.Context(), "port")
			require.NoError(t, err)
			require.NoError(t, node.Close())
			require.Regexp(t, `ERROR.*Validate panicked.*index out of range.*needsAValue`, lines.String())
			require.Equal(t, 1, strings.Count(lines.String(), "level=ERROR"))
			require.Regexp(t, `DEBUG.*Validate panicked.*needsAValue`, lines.String())
		}
	})
}

func TestStoreWithoutAReplicaUsesTheDefaultLog(t *testing.T) {
	logged := testkit.DefaultLog(t)
	notice.Log(newLog(t, Config{}).s.log.Load()).Warn("heard")
	require.Contains(t, logged.String(), "heard")
}

func TestFormatErrorOfValidateStopsTheReplica(t *testing.T) {
	newer := &coterie.FormatError{}
	l := newLog(t, Config{Validate: func(View, View, []Event) error { panic(newer) }})
	require.PanicsWithValue(t, newer, func() { l.put("a", "1") })
}
