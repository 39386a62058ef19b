package reigntest

import (
	"context"
	"encoding/hex"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/election"
	"github.com/coterie-go/coterie/consensus/election/internal/reign"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// Start is when tests that step cores by hand begin.
var Start = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// Golden compares the messages and records of a node with the golden file in testdata. It also makes the node describe
// the messages and records in messages.golden, whose epochs have no name in them. A line is: receiver, payload in
// hexadecimal, description.
func Golden(t *testing.T, describe func(payload []byte) string, got string) {
	t.Helper()
	path := filepath.Join("testdata", "messages_named.golden")
	if os.Getenv("COTERIE_UPDATE") == "1" {
		require.NoError(t, os.MkdirAll("testdata", 0o755))
		require.NoError(t, os.WriteFile(path, []byte(got), 0o644))
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, string(want), got)
	old, err := os.ReadFile(filepath.Join("testdata", "messages.golden"))
	require.NoError(t, err)
	for line := range strings.Lines(string(old)) {
		fields := strings.SplitN(strings.TrimSpace(line), " ", 3)
		payload, err := hex.DecodeString(fields[1])
		require.NoError(t, err)
		require.Equal(t, fields[2], describe(payload))
	}
}

// RequireMalformedChangesNothing checks that malformed messages do not change a core. For each payload that n01 may
// send it makes a new core. It steps that core with cut and longer payloads, with an unknown sender, and with a newer
// format.
func RequireMalformedChangesNothing[T any, C interface {
	*T
	reign.Elector
}](t *testing.T, newCore func() C, payloads []coterie.Envelope) {
	t.Helper()
	for _, e := range payloads {
		c := newCore()
		c.Ready()
		before := *c
		for cut := range e.Payload {
			require.Error(t, c.Step(Start, "n01", e.Payload[:cut]))
		}
		require.Error(t, c.Step(Start, "n01", append(slices.Clip(e.Payload), 0)))
		require.Error(t, c.Step(Start, "stranger", e.Payload))
		var newer *coterie.FormatError
		require.ErrorAs(t, c.Step(Start, "n01", []byte{2}), &newer)
		require.ErrorAs(t, c.Replay([]byte{2}), &newer)
		require.Equal(t, before, *c)
	}
}

// Node is the interface of a running node.
type Node interface {
	Leader() (coterie.NodeID, uint64)
	Watch(f func(election.Elected)) (cancel func())
	Elect(ctx context.Context) error
	Err() error
	Close() error
}

// NodeConfig is the part of a Config that is the same for every election.
type NodeConfig struct {
	ID        coterie.NodeID
	Peers     []coterie.NodeID
	Transport coterie.Transport
	Journal   coterie.Journal
}

// RequireNodeTellsWhomItFollows runs three nodes of which the greatest leaves and comes back.
func RequireNodeTellsWhomItFollows[N Node](t *testing.T, start func(NodeConfig) (N, error)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		network := transport.NewNetwork(transport.NetworkConfig{})
		configs := map[coterie.NodeID]NodeConfig{}
		for _, id := range IDs(3) {
			configs[id] = NodeConfig{id, IDs(3), network.Join(id), &host.MemoryJournal{}}
		}
		begin := func(id coterie.NodeID) N {
			n, err := start(configs[id])
			require.NoError(t, err)
			t.Cleanup(func() { _ = n.Close() })
			return n
		}
		a, _, c := begin("n00"), begin("n01"), begin("n02")
		settle := func(want coterie.NodeID) (epoch uint64) {
			time.Sleep(10 * time.Second)
			synctest.Wait()
			leader, epoch := a.Leader()
			require.Equal(t, want, leader)
			return epoch
		}
		first := settle("n02")
		var seen, stopped []election.Elected
		cancel := a.Watch(func(e election.Elected) { seen = append(seen, e) })
		a.Watch(func(e election.Elected) { stopped = append(stopped, e) })()
		require.NoError(t, c.Close())
		second := settle("n01")
		begin("n02")
		third := settle("n02")
		require.NoError(t, a.Elect(t.Context()))
		cancel()
		require.Equal(t, election.Elected{Leader: "n02", Epoch: first}, seen[0])
		require.Equal(t, election.Elected{Epoch: first}, seen[1])
		require.Equal(t, election.Elected{Leader: "n02", Epoch: third}, seen[len(seen)-1])
		require.True(t, first < second && second < third)
		require.Len(t, stopped, 1)
		require.NoError(t, a.Err())
		require.NoError(t, a.Close())
		require.NoError(t, a.Close())
		require.ErrorIs(t, a.Elect(t.Context()), coterie.ErrClosed)
	})
}

// RequireStartNamesTheField starts a node without what it runs on.
func RequireStartNamesTheField[N Node](t *testing.T, start func(NodeConfig) (N, error)) {
	t.Helper()
	network := transport.NewNetwork(transport.NetworkConfig{})
	cfg := NodeConfig{ID: "n00", Peers: IDs(3)}
	_, err := start(cfg)
	require.ErrorContains(t, err, "Transport is required")
	cfg.Transport = network.Join("n01")
	_, err = start(cfg)
	require.ErrorContains(t, err, "belongs to")
	cfg.Transport = network.Join("n00")
	_, err = start(cfg)
	require.ErrorContains(t, err, "Journal")
}
