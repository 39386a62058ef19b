package consistencytest_test

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/replication/consistency"
	"github.com/coterie-go/coterie/replication/consistency/consistencytest"
)

// tickets is a state machine that hands out numbers.
type tickets struct{ last int64 }

func (t *tickets) Apply(coterie.Entry) []byte {
	t.last++
	return fmt.Append(nil, t.last)
}

func (t *tickets) Query([]byte) ([]byte, error) { return fmt.Append(nil, t.last), nil }

func (t *tickets) Snapshot() (func(io.Writer) error, error) {
	frozen := t.last
	return func(w io.Writer) error {
		_, err := fmt.Fprint(w, frozen)
		return err
	}, nil
}

func (t *tickets) Restore(r io.Reader) error {
	_, err := fmt.Fscan(r, &t.last)
	return err
}

// server is one node of the service.
type server struct {
	*raft.Node
	proposer *consensus.Proposer
}

func testTickets(t *testing.T) {
	requests := []consistency.CounterIn{{Kind: consistency.CounterRead}, {Kind: consistency.CounterAddGet, Delta: 1}}
	consistencytest.RunService(t, consistencytest.ServiceConfig[server, int64, consistency.CounterIn, int64]{
		Start: func(env consistencytest.Env) (server, error) {
			node, err := raft.Start(raft.Config{
				ID: env.ID, Voters: env.Voters, StateMachine: new(tickets),
				Transport: env.Transport, Journal: env.Journal, Snapshots: env.Snapshots, Log: env.Log,
			})
			return server{node, consensus.NewProposer(node)}, err
		},
		Request: func(r *rand.Rand) consistency.CounterIn { return requests[r.IntN(len(requests))] },
		Call: func(ctx context.Context, s server, in consistency.CounterIn) (int64, error) {
			call := s.proposer.Propose
			if in.Kind == consistency.CounterRead {
				call = s.proposer.Read
			}
			last, err := call(ctx, []byte("ticket"))
			if err != nil {
				return 0, err
			}
			return strconv.ParseInt(string(last), 10, 64)
		},
		Model: consistency.Counter(),
	})
}

// A service on Raft hands out each number once, through partitions and crashes.
func ExampleRunService() {
	_ = testTickets // in your package, name it TestTickets
	// Output:
}
