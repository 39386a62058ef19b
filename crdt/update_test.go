package crdt_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/internal/testkit/habittest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

type cart = crdt.ORSet[string]

func twoCarts() (m crdt.ORMap[string, cart]) {
	m.Update("ann", func(c *cart) cart { return c.Add("a", "milk") })
	m.Update("bob", func(c *cart) cart { return c.Add("a", "tea") })
	return m
}

func TestUpdateGivesOneDeltaForEachStyleOfCallback(t *testing.T) {
	want := new(twoCarts()).Update("ann", func(c *cart) cart { return c.Add("a", "eggs") })
	withEggs := func() cart {
		c, _ := twoCarts().Get("ann")
		c.Add("a", "eggs")
		return c
	}
	for style, change := range map[string]func(*cart) cart{
		"whole value":   func(c *cart) cart { c.Add("a", "eggs"); return *c },
		"no result":     func(c *cart) cart { c.Add("a", "eggs"); return cart{} },
		"assignment":    func(c *cart) cart { *c = c.Clone(); return c.Add("a", "eggs") },
		"assigned copy": func(c *cart) cart { *c = withEggs(); return *c },
		"merged copy":   func(c *cart) cart { c.Merge(withEggs()); return *c },
		"rollback":      func(c *cart) cart { saved := c.Clone(); c.Clear(); *c = saved; return c.Add("a", "eggs") },
		"merge":         func(c *cart) cart { delta := new(c.Clone()).Add("a", "eggs"); c.Merge(delta); return delta },
	} {
		m := twoCarts()
		peer, delta := twoCarts(), m.Update("ann", change)
		peer.Merge(delta)
		require.Equal(t, bytesOf(t, m), bytesOf(t, peer), style)
		if style != "rollback" { // its delta repeats the milk
			require.Equal(t, bytesOf(t, want), bytesOf(t, delta), style)
		}
		require.JSONEq(t, `{"ann":["eggs","milk"],"bob":["tea"]}`, m.String(), style)
	}
}

func TestUpdateRejectsAValueWhoseDotsAreInUse(t *testing.T) {
	m := twoCarts()
	for _, key := range []string{"ann", "bob", "new"} {
		require.Panics(t, func() {
			m.Update(key, func(c *cart) cart { *c = cart{}; return c.Add("a", "eggs") })
		})
		require.Equal(t, bytesOf(t, twoCarts()), bytesOf(t, m))
	}
	require.Panics(t, func() {
		m.Update("ann", func(c *cart) cart { c.Clear(); *c = cart{}; return c.Add("a", "eggs") })
	})
}

func TestChangedCopyFromGetDecodes(t *testing.T) {
	c, _ := twoCarts().Get("ann")
	var twice, read cart
	twice.Merge(c)
	twice.Merge(c)
	_, err := twice.MarshalBinary()
	require.ErrorContains(t, err, "merge the maps instead")

	c.Add("a", "eggs")
	require.NoError(t, read.UnmarshalBinary(bytesOf(t, c)))
	require.JSONEq(t, `["eggs","milk"]`, read.String())
}

func TestCounterWithAGapAddsToItsNewestSum(t *testing.T) {
	var c, restored crdt.CausalCounter
	restored.Merge(c.Add("a", 1000))
	c.Add("a", 1)
	restored.Merge(c.Add("a", 1))
	restored.Add("a", 1)
	require.EqualValues(t, 1003, restored.Value())
}

func TestUpdateRejectsAMergeThatWouldDropElements(t *testing.T) {
	m := twoCarts()
	var unrelated cart
	unrelated.Add("a", "eggs")
	for _, key := range []string{"ann", "bob", "new"} {
		require.Panics(t, func() { m.Update(key, func(c *cart) cart { c.Merge(unrelated); return *c }) })
		require.Equal(t, bytesOf(t, twoCarts()), bytesOf(t, m))
	}

	type shop = crdt.ORMap[string, cart]
	var shops crdt.ORMap[string, shop]
	shops.Update("north", func(s *shop) shop { s.Merge(m); return *s })
	require.Panics(t, func() {
		shops.Update("south", func(s *shop) shop { return s.Update("ann", func(c *cart) cart { c.Merge(unrelated); return *c }) })
	})
}

func TestCopyFromGetCannotChangeItsKeyInOneMap(t *testing.T) {
	bob, _ := twoCarts().Get("bob")
	removed := twoCarts()
	removed.Remove("bob")
	for _, change := range []func(*cart) cart{
		func(c *cart) cart { c.Merge(bob); return *c },
		func(c *cart) cart { c.Merge(bob.Clone()); return *c },
		func(c *cart) cart { *c = bob; return *c },
	} {
		for _, m := range []crdt.ORMap[string, cart]{twoCarts(), removed} {
			require.Panics(t, func() { m.Update("robert", change) })
		}
		var view crdt.ORMap[string, cart]
		view.Update("robert", change)
		require.JSONEq(t, `{"robert":["tea"]}`, view.String())

		m := twoCarts()
		m.Update("bob", change)
		require.Equal(t, bytesOf(t, twoCarts()), bytesOf(t, m))
	}
}

func TestMergeOfChangedCopiesOfTwoKeysKeepsAllElements(t *testing.T) {
	ann, _ := twoCarts().Get("ann")
	bob, _ := twoCarts().Get("bob")
	check := func(want string) {
		for _, all := range [][]cart{{ann.Clone(), bob}, {bob.Clone(), ann}} {
			all[0].Merge(all[1])
			require.JSONEq(t, want, all[0].String())
		}
	}
	ann.Add("a", "eggs")
	check(`["eggs","milk","tea"]`)
	ann.Remove("eggs")
	check(`["milk","tea"]`)
}

func TestMergeOfTheCountersOfTwoKeysIsTheirSum(t *testing.T) {
	var m crdt.ORMap[int64, crdt.CausalCounter]
	for _, n := range []int64{1, 2} {
		m.Update(n, func(c *crdt.CausalCounter) crdt.CausalCounter { return c.Add("a", n) })
	}
	one, _ := m.Get(1)
	one.Add("a", 10)
	changed := m.Clone()
	changed.Update(1, func(c *crdt.CausalCounter) crdt.CausalCounter { c.Merge(one); return *c })
	require.JSONEq(t, `{"1":11,"2":2}`, changed.String())

	var total crdt.CausalCounter
	for _, c := range m.All() {
		total.Merge(c)
	}
	require.EqualValues(t, 3, total.Value())
	total.Add("a", 4)
	require.EqualValues(t, 7, total.Value())
}

// No rule of Merge can both add the counters of two records, and keep the newer of two states of one record.
func TestTotalOfRecordsIsTheSumOfTheirValues(t *testing.T) {
	type chore struct{ Hours crdt.CausalCounter }
	var two, one crdt.ORMap[string, crdt.Record[chore]]
	add := func(m *crdt.ORMap[string, crdt.Record[chore]], key string, n int64) []byte {
		m.Update(key, crdt.Edit(func(c *chore) { c.Hours.Add("a", n) }))
		record, _ := m.Get(key)
		state, err := record.Value().Hours.MarshalBinary()
		require.NoError(t, err)
		return state
	}
	require.Equal(t, add(&two, "pack", 2), add(&one, "pack", 2))
	require.Equal(t, add(&two, "paint", 3), add(&one, "pack", 1), "equal states, but the totals are 5 and 3")

	var total int64
	for _, record := range two.All() {
		total += record.Value().Hours.Value()
	}
	require.EqualValues(t, 5, total)
}

func TestUpdateDoesNotStoreTheCallbacksResult(t *testing.T) {
	m, peer := twoCarts(), twoCarts()
	peer.Merge(m.Update("ann", func(*cart) cart { return new(cart).Add("b", "eggs") }))
	require.Equal(t, bytesOf(t, twoCarts()), bytesOf(t, m))
	require.Equal(t, bytesOf(t, twoCarts()), bytesOf(t, peer))
}

func TestPanicAfterAssigningTheZeroValueNamesClear(t *testing.T) {
	panicOf := func(f func()) (value any) {
		defer func() { value = recover() }()
		f()
		return nil
	}
	var m crdt.ORMap[string, cart]
	replace := func(item string) {
		m.Update("ann", func(c *cart) cart { *c = cart{}; return c.Add("a", item) })
	}
	replace("milk")
	require.Contains(t, panicOf(func() { replace("tea") }), "Clear")

	m.Update("ann", func(c *cart) cart { c.Clear(); return c.Add("a", "tea") })
	require.JSONEq(t, `{"ann":["tea"]}`, m.String())
	m.Update("ann", func(c *cart) cart { *c = cart{}; return *c })
	require.Zero(t, m.Len(), "a zero value that stays empty is allowed")

	require.Contains(t, panicOf(func() { edited(func(p *priced[cart]) { p.Price = cart{} }) }), "Clear", "a field of a record")
	require.Contains(t, panicOf(func() {
		edited(func(p *priced[crdt.ORMap[string, cart]]) {
			p.Price.Update("ann", func(c *cart) cart { *c = cart{}; return *c })
		})
	}), "Clear", "a map in a record")
}

// The callback changes a cart, and then reads the map or panics. The map stays equal to a twin whose callback returns.
func TestUpdateMayReadTheMapAndPanic(t *testing.T) {
	type shop = crdt.ORMap[string, cart]
	testsize.Checks(t, 100, 10_000)
	rapid.Check(t, func(t *rapid.T) {
		var m, twin crdt.ORMap[string, shop]
		var doc, docTwin crdt.Record[priced[shop]]
		habits := habittest.Callback{Read: func() {
			for _, s := range m.All() {
				require.NotContains(t, s.String(), "crdt.")
			}
			require.NotContains(t, m.String()+doc.String()+doc.Value().Price.String(), "crdt.")
		}}
		for range 20 {
			key := rapid.SampledFrom([]string{"ann", "bob"}).Draw(t, "key")
			item := rapid.SampledFrom([]string{"milk", "tea"}).Draw(t, "item")
			style := rapid.SampledFrom([]string{"add", "remove", "merge a copy"}).Draw(t, "style")
			change := func(s *shop, then func()) shop {
				copied, found := s.Get(key)
				return s.Update(key, func(c *cart) cart {
					switch {
					case style == "remove":
						c.Remove(item)
					case style == "add" || !found:
						c.Add("a", item)
					default:
						copied.Add("a", item)
						c.Merge(copied)
					}
					then()
					return *c
				})
			}
			twin.Update("north", func(s *shop) shop { return change(s, func() {}) })
			habits.Do(t, func() { m.Update("north", func(s *shop) shop { return change(s, habits.Run) }) })
			require.Equal(t, twin.Context().String(), m.Context().String())
			require.Equal(t, recoded(t, &twin).String(), recoded(t, &m).String())
			if style != "merge a copy" { // a document forbids that
				docTwin.Edit(func(p *priced[shop]) { change(&p.Price, func() {}) })
				habits.Do(t, func() { doc.Edit(func(p *priced[shop]) { change(&p.Price, habits.Run) }) })
				require.Equal(t, docTwin.Context().String(), doc.Context().String())
				require.Equal(t, recoded(t, &docTwin).String(), recoded(t, &doc).String())
			}
		}
	})
}
