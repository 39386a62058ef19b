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
	require.ErrorContains(t, crdt.CheckRecord[T](), want)
}

func TestInvalidStructPanicsAndNamesTheField(t *testing.T) {
	require.NoError(t, crdt.CheckRecord[directory]())
	type invalid = crdt.Record[priced[int]]
	text := crdt.CheckRecord[priced[int]]().Error()
	require.PanicsWithValue(t, text, func() { new(invalid).Edit(func(*priced[int]) {}) })
	require.PanicsWithValue(t, text, func() { new(invalid).Value() })
	require.PanicsWithValue(t, text, func() { _, _ = crdt.ORMap[int, invalid]{}.MarshalBinary() })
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

// edited returns a record after one edit.
func edited[T any](change func(*T)) codec {
	var r crdt.Record[T]
	r.Edit(change)
	return &r
}

type registerOf[E any] = priced[crdt.MVRegister[E]]

// written returns a record of a registerOf that holds a zero element. If it took the type of the element, Go would compile
// each record three times.
func written[T any]() codec { return edited(func(fields *T) { setZero(fields) }) }

func setZero(fields any) {
	set := reflect.ValueOf(fields).Elem().Field(0).Addr().MethodByName("Set")
	set.Call([]reflect.Value{reflect.ValueOf(id("a")), reflect.Zero(set.Type().In(1))})
}

type chain struct{ Next *chain }

// prices returns records whose one field has a different type in each.
func prices() []codec {
	tick := func(f *crdt.EWFlag) crdt.EWFlag { return f.Enable("a") }
	return []codec{
		written[registerOf[string]](),
		written[registerOf[[]byte]](),
		written[registerOf[int64]](),
		written[registerOf[uint64]](),
		written[registerOf[float64]](),
		written[registerOf[bool]](),
		written[registerOf[time.Time]](),
		written[registerOf[netip.Addr]](),
		written[registerOf[[]string]](),
		written[registerOf[[1]int]](),
		written[registerOf[[2]int]](),
		written[registerOf[map[string]int]](),
		written[registerOf[map[int]int]](),
		written[registerOf[chain]](),
		written[registerOf[struct{ A int }]](),
		written[registerOf[struct{ B int }]](),
		written[registerOf[struct{ A, B int }]](),
		written[registerOf[struct{ A netip.Addr }]](),
		edited(func(p *priced[crdt.CausalCounter]) { p.Price.Add("a", 1) }),
		edited(func(p *priced[crdt.ORSet[string]]) { p.Price.Add("a", "") }),
		edited(func(p *priced[crdt.ORSet[int]]) { p.Price.Add("a", 0) }),
		edited(func(p *priced[crdt.RWSet[string]]) { p.Price.Add("a", "") }),
		edited(func(p *priced[crdt.EWFlag]) { p.Price.Enable("a") }),
		edited(func(p *priced[crdt.DWFlag]) { p.Price.Enable("a") }),
		edited(func(p *priced[crdt.ORMap[string, crdt.EWFlag]]) { p.Price.Update("", tick) }),
		edited(func(p *priced[crdt.ORMap[int, crdt.EWFlag]]) { p.Price.Update(0, tick) }),
		edited(func(p *priced[crdt.Record[Item]]) { p.Price.Edit(func(i *Item) { i.Ticked.Enable("a") }) }),
	}
}

// grown reports whether the struct of one register has gained a field in the other register.
func grown(from, to codec) bool {
	is := func(a, b codec) bool { return reflect.TypeOf(a) == reflect.TypeOf(b) }
	return is(to, written[registerOf[struct{ A, B int }]]()) &&
		(is(from, written[registerOf[struct{ A int }]]()) || is(from, written[registerOf[struct{ B int }]]()))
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
	require.ErrorIs(t, written[registerOf[optional]]().UnmarshalBinary(bytesOf(t, written[registerOf[struct{ B int }]]())), crdt.ErrFieldType)
	require.NoError(t, written[registerOf[optional]]().UnmarshalBinary(bytesOf(t, written[registerOf[struct{ A, B int }]]())))
}

func TestNamesInGoAreNotPartOfAFieldsType(t *testing.T) {
	type renamed struct {
		B       int
		First   int `json:"A"`
		Skipped int `json:"-"`
	}
	require.NoError(t, written[registerOf[renamed]]().UnmarshalBinary(bytesOf(t, written[registerOf[struct{ A, B int }]]())))
	type plain struct{ A, B int }
	require.NoError(t, written[registerOf[struct{ renamed }]]().UnmarshalBinary(bytesOf(t, written[registerOf[struct{ plain }]]())))
	require.NoError(t, written[registerOf[id]]().UnmarshalBinary(bytesOf(t, written[registerOf[string]]())))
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
	good := bytesOf(t, written[registerOf[string]]())
	start := bytes.Index(good, []byte("price")) - 6 // the distance, the step and the head of the label
	head, dot := good[:start], good[start+1:len(good)-1]
	for want, dots := range map[string][]byte{
		"not in the context":   slices.Concat([]byte{2}, dot),
		"unknown key or field": {1, 0, 0},
		"without a name":       {1, 9, 0, 0, 0, 0, 0},
	} {
		err := written[registerOf[string]]().UnmarshalBinary(slices.Concat(head, dots, []byte{0}))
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

	record := edited(func(p *priced[crdt.ORSet[before]]) { p.Price.Add("a", before{"milk"}) })
	require.ErrorIs(t, edited(func(*priced[crdt.ORSet[renamed]]) {}).UnmarshalBinary(bytesOf(t, record)), crdt.ErrFieldType)
}
