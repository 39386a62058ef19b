package benchmarks

import (
	"os"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/recordload"
)

// BenchmarkRecord works on 10,000 records with a title, a quantity, a tick, a note and three tags. impl=maps keeps a record
// as a map of five string registers. impl=yjs keeps it as a Y.Map, with a Y.Array for the tags.
func BenchmarkRecord(b *testing.B) {
	rows := recordload.Rows(10_000)
	recordRows(b, "coterie", recordload.Records(), rows)
	recordRows(b, "maps", recordload.List[registers]{
		Fill: func(m *registers, row recordload.Row) registers {
			delta := setRegister(m, "title", row.Title)
			delta.Merge(setRegister(m, "quantity", strconv.FormatInt(row.Quantity, 10)))
			delta.Merge(setRegister(m, "ticked", "true"))
			delta.Merge(setRegister(m, "note", row.Note))
			delta.Merge(setRegister(m, "tags", strings.Join(row.Tags, ",")))
			return delta
		},
		SetNote: func(m *registers, note string) registers { return setRegister(m, "note", note) },
	}, rows)
	script, err := os.ReadFile("testdata/record.js")
	workload.Check(b, err)
	for _, work := range []string{"build", "decode", "edit", "apply"} {
		b.Run("work="+work+"/impl=yjs", func(b *testing.B) {
			inNode(b, "yjs", string(script), map[string]any{"work": work, "rows": rows, "stride": recordload.Stride})
		})
	}
}

type registers = crdt.ORMap[string, crdt.MVRegister[string]]

func setRegister(m *registers, name, value string) registers {
	return m.Update(name, func(r *crdt.MVRegister[string]) crdt.MVRegister[string] { return r.Set("phone", value) })
}

func recordRows[V crdt.Causal[V]](b *testing.B, impl string, list recordload.List[V], rows []recordload.Row) {
	b.Helper()
	b.Run("work=build/impl="+impl, func(b *testing.B) {
		list.Build(b, rows)
		before := crdtHeap()
		m := list.Of(rows)
		b.ReportMetric(float64(crdtHeap()-before), "heap-B")
		runtime.KeepAlive(m)
	})
	b.Run("work=decode/impl="+impl, func(b *testing.B) { list.Decode(b, rows) })
	b.Run("work=edit/impl="+impl, func(b *testing.B) { list.Edit(b, rows) })
	b.Run("work=apply/impl="+impl, func(b *testing.B) { list.Apply(b, rows) })
}
