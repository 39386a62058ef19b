package hashring

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// BenchmarkTableChange measures one change of a default Table, and a whole build for comparison.
func BenchmarkTableChange(b *testing.B) {
	for _, n := range []int{2, 5, 20, 100, 1000} {
		nodes := names(n)
		changes := []struct {
			name  string
			apply func(*Table[string]) error
		}{
			{"add", func(t *Table[string]) error { return t.Add("new") }},
			{"remove", func(t *Table[string]) error { return t.Remove(nodes[1]) }},
			{"raise", func(t *Table[string]) error { return t.SetWeight(nodes[1], 2) }},
			{"lower", func(t *Table[string]) error { return t.SetWeight(nodes[1], 0.5) }},
			{"build", func(*Table[string]) error {
				_, err := NewTable(Config[string]{}, nodes...)
				return err
			}},
		}
		b.Run(fmt.Sprint("nodes=", n), func(b *testing.B) {
			table, err := NewTable(Config[string]{}, nodes...)
			require.NoError(b, err)
			for _, change := range changes {
				b.Run("change="+change.name, func(b *testing.B) {
					b.ReportAllocs()
					for b.Loop() {
						require.NoError(b, change.apply(table.Clone()))
					}
				})
			}
		})
	}
}

// One operation finds the owner of a key among 100 nodes, with the default Config.
func BenchmarkLocate(b *testing.B) {
	keys := names(1 << 12)
	for _, s := range schemes {
		b.Run("scheme="+s.name, func(b *testing.B) {
			l, err := s.make(Config[string]{}, names(100)...)
			require.NoError(b, err)
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				l.Locate(keys[i%len(keys)])
			}
		})
	}
}
