package epaxos

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
)

func samples() (payloads [][]byte) {
	b := &batch{initial: vector{1, 0, 2}, barrier: true, incarnation: 3, oldest: 4, commands: []Command{
		{Data: []byte("x")}, {Data: []byte("y"), Read: true}, {ID: 9, Data: []byte("z"), once: true},
	}}
	b.encode(3)
	for k := range kindSnapshot + 1 {
		m := message{
			kind: k, id: instanceID{p2, 1}, state: state{phase: accepted, promised: 7, voted: 4, deps: vector{1, 0, 300}, batch: b},
			rivals: []instanceID{{p3, 5}}, base: base{vector{5, 6, 7}, vector{1, 2, 3}},
			file: consensus.Snapshot{Name: "s", Size: 8, Checksum: 9},
		}
		payloads = append(payloads, m.encode())
	}
	return payloads
}

func uniqueSample() []byte {
	b := &batch{initial: vector{1, 0, 2}, incarnation: 3, unique: 1<<62 + 5, commands: []Command{{Data: []byte("x")}}}
	b.encode(1)
	return (&message{kind: kindPreAccept, id: instanceID{p2, 1}, state: state{batch: b}}).encode()
}

func TestFormatsAreGolden(t *testing.T) {
	s := newScript(t, 3)
	first := s.journals[p1][0] // the roster before any handshake
	swarmtest.RequireGolden(t, "messages.golden", s.cores[p1], append(samples(), first))
	swarmtest.RequireGolden(t, "unique.golden", s.cores[p1], [][]byte{uniqueSample()})
	sessions := []results{{}, {incarnation: 2, kept: []keptResult{{7, []byte("ok")}}}}
	swarmtest.RequireGolden(t, "sessions.golden", nil, [][]byte{encodeSessions(sessions)})
	read, err := readSessions(bytes.NewReader(encodeSessions(sessions)), 2)
	require.NoError(t, err)
	require.Equal(t, sessions, read)
}

func TestMalformedInputChangesNothing(t *testing.T) {
	s := newScript(t, 3)
	c := s.cores[p1]
	var newer *coterie.FormatError
	for _, payload := range append(samples(), uniqueSample()) {
		for length := range payload {
			require.Error(t, s.forge(payload[:length]))
		}
		payload[0] = formatUnique + 1
		require.ErrorAs(t, s.forge(payload), &newer)
		require.ErrorAs(t, c.Replay(payload), &newer)
	}
	_, err := readSessions(bytes.NewReader(bytes.Repeat([]byte{2}, 9)), 3)
	require.ErrorAs(t, err, &newer)
	require.True(t, c.out.Empty())
	require.Zero(t, c.Metrics())
}

// FuzzDecoders checks that no input makes a decoder panic, and that a decoded message can be encoded again.
func FuzzDecoders(f *testing.F) {
	for _, payload := range append(samples(), uniqueSample()) {
		f.Add(payload)
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		readSessions(bytes.NewReader(payload), 3)
		var m, again message
		if m.decode(payload, 3) == nil {
			require.NoError(t, again.decode(m.encode(), 3))
			require.Equal(t, m, again)
		}
		s := newScript(t, 3)
		s.cores[p3].Replay(payload)
		s.propose(p1, "x")
		s.forge(payload)
		s.flush(p1)
	})
}
