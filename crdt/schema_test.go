package crdt_test

import (
	"bytes"
	"encoding/hex"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/internal/wire"
)

// priced has one field of any type.
type priced[V any] struct {
	Price V `crdt:"price"`
}

func rejected[T any](t *testing.T, want string) {
	t.Helper()
	err := crdt.CheckRecord[T]()
	require.ErrorContains(t, err, want)
	require.PanicsWithValue(t, err.Error(), func() { new(crdt.Record[T]).Edit(func(*T) {}) })
	require.PanicsWithValue(t, err.Error(), func() { new(crdt.Record[T]).Value() })
}

func TestInvalidStructPanicsAndNamesTheField(t *testing.T) {
	require.NoError(t, crdt.CheckRecord[directory]())
	require.Panics(t, func() { _, _ = crdt.ORMap[int, crdt.Record[int]]{}.MarshalBinary() })
	rejected[struct {
		A crdt.EWFlag `crdt:""`
	}](t, "field A has the malformed tag")
	rejected[*Item](t, "is not a struct")
	rejected[priced[int]](t, "field Price has type int, which is not a crdt.Causal")
	rejected[priced[any]](t, "field Price has type")
	rejected[priced[crdt.List[int]]](t, "field Price has type")
	rejected[priced[*crdt.EWFlag]](t, "field Price has type")
	rejected[priced[struct{ crdt.EWFlag }]](t, "field Price has type")
	rejected[struct {
		M crdt.ORMap[int, crdt.Record[priced[int]]]
	}](t, "field Price has type int")
	rejected[struct{ _ crdt.EWFlag }](t, "field _ is not exported")
	rejected[struct {
		A, B crdt.EWFlag `crdt:"x"`
	}](t, `field B has the name "x", as field A has`)
	rejected[struct {
		A crdt.EWFlag `crdt:"-"`
	}](t, "field A has the tag")
	rejected[struct {
		A crdt.EWFlag `crdt:"a,omitempty"`
	}](t, "field A has the tag")
}

func price[V any](set func(*V)) codec {
	var r crdt.Record[priced[V]]
	r.Edit(func(p *priced[V]) { set(&p.Price) })
	return &r
}

func register[E any]() codec { return price(func(r *crdt.MVRegister[E]) { r.Set("a", *new(E)) }) }

type chain struct{ Next *chain }

// prices returns records whose one field has a different type in each.
func prices() []codec {
	tick := func(f *crdt.EWFlag) crdt.EWFlag { return f.Enable("a") }
	return []codec{
		register[string](), register[[]byte](), register[int64](), register[uint64](), register[float64](), register[bool](),
		register[time.Time](), register[netip.Addr](), register[[]string](), register[[1]int](), register[[2]int](),
		register[map[string]int](), register[map[int]int](), register[chain](), register[struct{ A int }](),
		register[struct{ B int }](), register[struct{ A, B int }](), register[struct{ A netip.Addr }](),
		price(func(c *crdt.CausalCounter) { c.Add("a", 1) }),
		price(func(s *crdt.ORSet[string]) { s.Add("a", "") }),
		price(func(s *crdt.ORSet[int]) { s.Add("a", 0) }),
		price(func(s *crdt.RWSet[string]) { s.Add("a", "") }),
		price(func(f *crdt.EWFlag) { f.Enable("a") }),
		price(func(f *crdt.DWFlag) { f.Enable("a") }),
		price(func(m *crdt.ORMap[string, crdt.EWFlag]) { m.Update("", tick) }),
		price(func(m *crdt.ORMap[int, crdt.EWFlag]) { m.Update(0, tick) }),
		price(func(r *crdt.Record[Item]) { r.Edit(func(i *Item) { i.Ticked.Enable("a") }) }),
	}
}

// grown reports whether the struct of one register has gained a field in the other register.
func grown(from, to codec) bool {
	is := func(a, b codec) bool { return reflect.TypeOf(a) == reflect.TypeOf(b) }
	return is(to, register[struct{ A, B int }]()) && (is(from, register[struct{ A int }]()) || is(from, register[struct{ B int }]()))
}

func TestChangedTypeOfAFieldIsRejectedByName(t *testing.T) {
	all := prices()
	for i, reader := range all {
		before := bytesOf(t, reader)
		for _, writer := range slices.Concat(all[:i], all[i+1:]) {
			if grown(reader, writer) || grown(writer, reader) {
				continue
			}
			err := reader.UnmarshalBinary(bytesOf(t, writer))
			require.ErrorIs(t, err, crdt.ErrFieldType, "%T reads %T", reader, writer)
			require.ErrorContains(t, err, `field "price"`)
		}
		require.Equal(t, before, bytesOf(t, reader))
		require.NoError(t, reader.UnmarshalBinary(before))
	}
}

func TestRenamedOptionalFieldIsRejected(t *testing.T) {
	type optional struct {
		A int `json:",omitempty"`
	}
	require.ErrorIs(t, register[optional]().UnmarshalBinary(bytesOf(t, register[struct{ B int }]())), crdt.ErrFieldType)
	require.NoError(t, register[optional]().UnmarshalBinary(bytesOf(t, register[struct{ A, B int }]())))
}

func TestNamesInGoAreNotPartOfAFieldsType(t *testing.T) {
	type renamed struct {
		B       int
		First   int `json:"A"`
		Skipped int `json:"-"`
	}
	require.NoError(t, register[renamed]().UnmarshalBinary(bytesOf(t, register[struct{ A, B int }]())))
	type plain struct{ A, B int }
	require.NoError(t, register[struct{ renamed }]().UnmarshalBinary(bytesOf(t, register[struct{ plain }]())))
	require.NoError(t, register[id]().UnmarshalBinary(bytesOf(t, register[string]())))
}

// Stored records open only while each type keeps its hash.
func TestGoldenTypesOfFields(t *testing.T) {
	const path = "testdata/golden/fields.hex"
	var lines []byte
	for _, r := range prices() {
		lines = append(hex.AppendEncode(lines, bytesOf(t, r)), '\n')
	}
	if *update {
		require.NoError(t, os.WriteFile(path, lines, 0o644))
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, string(want), string(lines))
}

func TestDepthOfADocumentIsBounded(t *testing.T) {
	deep := func(directories int) (m crdt.ORMap[string, crdt.Record[directory]]) {
		return m.Update("k", crdt.Edit(func(f *directory) {
			f.in(strings.Repeat("k", directories-1), func(f *directory) { f.Owner.Set("a", 1) })
		}))
	}
	_, err := deep(65).MarshalBinary()
	require.ErrorContains(t, err, "more than 128 nested")
	deepest := bytesOf(t, deep(64))
	for _, reader := range []codec{new(deep(1)), new(oldList)} {
		require.NoError(t, reader.UnmarshalBinary(deepest))
		for _, more := range []int{1, 1_000_000} { // a directory repeats the latest key and label: two zeros
			deeper := bytes.Replace(deepest, make([]byte, 20), make([]byte, 20+2*more), 1)
			require.ErrorContains(t, reader.UnmarshalBinary(deeper), "more than 128 nested")
		}
	}
}

func TestMalformedDotsOfADocument(t *testing.T) {
	good := bytesOf(t, register[string]())
	start := bytes.Index(good, []byte("price")) - 6 // the distance, the step and the head of the label
	head, dot := good[:start], good[start+1:len(good)-1]
	for want, dots := range map[string][]byte{
		"not in the context":   slices.Concat([]byte{2}, dot),
		"unknown key or field": {1, 0, 0},
		"without a name":       {1, 9, 0, 0, 0, 0, 0},
	} {
		err := register[string]().UnmarshalBinary(slices.Concat(head, dots, []byte{0}))
		require.ErrorIs(t, err, wire.ErrMalformed)
		require.ErrorContains(t, err, want)
	}
}

func TestRenamedFieldCollapsesTheElementsOfASet(t *testing.T) {
	type before struct{ Name string }
	type renamed struct{ Title string }
	type tagged struct {
		Title string `json:"Name"`
	}
	var old, delta crdt.ORSet[before]
	old.Add("a", before{"milk"})
	old.Add("a", before{"tea"})

	var kept crdt.ORSet[tagged]
	require.NoError(t, kept.UnmarshalBinary(bytesOf(t, old)))
	require.ElementsMatch(t, []tagged{{"milk"}, {"tea"}}, slices.Collect(kept.All()))

	var collapsed crdt.ORSet[renamed]
	require.NoError(t, collapsed.UnmarshalBinary(bytesOf(t, old)))
	require.Equal(t, []renamed{{}}, slices.Collect(collapsed.All()))
	require.NoError(t, delta.UnmarshalBinary(bytesOf(t, collapsed.Remove(renamed{}))))
	old.Merge(delta)
	require.Zero(t, old.Len())

	record := price(func(s *crdt.ORSet[before]) { s.Add("a", before{"milk"}) })
	require.ErrorIs(t, price(func(*crdt.ORSet[renamed]) {}).UnmarshalBinary(bytesOf(t, record)), crdt.ErrFieldType)
}
