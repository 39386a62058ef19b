package consistencytest_test

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/replication/consistency"
	"github.com/coterie-go/coterie/replication/consistency/consistencytest"
)

// mistakes are the bugs of a service that counts votes. Without them the service is right.
type mistakes struct {
	localRead    bool // a node that takes itself for the leader reads its own state
	plainRetry   bool // the leader proposes a vote again after a timeout, without a session
	outerRetry   bool // the same through a Proposer, for which each call is a new command
	sideEffect   bool // Apply counts in a file
	dropsField   bool // the snapshot lacks Closed
	keepsOldKeys bool // Restore merges the snapshot into the state
}

// ballots counts votes in boxes of ten.
type ballots struct {
	mistakes
	dir    string
	Open   map[string]int64 // the votes in the current box
	Closed map[string]int64 // the votes in the full boxes
}

func (b *ballots) Apply(e coterie.Entry) []byte {
	name := string(e.Command)
	if b.sideEffect {
		votes, _ := os.ReadFile(filepath.Join(b.dir, name)) // a missing file has no votes
		if err := os.WriteFile(filepath.Join(b.dir, name), append(votes, 'x'), 0o600); err != nil {
			panic(err)
		}
	}
	if b.Open[name]++; b.Open[name] == 10 {
		b.Closed[name] += 10
		delete(b.Open, name)
	}
	count, _ := b.Query(e.Command)
	return count
}

func (b *ballots) Query(name []byte) ([]byte, error) {
	count := b.Open[string(name)] + b.Closed[string(name)]
	if b.sideEffect {
		votes, _ := os.ReadFile(filepath.Join(b.dir, string(name)))
		count = int64(len(votes))
	}
	return strconv.AppendInt(nil, count, 10), nil
}

func (b *ballots) Snapshot() (func(io.Writer) error, error) {
	frozen := ballots{Open: maps.Clone(b.Open), Closed: maps.Clone(b.Closed)}
	if b.dropsField {
		clear(frozen.Closed)
	}
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(frozen) }, nil
}

func (b *ballots) Restore(r io.Reader) error {
	if !b.keepsOldKeys {
		clear(b.Open)
		clear(b.Closed)
	}
	return json.NewDecoder(r).Decode(b)
}

type replica interface {
	consensus.Replica
	ReadStale(ctx context.Context, query []byte, maxAge time.Duration) ([]byte, error)
}

type protocol func(consistencytest.Env, coterie.StateMachine) (replica, error)

func onRaft(env consistencytest.Env, m coterie.StateMachine) (replica, error) {
	return raft.Start(raft.Config{
		ID: env.ID, Voters: env.Voters, Transport: env.Transport, Journal: env.Journal, Snapshots: env.Snapshots, StateMachine: m, Log: env.Log,
	})
}

func onPaxos(env consistencytest.Env, m coterie.StateMachine) (replica, error) {
	return paxos.Start(paxos.Config{
		ID: env.ID, Voters: env.Voters, Transport: env.Transport, Journal: env.Journal, Snapshots: env.Snapshots, StateMachine: m, Log: env.Log,
	})
}

var protocols = map[string]protocol{"raft": onRaft, "paxos": onPaxos}

// voting is one node of the service.
type voting struct {
	mistakes
	node     replica
	proposer *consensus.Proposer
}

func (v *voting) Close() error { return v.node.Close() }

func (v *voting) vote(ctx context.Context, name []byte) ([]byte, error) {
	switch {
	case v.plainRetry:
		return retry(ctx, v.node.Propose, name)
	case v.outerRetry:
		return retry(ctx, v.proposer.Propose, name)
	}
	return v.proposer.Propose(ctx, name)
}

// retry reports its outcome honestly, so only a doubled command can fail the test.
func retry(ctx context.Context, propose func(context.Context, []byte) ([]byte, error), command []byte) ([]byte, error) {
	var errs error
	for {
		attempt, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		result, err := propose(attempt, command)
		cancel()
		if err == nil {
			return result, nil
		}
		errs = errors.Join(errs, err)
		if ctx.Err() != nil || !errors.Is(err, coterie.ErrUnknownOutcome) {
			return nil, errs
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func (v *voting) count(ctx context.Context, name []byte) ([]byte, error) {
	if status := v.node.Status(); v.localRead && status.Leader == status.ID {
		return v.node.ReadStale(ctx, name, math.MaxInt64)
	}
	return v.proposer.Read(ctx, name)
}

type votingConfig = consistencytest.ServiceConfig[*voting, int64, consistency.CounterIn, int64]

func (m mistakes) service(start protocol) votingConfig {
	return votingConfig{
		Start: func(env consistencytest.Env) (*voting, error) {
			node, err := start(env, &ballots{mistakes: m, dir: env.Dir, Open: map[string]int64{}, Closed: map[string]int64{}})
			return &voting{m, node, consensus.NewProposer(node)}, err
		},
		Request: func(r *rand.Rand) consistency.CounterIn {
			name := []string{"tea", "coffee"}[r.IntN(2)]
			if r.IntN(2) == 0 {
				return consistency.CounterIn{Kind: consistency.CounterRead, Key: name}
			}
			return consistency.CounterIn{Kind: consistency.CounterAddGet, Key: name, Delta: 1}
		},
		Call: func(ctx context.Context, v *voting, in consistency.CounterIn) (int64, error) {
			call := v.vote
			if in.Kind == consistency.CounterRead {
				call = v.count
			}
			count, err := call(ctx, []byte(in.Key))
			if err != nil {
				return 0, err
			}
			return strconv.ParseInt(string(count), 10, 64)
		},
		Model: consistency.Counter(),
	}
}
