package protocols

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/callopt"
)

// callTap counts the payloads on the lane of the forwarded calls, and drops one of them on request.
type callTap struct {
	payloads, bytes atomic.Int64
	lost            atomic.Int64 // the value of payloads at the lost payload
}

type tappedLink struct {
	coterie.Transport
	tap *callTap
}

func (l tappedLink) Send(to id, payload []byte) error {
	if payload[0] == 0xf6 && l.tap.payloads.Add(1) == l.tap.lost.Load() {
		return nil
	}
	err := l.Transport.Send(to, payload)
	if payload[0] == 0xf6 && err == nil {
		l.tap.bytes.Add(int64(len(payload)))
	}
	return err
}

// tapCalls must precede the start of the nodes.
func (c *cluster) tapCalls() *callTap {
	tap := new(callTap)
	c.wrap = func(t coterie.Transport) coterie.Transport { return tappedLink{t, tap} }
	return tap
}

// timed returns the time of a successful write.
func (c *cluster) timed(p *consensus.Proposer, size int) time.Duration {
	began := time.Now()
	_, err := p.Propose(c.within(time.Minute), make([]byte, size))
	assert.NoError(c, err)
	return time.Since(began)
}

// The first write of a follower opens a session of package rpc and a session of the replicas. So it has six payloads.
func TestEachLostPayloadOfAForwardedWriteCostsMilliseconds(t *testing.T) {
	for lost := range int64(6) {
		onEach(t, both, "abc", func(c *cluster) {
			tap := c.tapCalls()
			leader, followers := c.begin()
			tap.lost.Store(lost + 1)
			assert.Less(c, c.timed(c.proposer(followers[0]), 1), 100*time.Millisecond, "payload %d is lost", lost+1)
			assert.Greater(c, tap.payloads.Load(), int64(6))
			c.requireCount(leader, 2)
		})
	}
}

func TestLossyLinksKeepTheWritesOfAFollowerFast(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		c.jitter = time.Millisecond
		leader, followers := c.begin()
		c.mu.Lock()
		c.loss = 0.01
		c.mu.Unlock()
		proposer := c.proposer(followers[0])
		took := make([]time.Duration, 1000)
		for i := range took {
			took[i] = c.timed(proposer, 1)
		}
		slices.Sort(took)
		assert.Less(c, took[990], 100*time.Millisecond)
		c.requireCount(leader, 1001)
	})
}

func TestSlowCommitsCauseNoFurtherPayloads(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		tap := c.tapCalls()
		_, followers := c.begin()
		c.syncTime.Store(int64(150 * time.Millisecond))
		proposer := c.proposer(followers[0])
		for range 5 { // the follower measures the commits
			c.timed(proposer, 1)
		}
		before := tap.payloads.Load()
		for range 20 {
			c.timed(proposer, 1)
		}
		assert.EqualValues(c, 2*20, tap.payloads.Load()-before)
	})
}

func TestStuckCommandIsAskedForEverMoreRarely(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		tap := c.tapCalls()
		var stuck atomic.Bool
		c.applying = func(coterie.Entry) {
			if stuck.Load() {
				time.Sleep(10 * time.Second)
			}
		}
		_, followers := c.begin()
		proposer := c.proposer(followers[0])
		c.timed(proposer, 1)
		stuck.Store(true)
		before := tap.payloads.Load()
		assert.Less(c, c.timed(proposer, 1), 10*time.Second+10*time.Millisecond, "the response is not missed")
		assert.Less(c, tap.payloads.Load()-before, int64(50))
	})
}

// Fragments take many round trips, and short payloads overtake them. That is no loss.
func TestFragmentsOfAForwardedCallTravelOnce(t *testing.T) {
	for _, load := range []struct{ callers, command, result int }{{12, 20 << 10, 0}, {1, 1, 240 << 10}} {
		onEach(t, both, "abc", func(c *cluster) {
			tap := c.tapCalls()
			c.limit = 2 << 10
			c.jitter = time.Microsecond
			c.delay = 20 * time.Millisecond
			_, followers := c.begin()
			proposer := c.proposer(followers[0])
			c.timed(proposer, 1)
			c.resultBytes.Store(int64(load.result))
			var callers sync.WaitGroup
			for range load.callers {
				callers.Go(func() { c.timed(proposer, load.command) })
			}
			callers.Wait()
			time.Sleep(time.Minute)
			assert.Less(c, tap.bytes.Load(), int64(260<<10), "%+v", load)
		})
	}
}

// slowLink takes a second for each MiB of a payload. Shorter payloads overtake it.
type slowLink struct{ coterie.Transport }

func (l slowLink) Send(to id, payload []byte) error {
	time.AfterFunc(time.Duration(len(payload))*time.Second>>20, func() { _ = l.Transport.Send(to, payload) })
	return nil
}

func TestOvertakenResultTravelsOnce(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		tap := new(callTap)
		c.wrap = func(t coterie.Transport) coterie.Transport { return tappedLink{slowLink{t}, tap} }
		_, followers := c.begin()
		proposer := c.proposer(followers[0])
		c.timed(proposer, 1)
		c.resultBytes.Store(1 << 20)
		assert.Less(c, c.timed(proposer, 1), 1100*time.Millisecond)
		assert.Less(c, tap.bytes.Load(), int64(1<<20+4<<10))
	})
}

// lateResponses delays each payload of over 1 KiB on the lane of the calls. Shorter payloads overtake it.
type lateResponses struct {
	coterie.Transport
	delay time.Duration
}

func (l lateResponses) Send(to id, payload []byte) error {
	if payload[0] != 0xf6 || len(payload) < 1<<10 {
		return l.Transport.Send(to, payload)
	}
	time.AfterFunc(l.delay, func() { _ = l.Transport.Send(to, payload) })
	return nil
}

func TestResponseJustBehindAnInquiryIsNotAskedForAgain(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		const delay = 28 * time.Millisecond // the inquiry leaves after 20 ms
		tap := new(callTap)
		c.wrap = func(t coterie.Transport) coterie.Transport { return tappedLink{lateResponses{t, delay}, tap} }
		_, followers := c.begin()
		proposer := c.proposer(followers[0])
		c.timed(proposer, 1)
		c.resultBytes.Store(8 << 10)
		assert.Equal(c, delay, c.timed(proposer, 1))
		assert.Less(c, tap.bytes.Load(), int64(9<<10))
	})
}

func TestOneCallAsksForAllWhenCommitsBecomeSlow(t *testing.T) {
	const callers = 200
	onEach(t, both, "abc", func(c *cluster) {
		tap := c.tapCalls()
		_, followers := c.begin()
		write := func() {
			_, err := c.nodes[followers[0]].Propose(callopt.Forward(c.Context()), make([]byte, 3<<10)) // such calls share no bundle
			assert.NoError(c, err)
		}
		write()
		c.syncTime.Store(int64(150 * time.Millisecond))
		before := tap.payloads.Load()
		var all sync.WaitGroup
		for range callers {
			all.Go(write)
		}
		all.Wait()
		assert.Less(c, tap.payloads.Load()-before, int64(2*callers+callers/2))
	})
}

// returnAlone restarts the leader on an empty disk, as the only voter. Meanwhile a follower writes 20 times.
func (c *cluster) returnAlone(leader id, proposer *consensus.Proposer) {
	c.stop(leader)
	delete(c.disks, leader)
	c.InitialMembers = []id{leader}
	c.syncTime.Store(int64(50 * time.Millisecond)) // calls also arrive before the new cluster has its identity
	var writers sync.WaitGroup
	for i := range 20 {
		writers.Go(func() {
			time.Sleep(time.Duration(i) * 20 * time.Millisecond)
			c.timed(proposer, 1)
		})
	}
	c.start(leader)
	writers.Wait()
}

func TestFollowerWritesNothingToALeaderThatReturnsAsAnotherCluster(t *testing.T) {
	onEach(t, both+" "+bareCores, "abc", func(c *cluster) {
		leader, followers := c.begin()
		proposer := c.proposer(followers[0])
		c.timed(proposer, 1)
		c.returnAlone(leader, proposer)
		c.requireCount(followers[0], 22)
	})
}

// The leader is wiped as soon as a node with an empty disk follows it. That node does not have the cluster's identity yet.
func TestNewFollowerWritesNothingToAnotherCluster(t *testing.T) {
	for _, bootstraps := range []bool{true, false} {
		onEach(t, both+" raft-core paxos-core", "abcde", func(c *cluster) {
			c.delay, c.jitter = 20*time.Millisecond, 1
			candidates, earlier := c.InitialMembers, uint64(0)
			if bootstraps {
				c.start(c.InitialMembers...)
			} else {
				_, followers := c.begin()
				candidates, earlier = followers[:1], 1
				c.wipe(candidates...)
			}
			follower, leader := c.awaitFollower(candidates)
			c.returnAlone(leader, c.proposer(follower))
			c.requireCount(follower, earlier+20)
		})
	}
}

func TestFollowerForwardsBeforeTheClusterHasItsIdentity(t *testing.T) {
	onEach(t, "raft-core paxos-core", "abc", func(c *cluster) { // a bare Core would ask for a dropped call after 2 s
		c.delay, c.jitter = 20*time.Millisecond, 1
		c.start(c.InitialMembers...)
		follower, _ := c.awaitFollower(c.InitialMembers)
		assert.Less(c, c.timed(c.proposer(follower), 1), time.Second)
	})
}

// awaitFollower returns within a millisecond after one of the nodes has begun to follow.
func (c *cluster) awaitFollower(ids []id) (follower, leader id) {
	for end := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		require.True(c, time.Now().Before(end), "no node follows")
		for _, n := range ids {
			if leader := c.nodes[n].Status().Leader; leader != "" && leader != n {
				return n, leader
			}
		}
	}
}

func TestForwardedCallsDoNotWaitForTheFollowersDisk(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		leader, followers := c.begin()
		c.disks[followers[0]].syncTime.Store(int64(200 * time.Millisecond))
		c.timed(c.proposer(leader), 1)
		began := time.Now()
		proposer := c.proposer(followers[0])
		for size := range 10 {
			c.timed(proposer, 1+size)
			time.Sleep(50 * time.Millisecond)
		}
		require.NoError(c, proposer.Close(c.Context()))
		assert.Equal(c, 10*50*time.Millisecond, time.Since(began))
	})
}

func TestFollowerRejectsATooLargeCommandItself(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		tap := c.tapCalls()
		_, followers := c.begin()
		_, err := call(c.proposer(followers[0]).Propose, 8<<20)
		require.ErrorContains(c, err, "Config.MaxCommandBytes")
		assert.Less(c, tap.bytes.Load(), int64(1<<10))
	})
}

func TestForwardedWriteWakesAQuietGroupWithoutALeader(t *testing.T) {
	onEach(t, "raft", "abc", func(c *cluster) {
		c.quiesce = time.Second
		leader, followers := c.begin()
		proposer := c.proposer(followers[0])
		c.timed(proposer, 1)
		time.Sleep(3 * time.Second)
		c.stop(leader)
		assert.Less(c, c.timed(proposer, 1), 10*time.Second)
	})
}

func TestRemovedFollowerForwardsNothing(t *testing.T) {
	onEach(t, "raft", "abc", func(c *cluster) {
		leader, followers := c.begin()
		removed := c.proposer(followers[0])
		c.timed(removed, 1)
		require.NoError(c, c.nodes[leader].(*raft.Node).Remove(c.within(time.Minute), followers[0]))
		time.Sleep(time.Second)
		_, err := call(removed.Propose, 1)
		require.ErrorIs(c, err, raft.ErrRemoved)
	})
}

func TestFollowerWithAFailedJournalTellsItsCallers(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		_, followers := c.begin()
		proposer := c.proposer(followers[0])
		c.timed(proposer, 1)
		c.disks[followers[0]].broken.Store(true)
		c.write()
		time.Sleep(time.Second)
		_, err := call(proposer.Propose, 1)
		assert.ErrorIs(c, err, errBrokenDisk)
		assert.ErrorIs(c, c.nodes[followers[0]].Close(), errBrokenDisk)
		assert.NoError(c, c.links[followers[0]].Close())
		delete(c.nodes, followers[0])
	})
}

type sizeError struct{ text string }

func (e *sizeError) Error() string { return e.text }

func TestCheckerGivesTheSameErrorAtEachNode(t *testing.T) {
	for _, text := range []string{"two bytes", strings.Repeat("long", 10<<10)} {
		onEach(t, both, "abc", func(c *cluster) {
			c.checkCommand = func(_ id, command []byte) error {
				if len(command) == 2 {
					return &sizeError{text}
				}
				return nil
			}
			c.begin()
			for _, n := range c.InitialMembers {
				proposer := c.proposer(n)
				var callers sync.WaitGroup
				for range 40 { // some share a bundle
					callers.Go(func() {
						_, err := call(proposer.Propose, 2)
						assert.ErrorAs(c, err, new(*sizeError))
						assert.EqualError(c, err, "consensus: command refused: "+text)
					})
				}
				callers.Wait()
			}
		})
	}
}

func TestLeadersCheckerDecides(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		var leader atomic.Value
		c.checkCommand = func(at id, command []byte) error {
			if len(command) == 2 || (len(command) == 3 && at != leader.Load()) {
				return fmt.Errorf("%s rejects it", at)
			}
			return nil
		}
		first, followers := c.begin()
		leader.Store(first)
		proposer := c.proposer(followers[0])
		_, err := call(proposer.Propose, 2)
		require.ErrorContains(c, err, string(first)+" rejects it")
		c.timed(proposer, 3)
	})
}

func TestEachCallerOfAProposerLearnsWhyThereIsNoLeader(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		c.start("a")
		proposer := c.proposer("a")
		errs := make([]error, 3)
		var callers sync.WaitGroup
		for i, f := range []func(context.Context, []byte) ([]byte, error){proposer.Propose, proposer.Propose, proposer.Read} {
			callers.Go(func() { _, errs[i] = f(c.within(time.Duration(3-i)*time.Second), nil) })
			time.Sleep(time.Millisecond)
		}
		callers.Wait()
		for _, err := range errs {
			require.ErrorIs(c, err, coterie.ErrNotLeader)
			require.ErrorIs(c, err, context.DeadlineExceeded)
			require.False(c, errors.Is(err, coterie.ErrUnknownOutcome))
			require.Equal(c, 1, strings.Count(err.Error(), "a majority of the members is running"), err.Error())
		}
	})
}
