package crdt_test

import (
	"encoding"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/internal/testkit/workload/recordload"
)

type Item struct {
	Quantity crdt.CausalCounter      `crdt:"quantity"`
	Ticked   crdt.EWFlag             `crdt:"ticked"`
	Note     crdt.MVRegister[string] `crdt:"note"`
}

// newItem is a later version of Item, with more fields and in another order.
type newItem struct {
	Buyers  crdt.RWSet[string]                    `crdt:"buyers"`
	Remark  crdt.MVRegister[string]               `crdt:"note"`
	Amount  crdt.CausalCounter                    `crdt:"quantity"`
	Instead crdt.ORMap[string, crdt.Record[Item]] `crdt:"instead"`
}

type (
	oldList = crdt.ORMap[string, crdt.Record[Item]]
	newList = crdt.ORMap[string, crdt.Record[newItem]]
)

func bytesOf(t *testing.T, m encoding.BinaryMarshaler) []byte {
	t.Helper()
	b, err := m.MarshalBinary()
	require.NoError(t, err)
	return b
}

// send merges a delta through its encoding.
func send[V crdt.Causal[V]](t *testing.T, to *crdt.ORMap[string, V], delta encoding.BinaryMarshaler) {
	t.Helper()
	var read crdt.ORMap[string, V]
	require.NoError(t, read.UnmarshalBinary(bytesOf(t, delta)))
	to.Merge(read)
}

// concurrent exchanges a delta of a and a delta of b, and returns the common value.
func concurrent(t *testing.T, a, b *oldList, ofA, ofB oldList) string {
	t.Helper()
	send(t, a, ofB)
	send(t, b, ofA)
	require.Equal(t, bytesOf(t, a), bytesOf(t, b))
	return a.String()
}

// See automerge/automerge-classic#4.
func TestRecordsCreatedAtOnceBecomeOne(t *testing.T) {
	var a, b oldList
	require.JSONEq(t, `{"milk":{"note":["oat"],"quantity":3,"ticked":true}}`, concurrent(t, &a, &b,
		a.Update("milk", crdt.Edit(func(i *Item) { i.Quantity.Add("a", 2); i.Note.Set("a", "oat") })),
		b.Update("milk", crdt.Edit(func(i *Item) { i.Quantity.Add("b", 1); i.Ticked.Enable("b") }))))
}

func TestRemovedRecordKeepsTheEditsThatItsRemoverHadNotSeen(t *testing.T) {
	var a, b oldList
	b.Merge(a.Update("milk", crdt.Edit(func(i *Item) { i.Quantity.Add("a", 2); i.Note.Set("a", "oat") })))
	require.JSONEq(t, `{"milk":{"note":[],"quantity":1,"ticked":true}}`, concurrent(t, &a, &b,
		a.Remove("milk"), b.Update("milk", crdt.Edit(func(i *Item) { i.Quantity.Add("b", 1); i.Ticked.Enable("b") }))))
	require.JSONEq(t, `{"milk":{"note":[],"quantity":5,"ticked":false}}`, concurrent(t, &a, &b,
		a.Remove("milk"), b.Update("milk", crdt.Edit(func(i *Item) { i.Quantity.Add("b", 4) }))),
		"the edit of a counter is the new sum of its replica")
	require.Equal(t, "{}", concurrent(t, &a, &b, a.Remove("milk"), b.Update("tea", crdt.Edit(func(*Item) {}))))
}

func newMilk() (list newList) {
	list.Update("milk", crdt.Edit(func(i *newItem) {
		i.Amount.Add("new", 2)
		i.Buyers.Add("new", "ann")
		i.Buyers.Remove("new", "bob")
		i.Instead.Update("soy", crdt.Edit(func(i *Item) { i.Note.Set("new", "plain") }))
	}))
	return list
}

func TestOlderStructForwardsUnknownFields(t *testing.T) {
	var old oldList
	first := newMilk()
	send(t, &old, first)
	send(t, &first, old.Update("milk", crdt.Edit(func(i *Item) { i.Note.Set("old", "oat"); i.Ticked.Enable("old") })))
	send(t, &old, first.Update("milk", crdt.Edit(func(i *newItem) { i.Buyers.Add("new", "bob") })))
	require.JSONEq(t, `{"milk":{"note":["oat"],"quantity":2,"ticked":true}}`, old.String())
	digest, err := newList{}.AppendDigest(nil)
	require.NoError(t, err)
	diff, err := old.Diff(digest)
	require.NoError(t, err)
	for _, forwarded := range []oldList{old, old.Clone(), diff} {
		var third newList
		send(t, &third, forwarded)
		require.Equal(t, bytesOf(t, first), bytesOf(t, third))
		require.Contains(t, third.String(), `"buyers":["ann","bob"],"instead":{"soy":{"note":["plain"]`)
	}
}

func TestOlderStructRemovesTheUnknownFieldsThatItHasSeen(t *testing.T) {
	var old oldList
	list := newMilk()
	send(t, &old, list)
	unseen := list.Update("milk", crdt.Edit(func(i *newItem) { i.Buyers.Add("new", "eve") }))
	send(t, &list, old.Remove("milk"))
	require.Zero(t, old.Len())
	send(t, &old, unseen)
	require.JSONEq(t, `{"milk":{"buyers":["eve"],"instead":{},"note":[],"quantity":0}}`, list.String())
	require.Equal(t, bytesOf(t, list), bytesOf(t, old))
}

func TestFieldsAreCollectedWhenStable(t *testing.T) {
	var old oldList
	list := newMilk()
	late := list.Clone()
	send(t, &old, list)
	require.Zero(t, list.Stable(clock.Vector{}))
	require.Equal(t, 1, list.Stable(list.Context().Vector()))
	require.Equal(t, late.String(), list.String())
	require.Contains(t, string(bytesOf(t, old)), "bob")
	send(t, &old, list)
	require.NotContains(t, string(bytesOf(t, old)), "bob")

	late.Merge(list.Update("milk", crdt.Edit(func(i *newItem) { i.Buyers.Add("new", "bob") })))
	require.Contains(t, late.String(), "bob", "the add came after the tombstone")

	var r crdt.Record[everything]
	r.Edit(func(e *everything) { e.Off.Disable("a"); e.Rights.Remove("a", "x") })
	require.Equal(t, 2, r.Stable(r.Context().Vector()))
}

func TestInnerEditMayChangeOuterFields(t *testing.T) {
	var list newList
	delta := list.Update("milk", crdt.Edit(func(outer *newItem) {
		outer.Instead.Update("soy", crdt.Edit(func(inner *Item) {
			inner.Quantity.Add("a", 1)
			outer.Amount.Add("a", 2)
			inner.Quantity.Add("a", 4)
		}))
	}))
	require.Equal(t, bytesOf(t, list), bytesOf(t, delta))
	require.Contains(t, delta.String(), `"quantity":5,"ticked":false}},"note":[],"quantity":2`)
}

func TestMisuseOfEditPanicsAndKeepsTheDocumentWhole(t *testing.T) {
	var list oldList
	var foreign crdt.EWFlag
	foreign.Enable("a")
	foreign.Disable()
	for want, misuse := range map[string]func(*crdt.Record[Item]){
		`replaced field "note"`: func(r *crdt.Record[Item]) { r.Edit(func(i *Item) { i.Note = crdt.MVRegister[string]{} }) },
		"replaced the value":    func(r *crdt.Record[Item]) { *r = r.Clone() },
		"Merge into a part":     func(r *crdt.Record[Item]) { r.Edit(func(i *Item) { i.Ticked.Merge(foreign) }) },
		"own Update or Edit":    func(r *crdt.Record[Item]) { r.Edit(func(*Item) { r.Edit(func(*Item) {}) }) },
		"from inside":           func(*crdt.Record[Item]) { list.Remove("tea") },
		"inside its":            func(*crdt.Record[Item]) { list.Merge(list.Clone()) },
		"its own":               func(*crdt.Record[Item]) { list.Update("milk", crdt.Edit(func(*Item) {})) },
		"the user's":            func(r *crdt.Record[Item]) { r.Edit(func(i *Item) { i.Note.Set("a", "oat"); panic("the user's") }) },
	} {
		list = oldList{}
		list.Update("tea", crdt.Edit(func(i *Item) { i.Ticked.Enable("a") }))
		count := crdt.Edit(func(i *Item) { i.Quantity.Add("a", 1) })
		func() {
			defer func() { require.Contains(t, fmt.Sprint(recover()), want) }()
			list.Update("milk", func(r *crdt.Record[Item]) crdt.Record[Item] {
				defer misuse(r)
				return count(r)
			})
		}()
		list.Update("milk", count)
		var other oldList
		send(t, &other, list)
		require.Equal(t, list.String(), other.String())
		require.Contains(t, other.String(), `"quantity":2`)
	}
}

func TestCopiesOfNestedValuesStandAlone(t *testing.T) {
	list := newMilk()
	before := bytesOf(t, list)
	milk, _ := list.Get("milk")
	milk.Edit(func(i *newItem) { i.Buyers.Add("new", "eve") })
	var read crdt.Record[newItem]
	require.NoError(t, read.UnmarshalBinary(bytesOf(t, milk)))
	buyers := read.Value().Buyers
	buyers.Add("new", "joe")
	require.NoError(t, buyers.UnmarshalBinary(bytesOf(t, buyers)))
	require.Equal(t, []string{"ann", "eve", "joe"}, sorted(buyers.All()))
	require.Equal(t, milk.String(), read.String())
	require.Equal(t, before, bytesOf(t, list))

	read.View(func(i newItem) {
		_, err := i.Instead.MarshalBinary()
		require.ErrorContains(t, err, "a part of a document")
	})
}

func TestEditOfALargeDocumentCostsNoMore(t *testing.T) {
	allocations := func(n int) float64 {
		var root crdt.Record[directory]
		set := func(i int) {
			root.Edit(func(f *directory) {
				f.Folders.Update(fmt.Sprint(i), crdt.Edit(func(f *directory) { f.Owner.Set("a", i) }))
			})
		}
		for i := range n {
			set(i)
		}
		return testing.AllocsPerRun(100, func() { set(1) })
	}
	require.InDelta(t, allocations(10), allocations(5000), 2)
}

func TestDocumentEncodesEachKeyAndNameOnce(t *testing.T) {
	rows := recordload.Rows(500)
	rows[0].Key, rows[1].Key, rows[2].Key = "", strings.Repeat("s", 128), strings.Repeat("l", 129)
	list := recordload.Records().Of(rows)
	for text, want := range map[string]int{"quantity": 1, "item-499": 1, rows[1].Key: 1, rows[2].Key: 8} {
		require.Equal(t, want, strings.Count(string(bytesOf(t, list)), text), text)
	}
	var read crdt.ORMap[string, crdt.Record[recordload.Item]]
	send(t, &read, list)
	require.Equal(t, list.String(), read.String())
}

func TestChangeOutsideEditInventsNoData(t *testing.T) {
	var r crdt.Record[Item]
	var kept *Item
	r.Edit(func(i *Item) { kept = i; i.Ticked.Enable("a") })
	kept.Ticked.Disable()
	require.True(t, r.Value().Ticked.Enabled())
	r.View(func(i Item) { i.Ticked.Disable() })
	_, err := r.MarshalBinary()
	require.ErrorContains(t, err, `field "ticked": changed outside Edit`)
}

func TestCopiesFromMapsOfSetsMergeToTheirUnion(t *testing.T) {
	var union crdt.ORSet[string]
	for _, e := range []string{"x", "y"} {
		var m crdt.ORMap[string, crdt.ORSet[string]]
		m.Update("k", func(s *crdt.ORSet[string]) crdt.ORSet[string] { return s.Add("a", e) })
		set, _ := m.Get("k")
		union.Merge(set)
	}
	require.Equal(t, []string{"x", "y"}, sorted(union.All()))
}
