package ot

import (
	"strings"
	"testing"

	"github.com/coterie-go/coterie"
)

func BenchmarkCompose(b *testing.B) {
	first, next := Insert(10, "a"), Insert(11, "b")
	b.ReportAllocs()
	for b.Loop() {
		first.Compose(next)
	}
}

// BenchmarkCommand encodes and applies one keystroke that is ten revisions behind, in a text of 10,000 characters.
func BenchmarkCommand(b *testing.B) {
	s := write(write(new(Server), Insert(0, strings.Repeat("x", 10_000))), make([]Op, 10)...)
	s.Apply(coterie.Entry{Command: s.Upgrade()})
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		e := Edit{ID: string('a' + rune(i%26)), Rev: s.rev - 10, Op: Replace(i%100*100, 1, "y")}
		s.Apply(coterie.Entry{Command: must(encode(e))})
	}
	if s.Doc().Rev != uint64(11+b.N) {
		b.Fatal("an edit was rejected")
	}
}
