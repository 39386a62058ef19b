package leaderless

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/replication/consistency"
	"github.com/coterie-go/coterie/replication/consistency/consistencytest"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

type registers = consistency.History[consistency.Access[string], consistency.Answer[string]]

// session is a client that goes from node to node with a key of its own, which nobody else writes, and gives each write
// the context of its last read. When it does not know what became of a write, another takes its place.
type session struct {
	*world
	rec     *consistency.Recorder[consistency.Access[string], consistency.Answer[string]]
	q       Quorum
	number  int // of the client in the history
	key     string
	context []byte
	writes  int
	until   time.Duration
}

// sessions is how many there are. The clients in a history are numbered by sessions, and in them by places taken; those
// from afterwards on read when all is over.
const (
	sessions   = 4
	afterwards = 1_000_000
)

// call does one thing at a node and passes on its event, or nil if none comes.
func (s *session) call(id coterie.NodeID, begin func(now time.Time, core *Core, op uint64) error, then func(event any)) {
	s.next++
	op, over := s.next, false
	once := func(event any) {
		if !over {
			over = true
			then(event)
		}
	}
	s.After(3*time.Second, func() { once(nil) }) // the node may have crashed
	s.do(id, func(now time.Time, core *Core) {
		s.pending[id][op] = once
		if begin(now, core, op) != nil {
			delete(s.pending[id], op)
			once(nil)
		}
	})
}

// read reads the key at a node.
func (s *session) read(id coterie.NodeID, client int, q Quorum, then func()) {
	at := s.rec.Invoke(client, consistency.Access[string]{Key: s.key})
	s.call(id, func(now time.Time, core *Core, op uint64) error { return core.Get(now, op, s.key, q) }, func(event any) {
		got, ok := event.(Got)
		if !ok || got.Err != nil {
			s.rec.Fail(at)
			then()
			return
		}
		value := ""
		if len(got.Values) > 0 {
			value = string(got.Values[0])
		}
		s.context = got.Context
		s.rec.Return(at, consistency.Answer[string]{Value: value})
		then()
	})
}

// write writes a value greater than all before it.
func (s *session) write(id coterie.NodeID, then func()) {
	s.writes++
	value := fmt.Sprintf("%s%06d", s.key, s.writes)
	at := s.rec.Invoke(s.number, consistency.Access[string]{Kind: consistency.Write, Key: s.key, Value: value})
	s.call(id, func(now time.Time, core *Core, op uint64) error {
		return core.Put(now, op, s.key, []byte(value), s.context, s.q)
	}, func(event any) {
		if done, ok := event.(Done); ok && done.Err == nil {
			s.rec.Return(at, consistency.Answer[string]{})
		} else {
			s.rec.Unknown(at)
			s.number += sessions
			s.context = nil
		}
		then()
	})
}

func (s *session) run() {
	if s.Elapsed() > s.until {
		return
	}
	again := func() { s.After(time.Duration(s.Rand().Int64N(int64(20*time.Millisecond))), s.run) }
	id := s.all[s.Rand().IntN(len(s.all))]
	switch {
	case !s.Up(id):
		again()
	case s.Rand().IntN(2) == 0:
		s.write(id, again)
	default:
		s.read(id, s.number, s.q, again)
	}
}

// settled is how long after the last write all replicas are equal.
const settled = 5 * time.Second

// runSessions returns what sessions saw in a drawn schedule, and after it by reading single replicas at each node.
func runSessions(tb testing.TB, seed uint64, q Quorum, change func(*Config)) registers {
	tb.Helper()
	const length = 3 * time.Second
	cfg := testConfig()
	cfg.Merge = func(_ string, a, b []byte) []byte { return []byte(max(string(a), string(b))) }
	if seed%2 == 1 {
		cfg.MaxHintBytes = 1 // there are none, and all is left to anti-entropy
	}
	change(&cfg)
	c := newWorld(tb, 3+int(seed%3), cfg, sim.Config{
		Seed: seed, MaxSkew: time.Second, MaxDrift: 200, Link: faults, Disk: sim.Disk{Crash: 0.001},
	})
	rec := &consistency.Recorder[consistency.Access[string], consistency.Answer[string]]{Now: c.Now}
	var all []*session
	for i := range sessions {
		all = append(all, &session{world: c, rec: rec, q: q, number: i, key: string(rune('p' + i)), until: time.Duration(c.Rand().Int64N(int64(length)))})
		all[i].run()
	}
	require.NoError(tb, c.Play(sim.DrawSchedule(seed, sim.Limits{Nodes: c.all, Length: length, MaxRate: 2})))
	require.NoError(tb, c.Run(settled+5*time.Second))
	left := 0
	for i, s := range all {
		for j, id := range c.all {
			left++
			s.read(id, afterwards+10*i+j, Quorum{R: 1}, func() { left-- })
		}
	}
	require.NoError(tb, c.RunUntil(func() bool { return left == 0 }, 10*time.Second))
	return rec.History()
}

// judgeSessions tells what is wrong with a history by either model.
func judgeSessions(h registers) error {
	own, err := consistency.ReadYourWrites(context.Background(), h, "")
	if err != nil {
		return err
	}
	var last registers // without the reads of the sessions: one of a key with no write of known outcome is not waited for
	for _, op := range h {
		if op.In.Kind == consistency.Write || op.Client >= afterwards {
			last = append(last, op)
		}
	}
	same, err := consistency.EventualConvergence(last, "", settled)
	if err != nil {
		return err
	}
	for _, r := range []consistency.Result{own, same} {
		if r.Verdict != consistency.Holds {
			return fmt.Errorf("%s: %s", r.Model, r.Reason)
		}
	}
	return nil
}

// With R+W > N a client reads what it has written, at whichever node, and when all is healed for a while any replica
// alone answers the same.
func TestSessionsUnderFaults(t *testing.T) {
	acked, unknown := 0, 0
	simtest.Seeds(t, testsize.N(8, 3000), func(t *testing.T, seed uint64) {
		t.Helper()
		h := runSessions(t, seed, Quorum{}, plain)
		consistencytest.RequireRegisters(t, h, "", consistency.ReadYourWrites[string])
		require.NoError(t, judgeSessions(h))
		for _, op := range h {
			switch {
			case op.Unknown:
				unknown++
			case op.In.Kind == consistency.Write:
				acked++
			}
		}
	})
	t.Logf("%d writes, %d unknown", acked, unknown)
	require.NotZero(t, acked)
	if testsize.FixedSample() {
		require.NotZero(t, unknown)
	}
}

// The models notice quorums that do not meet.
func TestSessionsNeedQuorumsThatMeet(t *testing.T) {
	for seed := uint64(1); seed <= 40; seed++ {
		if judgeSessions(runSessions(t, seed, Quorum{R: 1, W: 1}, plain)) != nil {
			return
		}
	}
	t.Error("no session has missed its own write")
}
