package text_test

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload/textload"
)

// One operation types a whole document, with one Insert or Delete for each keystroke.
func BenchmarkEdit(b *testing.B) {
	for _, n := range []int{1000, 100_000} {
		b.Run(fmt.Sprintf("edits=%d", n), func(b *testing.B) {
			edits, end := textload.Typing(b, n)
			textload.ReplayEdits(b, edits, end)
		})
	}
}

// One operation merges the deltas of all keystrokes of a document at another replica.
func BenchmarkMerge(b *testing.B) {
	for _, n := range []int{1000, 100_000} {
		b.Run(fmt.Sprintf("edits=%d", n), func(b *testing.B) {
			edits, end := textload.Typing(b, n)
			textload.MergeEdits(b, edits, end)
		})
	}
}
