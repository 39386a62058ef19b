package primarytest

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/consensus/internal/primary"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// RequireSwarm runs the swarm, and checks that a seed fixes the run.
func RequireSwarm(t *testing.T, factory Factory) {
	t.Helper()
	simtest.Seeds(t, testsize.N(30, 1000), func(t *testing.T, seed uint64) { require.NoError(t, Swarm(seed, factory, nil)) })
	simtest.RequireDeterministic(t, func(trace *sim.Trace) { require.NoError(t, Swarm(2, factory, trace)) })
}

// Probe is the replica "c" of three. A test plays the other two.
type Probe struct {
	*primary.Replica
	Journal [][]byte
	Events  []any
	t       *testing.T
	others  map[coterie.NodeID]*primary.Replica // they only send a handshake, and put the messages of the test into envelopes
}

// NewProbe starts the replica from a journal.
func NewProbe(t *testing.T, factory Factory, journal [][]byte) *Probe {
	t.Helper()
	start := func(id coterie.NodeID, journal [][]byte) *primary.Replica {
		r, err := factory(primary.Config{ID: id, Members: []coterie.NodeID{"a", "b", "c"}, Seed: 1})
		require.NoError(t, err)
		for _, record := range journal {
			require.NoError(t, r.Replay(record))
		}
		r.Tick(time.Time{})
		return r
	}
	p := &Probe{Replica: start("c", journal), Journal: slices.Clone(journal), t: t}
	p.others = map[coterie.NodeID]*primary.Replica{"a": start("a", nil), "b": start("b", nil)}
	p.sendHandshake("a", "b")
	return p
}

// sendHandshake exchanges handshakes until the replica has recognised the others, and they have recognised it.
func (p *Probe) sendHandshake(ids ...coterie.NodeID) {
	pass := func(from, to coterie.NodeID, receiver *primary.Replica, sent []coterie.Envelope) {
		for _, e := range sent {
			if e.To == to && greeting.Is(e.Payload) {
				require.NoError(p.t, receiver.Step(time.Time{}, from, e.Payload))
			}
		}
	}
	for range 4 {
		sent := p.take()
		for _, id := range ids {
			pass("c", id, p.others[id], sent)
			pass(id, "c", p.Replica, p.others[id].Ready().Send)
		}
	}
	p.take()
	require.Equal(p.t, 1+len(ids), p.Roster.Trusted().Len())
}

// take ends a batch, keeps its records and events, and returns its messages.
func (p *Probe) take() []coterie.Envelope {
	ready := p.Ready()
	p.Journal, p.Events = append(p.Journal, ready.Save...), append(p.Events, ready.Events...)
	return ready.Send
}

// receive delivers a payload in the envelope of another replica.
func (p *Probe) receive(from coterie.NodeID, payload []byte) error {
	return p.Step(time.Time{}, from, p.others[from].Roster.Wrap(payload))
}

// Tell delivers a message, and returns the responses by their kinds.
func (p *Probe) Tell(from coterie.NodeID, m primary.Message) map[primary.Kind]primary.Message {
	require.NoError(p.t, p.receive(from, m.Encode()))
	return p.Flush(from)
}

// Flush ends a batch, and returns the messages to one node that wait for the sync.
func (p *Probe) Flush(to coterie.NodeID) map[primary.Kind]primary.Message {
	sent := map[primary.Kind]primary.Message{}
	for _, e := range p.take() {
		var m primary.Message
		if payload, _ := part.Unwrap(e.Payload); e.To == to && !e.Early && m.Decode(payload) == nil {
			sent[m.Kind] = m
		}
	}
	return sent
}

// Entries returns one entry for each view in the list.
func Entries(views ...uint64) (entries []consensus.Entry) {
	for _, view := range views {
		entries = append(entries, consensus.Entry{Term: view, Command: []byte("x")})
	}
	return entries
}

func samples(last primary.Kind) (payloads [][]byte) {
	for kind := range last + 1 {
		m := primary.Message{Kind: kind, View: 3, Normal: 2, Index: 1, Commit: 4, Start: 5, Round: 300, Entries: Entries(2, 3)}
		payloads = append(payloads, m.Encode())
	}
	return payloads
}

// RequireFormats pins the format of all kinds through the last, and checks that bad input is rejected and changes nothing.
func RequireFormats(t *testing.T, factory Factory, last primary.Kind) {
	t.Helper()
	p := NewProbe(t, factory, nil)
	swarmtest.RequireGolden(t, "messages.golden", p, samples(last))
	records := len(p.Journal)
	require.ErrorContains(t, p.receive("a", samples(last + 1)[last+1]), "not a message")
	for _, payload := range samples(last) {
		require.Error(t, p.receive("a", payload[:len(payload)-1]))
		require.Error(t, p.Step(time.Time{}, "stranger", payload))
		payload[0]++
		var newer *coterie.FormatError
		require.ErrorAs(t, p.receive("a", payload), &newer)
	}
	require.Empty(t, p.Flush("a"))
	require.Len(t, p.Journal, records)

	_, err := factory(primary.Config{ID: "z", Members: []coterie.NodeID{"a", "a"}, Timeout: -1})
	for _, field := range []string{"ID", "Members has", "Seed", "Timeout"} {
		require.ErrorContains(t, err, ": Config."+field)
	}
}

// Fuzz checks that no message and no record makes a backup panic.
func Fuzz(f *testing.F, factory Factory, last primary.Kind) {
	f.Helper()
	for _, payload := range samples(last) {
		f.Add(payload)
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		p := NewProbe(t, factory, nil)
		p.Tell("a", primary.Message{Kind: primary.Prepare, View: 3, Commit: 1, Entries: Entries(1, 3)})
		_ = p.receive("a", payload)
		p.Flush("a")
		require.NotEmpty(t, p.Describe(payload))
		_ = p.Replay(payload)
	})
}
