// Package recordload holds the shared benchmark work of crdt.Record.
package recordload

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/internal/testkit/workload"
)

// Row is the content of one record of a list.
type Row struct {
	Key, Title, Note string
	Quantity         int64
	Tags             []string
}

// Rows returns n rows with three tags each.
func Rows(n int) []Row {
	rows := make([]Row, n)
	tags := []string{"food", "home", "urgent", "gift", "weekly", "cold"}
	for i := range rows {
		rows[i] = Row{fmt.Sprint("item-", i), fmt.Sprint("Title of item ", i), fmt.Sprint("note ", i), int64(1 + i%9), tags[i%4:][:3]}
	}
	return rows
}

// List is one way to keep rows in a map.
type List[V crdt.Causal[V]] struct {
	Fill    func(v *V, row Row) V
	SetNote func(v *V, note string) V
}

// Item is a Row as the fields of a record.
type Item struct {
	Title    crdt.MVRegister[string] `crdt:"title"`
	Quantity crdt.CausalCounter      `crdt:"quantity"`
	Ticked   crdt.EWFlag             `crdt:"ticked"`
	Note     crdt.MVRegister[string] `crdt:"note"`
	Tags     crdt.ORSet[string]      `crdt:"tags"`
}

// Records keeps each row in a record.
func Records() List[crdt.Record[Item]] {
	return List[crdt.Record[Item]]{
		Fill: func(r *crdt.Record[Item], row Row) crdt.Record[Item] {
			return r.Edit(func(item *Item) {
				item.Title.Set("phone", row.Title)
				item.Quantity.Add("phone", row.Quantity)
				item.Ticked.Enable("phone")
				item.Note.Set("phone", row.Note)
				for _, tag := range row.Tags {
					item.Tags.Add("phone", tag)
				}
			})
		},
		SetNote: func(r *crdt.Record[Item], note string) crdt.Record[Item] {
			return r.Edit(func(item *Item) { item.Note.Set("phone", note) })
		},
	}
}

// Of returns a map with the rows.
func (l List[V]) Of(rows []Row) (m crdt.ORMap[string, V]) {
	for _, row := range rows {
		m.Update(row.Key, func(v *V) V { return l.Fill(v, row) })
	}
	return m
}

// Build makes the map, with one delta for each row.
func (l List[V]) Build(b *testing.B, rows []Row) {
	b.Helper()
	for b.Loop() {
		runtime.KeepAlive(l.Of(rows))
	}
}

// Decode reads the whole map.
func (l List[V]) Decode(b *testing.B, rows []Row) {
	b.Helper()
	whole, err := l.Of(rows).MarshalBinary()
	workload.Check(b, err)
	for b.Loop() {
		workload.Check(b, new(crdt.ORMap[string, V]).UnmarshalBinary(whole))
	}
	b.ReportMetric(float64(len(whole)), "wire-B")
}

// Stride is the distance between the rows of two successive edits. It is a prime, so that the edits reach all rows.
const Stride = 7919

// edits changes each note once, and returns the encoded deltas.
func (l List[V]) edits(b *testing.B, m crdt.ORMap[string, V], rows []Row) [][]byte {
	b.Helper()
	deltas := make([][]byte, len(rows))
	for i, row := range rows {
		var err error
		deltas[i], err = m.Update(rows[i*Stride%len(rows)].Key, func(v *V) V { return l.SetNote(v, row.Note) }).MarshalBinary()
		if err != nil {
			b.Fatal(err)
		}
	}
	return deltas
}

// Edit changes each note once, and encodes each delta.
func (l List[V]) Edit(b *testing.B, rows []Row) {
	b.Helper()
	m, size := l.Of(rows), 0
	for b.Loop() {
		for _, delta := range l.edits(b, m, rows) {
			size += len(delta)
		}
	}
	b.ReportMetric(float64(size)/float64(b.N*len(rows)), "wire-B")
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*len(rows)), "ns/edit")
}

// Apply decodes the deltas of Edit, and merges them at another replica.
func (l List[V]) Apply(b *testing.B, rows []Row) {
	b.Helper()
	from := l.Of(rows)
	var to crdt.ORMap[string, V]
	to.Merge(from)
	for b.Loop() {
		b.StopTimer()
		deltas := l.edits(b, from, rows)
		b.StartTimer()
		for _, encoded := range deltas {
			var delta crdt.ORMap[string, V]
			if err := delta.UnmarshalBinary(encoded); err != nil {
				b.Fatal(err)
			}
			to.Merge(delta)
		}
	}
	if to.String() != from.String() {
		b.Fatal("the replicas differ")
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*len(rows)), "ns/edit")
}
