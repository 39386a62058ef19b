package dgc

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/internal/link"
)

// blob is the object of a script. At first its owner has the only root.
var blob = ID{"a", 1}

const scriptMaxBytes = 4096

type message struct {
	from coterie.NodeID
	coterie.Envelope
}

// script runs Timestamped nodes, and lets a test choose the order of the messages.
type script struct {
	t                *testing.T
	restart, compact bool // the node does so after each of its steps
	cores            map[coterie.NodeID]*Core
	journals         map[coterie.NodeID][][]byte
	freed            int
}

func newScript(t *testing.T) *script {
	s := &script{t: t, cores: map[coterie.NodeID]*Core{}, journals: map[coterie.NodeID][][]byte{}}
	for _, id := range members {
		s.start(id)
	}
	s.do("a", func(c *Core) error { c.Create(); return nil })
	return s
}

// play runs a script in three ways. The script must free the object once, and nothing may remain.
func play(t *testing.T, steps func(*testing.T, *script)) {
	for _, mode := range []string{"running", "restart", "compaction"} {
		t.Run(mode, func(t *testing.T) {
			s := newScript(t)
			s.restart, s.compact = mode != "running", mode == "compaction"
			steps(t, s)
			require.Equal(t, 1, s.freed)
			for id, c := range s.cores {
				require.Empty(t, c.references, id)
				require.Zero(t, c.waitingBytes, id)
				require.Zero(t, c.links.Bytes(), id)
				for _, o := range c.objects {
					require.Empty(t, o.holders)
				}
			}
		})
	}
}

func (s *script) start(id coterie.NodeID) {
	c, err := NewCore(Config{ID: id, Members: members, Method: Timestamped, MaxBytes: scriptMaxBytes})
	require.NoError(s.t, err)
	for _, record := range s.journals[id] {
		require.NoError(s.t, c.Replay(record))
	}
	s.cores[id] = c
}

func (s *script) do(id coterie.NodeID, f func(*Core) error) (sent []message) {
	require.NoError(s.t, f(s.cores[id]))
	ready := s.cores[id].Ready()
	for _, e := range ready.Send {
		sent = append(sent, message{id, e})
	}
	for _, e := range ready.Events {
		if _, ok := e.(Freed); ok {
			s.freed++
		}
	}
	if s.journals[id] = append(s.journals[id], ready.Save...); s.compact {
		s.journals[id] = [][]byte{savedTable(s.cores[id])}
	}
	if s.restart {
		s.start(id)
	}
	return sent
}

func (s *script) send(from, to coterie.NodeID) []message {
	return s.do(from, func(c *Core) error { return c.Send(to, blob, nil) })
}

func (s *script) drop(id coterie.NodeID) []message {
	return s.do(id, func(c *Core) error { return c.Drop(blob) })
}

// deliver returns the messages that the receivers send.
func (s *script) deliver(messages []message) (sent []message) {
	for _, m := range messages {
		sent = append(sent, s.do(m.To, func(c *Core) error { return c.Step(time.Time{}, m.from, m.Payload) })...)
	}
	return sent
}

// settle delivers the messages and all their consequences.
func (s *script) settle(messages []message) {
	for len(messages) > 0 {
		messages = s.deliver(messages)
	}
}

func TestReferenceInFlightOutlivesTheDropOfItsSender(t *testing.T) {
	play(t, func(t *testing.T, s *script) {
		s.settle(s.send("a", "b"))
		s.settle(s.drop("a"))
		copied := s.send("b", "c")
		s.settle(s.drop("b"))
		require.Zero(t, s.freed, "the copy is in flight")
		responses := s.deliver(copied)
		hold, acknowledgement := responses[:1], responses[1:]
		s.settle(acknowledgement)
		require.Zero(t, s.freed, "the owner has not heard from c")
		s.settle(hold)
		require.Zero(t, s.freed)
		s.settle(s.drop("c"))
	})
}

func TestLateDropDoesNotCancelANewerAcquisition(t *testing.T) {
	play(t, func(t *testing.T, s *script) {
		s.settle(s.send("a", "b"))
		late := s.drop("b")
		s.settle(s.send("a", "b"))
		s.settle(s.drop("a"))
		s.settle(late)
		require.Zero(t, s.freed)
		s.settle(s.drop("b"))
	})
}

func TestDropThatOvertakesItsAcquisitionLeavesNoHolder(t *testing.T) {
	play(t, func(_ *testing.T, s *script) {
		late := s.deliver(s.send("a", "b"))
		s.settle(s.drop("b"))
		s.settle(s.drop("a"))
		s.settle(late)
	})
}

func TestLateDropOfAForgottenObjectIsAcknowledged(t *testing.T) {
	play(t, func(t *testing.T, s *script) {
		s.settle(s.send("a", "b"))
		late := s.drop("b")
		s.settle(s.send("a", "b"))
		s.settle(slices.Concat(s.drop("a"), s.drop("b")))
		s.do("a", func(c *Core) error { return c.Forget(blob) })
		s.settle(late)
		require.Empty(t, s.cores["a"].objects)
	})
}

func TestCopiesAreBoundedWhileTheOwnerIsDown(t *testing.T) {
	testsize.Long(t)
	testsize.OneGoroutine(t)
	play(t, func(t *testing.T, s *script) {
		s.settle(s.send("a", "b"))
		var reports []message
		for range scriptMaxBytes/link.Overhead + 1 {
			responses := s.deliver(s.send("b", "c"))
			s.settle(responses[1:])
			reports = slices.Concat(reports, responses[:1], s.drop("c"))
		}
		require.ErrorIs(t, s.cores["b"].Send("c", blob, nil), coterie.ErrOverloaded)
		s.settle(reports)
		require.Len(t, s.cores["a"].objects[blob].holders, len(members))
		s.settle(slices.Concat(s.drop("a"), s.drop("b")))
	})
}

func TestFormatOfReports(t *testing.T) {
	s := newScript(t)
	hold, drop := s.deliver(s.send("a", "b")), s.drop("b")
	unpin := s.deliver(slices.Concat(hold, drop))
	testkit.EqualGolden(t, "format-1-reports.golden", fmt.Appendf(nil, "%x\n%x\n%x\n%x\n%x\n",
		hold[0].Payload, drop[0].Payload, unpin[0].Payload, savedTable(s.cores["a"]), savedTable(s.cores["b"])))
}

func TestTimestampedRejectsMessagesThatDoNotFit(t *testing.T) {
	c, _ := sample(Timestamped)
	before := savedTable(c)
	for name, m := range map[string]operation{
		"copy of an unknown owner":    {kind: msgCopy, id: ID{"z", 1}},
		"hold with an unknown sender": {kind: msgHold, id: blob, peer: "z"},
		"hold of an unknown object":   {kind: msgHold, id: ID{"a", 2}, peer: "b"},
		"drop at another owner":       {kind: msgDrop, id: ID{"b", 1}},
		"unpin by another node":       {kind: msgUnpin, id: blob},
		"unpin without a reference":   {kind: msgUnpin, id: ID{"b", 1}},
		"message of another method":   {kind: msgAsk, id: blob},
	} {
		require.ErrorIs(t, c.onMessage("b", m.append(nil)), wire.ErrMalformed, name)
		require.Equal(t, before, savedTable(c), name)
	}
}
