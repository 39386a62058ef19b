package crdt_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

type directories = crdt.ORMap[string, crdt.Record[directory]]

func own(m *directories, by id, path string) directories {
	return m.Update("k", crdt.Edit(func(f *directory) { f.in(path, func(f *directory) { f.Owner.Set(by, 1) }) }))
}

func disown(m *directories, path string) directories {
	return m.Update("k", crdt.Edit(func(f *directory) { f.in(path, func(f *directory) { f.Owner.Clear() }) }))
}

func TestRecordStaysUntilRemove(t *testing.T) {
	var a, b directories
	b.Merge(disown(&a, ""))
	require.Zero(t, a.Len(), "an edit without a change creates no key")
	b.Merge(own(&a, "a", ""))
	a.Merge(disown(&b, ""))
	require.True(t, a.Contains("k"))
	require.True(t, b.Contains("k"))

	b = b.Clone()
	a.Merge(own(&b, "b", ""))
	require.Equal(t, "{a:1-2 b:1}", a.Context().String(), "a record needs one mark")
	b.Merge(a.Remove("k"))
	require.Zero(t, b.Len())
}

func TestRecordThatSurvivedARemoveStaysAfterItsNextEdit(t *testing.T) {
	var a, b directories
	b.Merge(own(&a, "a", "l"))
	own(&b, "b", "l")
	b.Merge(a.Remove("k"))
	a.Merge(b)
	disown(&a, "l")
	require.Zero(t, a.Len(), "without the concurrent edit, the Remove applies")

	own(&b, "b", "l")
	disown(&b, "l")
	require.JSONEq(t, `{"k":{"Owner":[],"Folders":{"l":{"Owner":[],"Folders":{}}}}}`, b.String())
}

// Each edit takes one dot, and the creation of a key takes one more for its mark.
func TestPropertyRecordHasOneMark(t *testing.T) {
	testsize.Checks(t, 50, 5000)
	anyKey := rapid.SampledFrom([]string{"x", "y"})
	rapid.Check(t, func(t *rapid.T) {
		var m directories
		dots := uint64(0)
		t.Repeat(map[string]func(*rapid.T){
			"Update": func(t *rapid.T) {
				key := anyKey.Draw(t, "key")
				if !m.Contains(key) {
					dots++
				}
				m.Update(key, crdt.Edit(func(d *directory) { d.Owner.Set("a", 1) }))
				dots++
			},
			"Remove":  func(t *rapid.T) { m.Remove(anyKey.Draw(t, "key")) },
			"Clone":   func(*rapid.T) { m = m.Clone() },
			"restart": func(t *rapid.T) { m = recoded(t, &m) },
			"":        func(t *rapid.T) { require.Equal(t, dots, m.Context().Len()) },
		})
	})
}
