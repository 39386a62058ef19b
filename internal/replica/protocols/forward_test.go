package protocols

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

const crowdSize, longResult = 32, 100 << 10

// repeater is a state machine whose results repeat their command. It rejects commands that do not have two bytes.
type repeater struct {
	bytes   int
	applied atomic.Int64
	slow    atomic.Bool // Apply takes a second
	wrong   atomic.Bool // the results differ from the other nodes' results
}

var errNotTwoBytes = errors.New("repeater: want two bytes")

func (r *repeater) Apply(e coterie.Entry) []byte {
	if r.slow.Load() {
		time.Sleep(time.Second)
	}
	r.applied.Add(1)
	result := bytes.Repeat(e.Command, r.bytes/2)
	if r.wrong.Load() {
		result[0]++
	}
	return result
}

func (*repeater) CheckCommand(command []byte) error {
	if len(command) != 2 {
		return errNotTwoBytes
	}
	return nil
}

func (*repeater) Query([]byte) ([]byte, error)             { return nil, errors.ErrUnsupported }
func (*repeater) Restore(io.Reader) error                  { return errors.ErrUnsupported }
func (*repeater) Snapshot() (func(io.Writer) error, error) { return nil, errors.ErrUnsupported }

// forwardLane counts the forwarded calls or responses that a node sends. Each takes laneDelay.
type forwardLane struct {
	coterie.Transport
	messages, bytes atomic.Int64
}

const laneDelay = 5 * time.Millisecond

func (l *forwardLane) Send(to coterie.NodeID, payload []byte) error {
	l.messages.Add(1)
	l.bytes.Add(int64(len(payload)))
	time.AfterFunc(laneDelay, func() { _ = l.Transport.Send(to, payload) })
	return nil
}

type forwardingNode struct {
	*raft.Node
	machine *repeater
	lane    *forwardLane
}

// startForwarding starts two voters, and a third member for the callers.
func startForwarding(t *testing.T, resultBytes int, witness bool, driver consensus.Config) (leader, follower forwardingNode) {
	core, calls := transport.NewNetwork(transport.NetworkConfig{}), transport.NewNetwork(transport.NetworkConfig{})
	cfg := raft.Config{Voters: map[coterie.NodeID]string{"a": "", "b": "", "c": ""}, Driver: driver}
	if witness {
		delete(cfg.Voters, "c")
		cfg.Witnesses = map[coterie.NodeID]string{"c": ""}
	}
	var nodes []forwardingNode
	for _, cfg.ID = range []coterie.NodeID{"a", "b", "c"} {
		link := core.Join(cfg.ID)
		n := forwardingNode{machine: &repeater{bytes: resultBytes}, lane: &forwardLane{Transport: calls.Join(cfg.ID)}}
		cfg.StateMachine, cfg.Transport, cfg.Driver.Forward = n.machine, link, n.lane
		cfg.Journal, cfg.Snapshots = new(host.MemoryJournal), new(host.MemorySnapshots)
		var err error
		n.Node, err = raft.Start(cfg)
		require.NoError(t, err)
		t.Cleanup(func() {
			n.machine.slow.Store(false)
			assert.NoError(t, errors.Join(n.Close(), link.Close(), n.lane.Close()))
		})
		nodes = append(nodes, n)
	}
	time.Sleep(10 * time.Second)
	i := slices.IndexFunc(nodes, func(n forwardingNode) bool { return n.Status().Leader == n.Status().ID })
	leader = nodes[i]
	return leader, slices.Delete(nodes, i, i+1)[1]
}

func (n forwardingNode) proposeNumber(ctx context.Context, p *consensus.Proposer, number int) error {
	command := binary.BigEndian.AppendUint16(nil, uint16(number))
	result, err := p.Propose(ctx, command)
	if err == nil && !bytes.Equal(result, bytes.Repeat(command, n.machine.bytes/2)) {
		return errors.New("wrong result")
	}
	return err
}

func inCrowd(call func(number int)) {
	var all sync.WaitGroup
	for i := range crowdSize {
		all.Go(func() { call(i) })
	}
	all.Wait()
}

func TestLongResultsAtAFollower(t *testing.T) {
	for name, c := range map[string]struct {
		slow, wrong, witness bool
		evicting             bool // each caller has a session, and the table holds one result
		fromLeader           bool
		timeout              time.Duration
	}{
		"own results":                {timeout: time.Second},
		"evicted sessions":           {evicting: true, timeout: time.Minute},
		"lagging":                    {slow: true, fromLeader: true, timeout: 140 * time.Millisecond},
		"lagging, evicted sessions":  {slow: true, evicting: true, timeout: time.Minute},
		"different results":          {wrong: true, fromLeader: true, timeout: time.Second},
		"a witness, evicted session": {witness: true, evicting: true, fromLeader: true, timeout: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var driver consensus.Config
				if c.evicting {
					driver.MaxSessionBytes = longResult
				}
				leader, follower := startForwarding(t, longResult, c.witness, driver)
				follower.machine.slow.Store(c.slow)
				follower.machine.wrong.Store(c.wrong)
				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				defer cancel()
				shared := consensus.NewProposer(follower)
				inCrowd(func(i int) {
					p := shared
					if c.evicting {
						p = consensus.NewProposer(follower)
					}
					assert.NoError(t, follower.proposeNumber(ctx, p, i))
				})
				require.EqualValues(t, crowdSize, leader.machine.applied.Load())
				if sent := leader.lane.bytes.Load() / longResult; c.fromLeader {
					require.EqualValues(t, crowdSize, sent)
				} else if !c.evicting {
					require.Less(t, sent, int64(crowdSize/4))
				}
			})
		})
	}
}

func TestCallersAtAFollowerShareTheirMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rounds = 20
		leader, follower := startForwarding(t, 2, false, consensus.Config{})
		p := consensus.NewProposer(follower)
		inCrowd(func(i int) {
			for round := range rounds {
				assert.NoError(t, follower.proposeNumber(t.Context(), p, i*rounds+round))
			}
		})
		require.EqualValues(t, crowdSize*rounds, leader.machine.applied.Load())
		require.Less(t, follower.lane.messages.Load(), int64(crowdSize*rounds/2))
	})
}

func TestCallsAtAFixedRateTakeOneRoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, follower := startForwarding(t, 2, false, consensus.Config{})
		p := consensus.NewProposer(follower)
		require.NoError(t, follower.proposeNumber(t.Context(), p, 0))
		inCrowd(func(i int) {
			time.Sleep(time.Duration(i) * laneDelay / 12) // 24 calls are in progress
			began := time.Now()
			assert.NoError(t, follower.proposeNumber(t.Context(), p, i))
			assert.Equal(t, 2*laneDelay, time.Since(began))
		})
	})
}

func TestForwardedCommandsFailAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, follower := startForwarding(t, 2, false, consensus.Config{})
		p := consensus.NewProposer(follower)
		require.NoError(t, follower.proposeNumber(t.Context(), p, 0))
		hasty, cancel := context.WithTimeout(t.Context(), laneDelay*3/2)
		defer cancel()
		inCrowd(func(i int) {
			switch i % 3 {
			case 0:
				_, err := p.Propose(t.Context(), []byte("x"))
				assert.ErrorIs(t, err, errNotTwoBytes)
				assert.NotErrorIs(t, err, coterie.ErrUnknownOutcome)
			case 1:
				err := follower.proposeNumber(hasty, p, i)
				assert.ErrorIs(t, err, context.DeadlineExceeded)
				assert.ErrorIs(t, err, coterie.ErrUnknownOutcome)
			default:
				assert.NoError(t, follower.proposeNumber(t.Context(), p, i))
			}
		})
	})
}

func TestCloseEndsACrowdAtAFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, follower := startForwarding(t, 2, false, consensus.Config{})
		p := consensus.NewProposer(follower)
		require.NoError(t, follower.proposeNumber(t.Context(), p, 0))
		time.AfterFunc(laneDelay*3/2, func() { assert.NoError(t, follower.Close()) })
		inCrowd(func(i int) {
			err := follower.proposeNumber(t.Context(), p, i)
			assert.ErrorIs(t, err, coterie.ErrClosed)
			assert.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		})
	})
}

func TestLaggingFollowerGetsLaterResultsInOneRoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, follower := startForwarding(t, longResult/5, false, consensus.Config{})
		follower.machine.slow.Store(true)
		p := consensus.NewProposer(follower)
		late := 0
		for range 6 {
			began := time.Now()
			inCrowd(func(i int) { assert.NoError(t, follower.proposeNumber(t.Context(), p, i)) })
			if time.Since(began) > 2*laneDelay {
				late++
			}
			time.Sleep(6 * time.Second)
		}
		require.LessOrEqual(t, late, 2, "one round opens the session, and one finds the lag")
	})
}

func TestFollowerKeepsItsResultsWhenTheLeaderLeaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, follower := startForwarding(t, 3*longResult, false, consensus.Config{})
		s, err := follower.NewSession(t.Context())
		require.NoError(t, err)
		follower.machine.slow.Store(true)
		time.AfterFunc(3*laneDelay, func() { // the receipts have arrived
			follower.machine.slow.Store(false)
			assert.NoError(t, errors.Join(leader.EndSession(t.Context(), s.ID()), leader.Close()))
		})
		inCrowd(func(int) {
			_, err := s.Propose(t.Context(), []byte("ok"))
			assert.NoError(t, err)
		})
	})
}

// The callers wait for the first response of the leader, as they would for a saturated link.
func TestCallerWithdrawsACommandThatHasNotLeftTheFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, follower := startForwarding(t, 2, false, consensus.Config{})
		session, err := leader.OpenSession(t.Context())
		require.NoError(t, err)
		hasty, cancel := context.WithTimeout(t.Context(), laneDelay)
		defer cancel()
		inCrowd(func(i int) {
			ctx := []context.Context{t.Context(), hasty}[i%2]
			_, err := follower.ProposeAs(ctx, consensus.Tag{Session: session, Seq: uint64(i + 1), Low: 1}, []byte("ok"))
			assert.ErrorIs(t, err, ctx.Err())
			assert.NotErrorIs(t, err, coterie.ErrUnknownOutcome)
		})
		require.EqualValues(t, crowdSize/2, leader.machine.applied.Load())
	})
}
