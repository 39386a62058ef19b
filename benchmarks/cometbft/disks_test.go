package cometbft

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/hotstuff"
	"github.com/coterie-go/coterie/consensus/tendermint"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
)

const replicas = 4

type proposer func(ctx context.Context, command []byte) ([]byte, error)

func check(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// BenchmarkByzantineDisks commits commands of 16 bytes. All clients propose at the last replica, and wait for each commit.
func BenchmarkByzantineDisks(b *testing.B) {
	for _, clients := range []int{64, 2048} {
		run := func(name string, start func(*testing.B) proposer) {
			b.Run(fmt.Sprintf("clients=%d/impl=%s", clients, name), func(b *testing.B) { measure(b, clients, start(b)) })
		}
		run("hotstuff", group(hotstuff.Start))
		run("tendermint", group(func(c hotstuff.Config) (*tendermint.Node, error) { return tendermint.Start(tendermint.Config(c)) }))
		run("cometbft", startCometBFT)
	}
}

func measure(b *testing.B, clients int, propose proposer) {
	b.Helper()
	commit := func(n int) {
		ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
		defer cancel()
		if _, err := propose(ctx, fmt.Appendf(nil, "%16d", n)); err != nil {
			b.Error(err)
		}
	}
	for n := range 2 * replicas { // until each replica has joined
		commit(-1 - n)
	}
	work := make(chan int)
	var running sync.WaitGroup
	for range clients {
		running.Go(func() {
			for n := range work {
				commit(n)
			}
		})
	}
	for n := range clients { // as many commands are in flight at the start as at the end
		work <- n
	}
	for n := clients; b.Loop(); n++ {
		work <- n
	}
	close(work)
	running.Wait()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "commits/s")
}

func group[N coterie.Replica](start func(hotstuff.Config) (N, error)) func(*testing.B) proposer {
	return func(b *testing.B) (last proposer) {
		b.Helper()
		authority, err := transport.NewThrowawayCA()
		check(b, err)
		voters, keys := map[coterie.NodeID]string{}, map[coterie.NodeID]ed25519.PublicKey{}
		var configs []hotstuff.Config
		for i := range replicas {
			cfg := hotstuff.Config{ID: coterie.NodeID(rune('a' + i)), Voters: voters, Keys: keys, Dir: b.TempDir(), StateMachine: idle{}}
			keys[cfg.ID], cfg.Key, err = ed25519.GenerateKey(nil)
			check(b, err)
			cfg.TLS, err = authority.Identity(cfg.ID)
			check(b, err)
			voters[cfg.ID], configs = testkit.Address(b), append(configs, cfg)
		}
		for _, cfg := range configs {
			n, err := start(cfg)
			check(b, err)
			b.Cleanup(func() { check(b, n.Close()) })
			last = n.Propose
		}
		return last
	}
}

// idle is a state machine without state.
type idle struct{}

func (idle) Apply(coterie.Entry) []byte   { return nil }
func (idle) Query([]byte) ([]byte, error) { return nil, nil }
func (idle) Restore(io.Reader) error      { return nil }
func (idle) Snapshot() (func(io.Writer) error, error) {
	return func(io.Writer) error { return nil }, nil
}
