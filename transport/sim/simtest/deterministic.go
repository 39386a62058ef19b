package simtest

import (
	"bytes"
	"fmt"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/sim"
)

// TB is the part of testing.TB, and of *rapid.T, that RequireDeterministic needs.
type TB interface {
	Helper()
	Fatalf(format string, args ...any)
}

// RequireDeterministic calls run twice and fails the test if the two runs differ. Each call gets a Trace of its own, which
// run must put into Config.Trace. An empty trace fails too, because the run did not use it.
// The function run must not replace Trace.OnSend.
//
// It compares the lines of the two traces, and then every byte of every message. That includes the bytes that a
// Core's Describe leaves out, and the messages that Trace.Limit drops. A message must therefore not encode a map in
// iteration order, as encoding/gob does.
//
// It cannot see these differences:
//
//   - The bytes of saved records and snapshots, until they change a message or an event. Let the run restart its nodes.
//   - The parts of an event that are behind a pointer, or that its String method leaves out.
//   - Events among the entries that Trace.Limit drops, and messages to nodes that the world does not have.
//   - A choice that is the same twice by chance, such as the order of a small map, or the real time in whole seconds.
func RequireDeterministic(t TB, run func(trace *sim.Trace)) {
	t.Helper()
	var texts [2]bytes.Buffer
	var sent [2]messages
	for i := range texts {
		trace := &sim.Trace{OnSend: sent[i].add}
		run(trace)
		if trace.Len() == 0 {
			t.Fatalf("simtest: the trace is empty; the run must put it into sim.Config.Trace")
		}
		if err := trace.WriteJSON(&texts[i]); err != nil {
			t.Fatalf("simtest: %v", err)
		}
	}
	requireSameLines(t, texts[0].Bytes(), texts[1].Bytes())
	requireSameMessages(t, &sent[0], &sent[1])
}

func requireSameLines(t TB, first, second []byte) {
	t.Helper()
	a, b := bytes.SplitAfter(first, []byte("\n")), bytes.SplitAfter(second, []byte("\n"))
	a, b = a[:len(a)-1], b[:len(b)-1] // after the last newline is nothing
	for i := range min(len(a), len(b)) {
		if !bytes.Equal(a[i], b[i]) {
			t.Fatalf("simtest: the same run gave two traces; they differ in line %d:\n%s%s", i+1, a[i], b[i])
		}
	}
	if len(a) != len(b) {
		t.Fatalf("simtest: the same run gave traces of %d and %d lines, one the beginning of the other", len(a), len(b))
	}
}

type message struct {
	at       time.Duration
	from, to coterie.NodeID
	payload  []byte
}

// messages holds the messages of one run.
type messages struct {
	sums      []uint64  // the checksum of each payload
	kept      []message // copies of the first messages, for the text of a failure
	keptBytes int
}

// A long run keeps only checksums after maxKeptBytes. Each copy counts as its payload plus keptOverhead.
const (
	maxKeptBytes = 16 << 20
	keptOverhead = 64
)

// add reads the payload at once, because a Core that breaks the rules may overwrite it later.
func (m *messages) add(at time.Duration, from, to coterie.NodeID, payload []byte) {
	m.sums = append(m.sums, xxhash.Sum64(payload))
	if m.keptBytes < maxKeptBytes {
		m.keptBytes += len(payload) + keptOverhead
		m.kept = append(m.kept, message{at, from, to, bytes.Clone(payload)})
	}
}

func requireSameMessages(t TB, a, b *messages) {
	t.Helper()
	for i := range min(len(a.sums), len(b.sums)) {
		if a.sums[i] == b.sums[i] {
			continue
		}
		detail := ""
		if i < min(len(a.kept), len(b.kept)) {
			detail = difference(a.kept[i], b.kept[i])
		}
		t.Fatalf("simtest: the same run sent different bytes in message %d%s", i+1, detail)
	}
}

// difference shows two payloads around the first byte in which they differ.
func difference(a, b message) string {
	const around = 24
	at := 0
	for at < min(len(a.payload), len(b.payload)) && a.payload[at] == b.payload[at] {
		at++
	}
	start := max(at-around, 0)
	excerpt := func(p []byte) []byte { return p[start:min(at+around, len(p))] }
	return fmt.Sprintf(", from %s to %s at %v; they differ at offset %d. From offset %d:\n%q\n%q",
		a.from, a.to, a.at, at, start, excerpt(a.payload), excerpt(b.payload))
}
