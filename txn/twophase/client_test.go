package twophase

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/txn"
)

// puppet is node p, played by the test, beside the real node c.
type puppet struct {
	t    *testing.T
	c    *site
	port coterie.Transport

	mu    sync.Mutex
	inbox []message
}

func withPuppet(t *testing.T, f func(t *testing.T, p *puppet)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		net := transport.NewNetwork(transport.NetworkConfig{})
		p := &puppet{t: t, c: newSite(t, net, "c"), port: net.Join("p")}
		defer p.port.Close()
		defer p.c.stop()
		p.port.Receive(func(_ coterie.NodeID, payload []byte) {
			if m, err := decodeMessage(payload); err == nil {
				p.mu.Lock()
				defer p.mu.Unlock()
				p.inbox = append(p.inbox, m)
			}
		})
		f(t, p)
	})
}

// received waits until c is idle, and returns its messages since the last call.
func (p *puppet) received() []message {
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	inbox := p.inbox
	p.inbox = nil
	return inbox
}

// send returns the messages with which c reacts to a payload.
func (p *puppet) send(payload []byte) []message {
	p.t.Helper()
	p.received()
	require.NoError(p.t, p.port.Send("c", payload))
	return p.received()
}

// run starts a transaction of c and p in the background.
func (p *puppet) run(work time.Duration) {
	go func() {
		_ = p.c.node.Run(p.t.Context(), []coterie.NodeID{"c", "p"}, func(_ context.Context, id txn.ID) error {
			p.c.Add(id)
			time.Sleep(work)
			return nil
		})
	}()
	synctest.Wait()
}

func TestNodeTellsItsIncarnationOnlyWhenAskedForIt(t *testing.T) {
	withPuppet(t, func(t *testing.T, p *puppet) {
		question := about(kindInquire, "c", 1, 0)
		responses := p.send(question)
		require.Len(t, responses, 1)
		require.Equal(t, about(kindIncarnation, "c", 1, 1), responses[0].encode())

		rejected := p.c.node.Metrics().Rejected
		for name, payload := range map[string][]byte{
			"one byte":            {format},
			"newer format":        append([]byte{formatTimed + 1}, question[1:]...),
			"no ID":               (&message{kind: kindInquire}).encode(),
			"another node":        about(kindInquire, "d", 1, 0),
			"a later transaction": (&message{kind: kindInquire, id: "c/1/1"}).encode(),
		} {
			require.Empty(t, p.send(payload), name)
			rejected++
			require.Equal(t, rejected, p.c.node.Metrics().Rejected, name)
		}
	})
}

// A delayed response may come from before a restart of the participant.
func TestDelayedAnswerDoesNotReplaceTheIncarnation(t *testing.T) {
	withPuppet(t, func(t *testing.T, p *puppet) {
		answer := func(question, incarnation uint64) []message {
			return p.send(about(kindIncarnation, "p", question, incarnation))
		}
		for question := range uint64(2) {
			p.run(0)
			prepares := answer(question+1, 7)
			require.Len(t, prepares, 1)
			require.Equal(t, []uint64{1, 7}, prepares[0].work)
			p.send((&message{kind: kindVote, id: prepares[0].id, vote: txn.No}).encode())
		}
		answer(2, 6)
		answer(1, 6)

		p.run(0) // without a response, Run takes the last known incarnation
		time.Sleep(time.Second)
		messages := p.received()
		require.Equal(t, []uint64{1, 7}, messages[len(messages)-1].work)
	})
}

func TestStatusTellsWhenTheWorkAndTheVotingBegan(t *testing.T) {
	withPuppet(t, func(t *testing.T, p *puppet) {
		requirePhase := func(phase Phase) {
			t.Helper()
			synctest.Wait()
			s, err := p.c.node.Status(t.Context())
			require.NoError(t, err)
			require.Len(t, s.Coordinating, 1)
			require.Equal(t, phase, s.Coordinating[0].Phase)
			require.Zero(t, time.Since(s.Coordinating[0].Since))
		}
		time.Sleep(time.Minute)
		p.run(time.Minute) // the work takes longer than PrepareTimeout
		p.send(about(kindIncarnation, "p", 1, 1))
		requirePhase(Working)
		time.Sleep(time.Minute)
		requirePhase(Voting)
	})
}

// stamping is a resource that proposes a time, and reports the commit time.
type stamping struct {
	*forgetful
	proposal   clock.Timestamp
	commitTime chan clock.Timestamp
}

func (s stamping) ProposeTime(context.Context, txn.ID) (clock.Timestamp, error) {
	return s.proposal, nil
}

func (s stamping) SetCommitTime(_ context.Context, _ txn.ID, at clock.Timestamp) error {
	s.commitTime <- at
	return nil
}

func TestTimedCommitReachesTheResourceAndFinishes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		port := transport.NewNetwork(transport.NetworkConfig{}).Join("c")
		defer port.Close()
		r := stamping{&forgetful{work: map[txn.ID]int{}}, clock.Timestamp{Time: 9}, make(chan clock.Timestamp, 1)}
		c, err := Start(Config{ID: "c", Transport: port, Journal: &host.MemoryJournal{}, Resource: r})
		require.NoError(t, err)
		defer c.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		at, err := c.RunTimed(ctx, []coterie.NodeID{"c"}, func(_ context.Context, id txn.ID) error { r.Add(id); return nil })
		require.NoError(t, err)
		require.Equal(t, r.proposal, at)
		require.NoError(t, c.Settle(ctx))
		require.Equal(t, at, <-r.commitTime)
	})
}
