// Package textload holds the shared benchmark work of crdt/text.
package textload

import (
	"encoding/json"
	"math/rand/v2"
	"testing"

	"github.com/coterie-go/coterie/crdt/text"
	"github.com/coterie-go/coterie/internal/testkit/workload"
)

// Edit deletes Del characters at the position Pos of a text, and inserts Ins there.
type Edit struct {
	Pos, Del int
	Ins      string
}

// UnmarshalJSON reads the form of editing traces: [position, characters deleted, text inserted].
func (e *Edit) UnmarshalJSON(b []byte) error {
	return json.Unmarshal(b, &[]any{&e.Pos, &e.Del, &e.Ins})
}

// Apply makes the edit, and returns the delta of its last call.
func (e *Edit) Apply(doc *text.Text) (delta text.Delta, err error) {
	if e.Del > 0 {
		delta, err = doc.Delete("a", e.Pos, e.Del)
	}
	if e.Ins != "" && err == nil {
		delta, err = doc.Insert("a", e.Pos, e.Ins)
	}
	return delta, err
}

// Typing generates n keystrokes of one author, and returns the text that they end in.
func Typing(b *testing.B, n int) (edits []Edit, end string) {
	b.Helper()
	rng := rand.New(rand.NewPCG(1, 2))
	cursor := 0
	var doc text.Text
	for range n {
		if rng.IntN(40) == 0 || cursor > doc.Len() {
			cursor = rng.IntN(doc.Len() + 1)
		}
		e := Edit{Pos: cursor, Ins: string(rune('a' + rng.IntN(26)))}
		if cursor > 0 && rng.IntN(10) < 3 {
			e = Edit{Pos: cursor - 1, Del: 1}
		}
		_, err := e.Apply(&doc)
		workload.Check(b, err)
		cursor = e.Pos + len(e.Ins)
		edits = append(edits, e)
	}
	return edits, doc.String()
}

// ReplayEdits makes all edits on an empty text in each operation. It returns the last text, which must equal end.
func ReplayEdits(b *testing.B, edits []Edit, end string) (doc *text.Text) {
	b.Helper()
	b.ReportAllocs()
	for b.Loop() {
		doc = &text.Text{}
		for i := range edits {
			if _, err := edits[i].Apply(doc); err != nil {
				b.Fatal(err)
			}
		}
	}
	if doc.String() != end {
		b.Fatal("the edits end in another text")
	}
	workload.ReportEach(b, len(edits), "ns/edit")
	return doc
}

// MergeEdits merges the deltas of all edits into an empty text in each operation. The text must then equal end.
func MergeEdits(b *testing.B, edits []Edit, end string) {
	b.Helper()
	var local text.Text
	deltas := make([]text.Delta, len(edits))
	for i := range edits {
		var err error
		deltas[i], err = edits[i].Apply(&local)
		workload.Check(b, err)
	}
	var remote *text.Text
	b.ReportAllocs()
	for b.Loop() {
		remote = &text.Text{}
		for i := range deltas {
			if err := remote.Merge(deltas[i]); err != nil {
				b.Fatal(err)
			}
		}
	}
	if remote.String() != end {
		b.Fatal("the deltas end in another text")
	}
	workload.ReportEach(b, len(edits), "ns/edit")
}
