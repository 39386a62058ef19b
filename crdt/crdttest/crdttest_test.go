package crdttest

import (
	"container/list"
	"fmt"
	"maps"
	"math"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/internal/testkit"
)

func running[T any, P State[T]](s Suite[T]) func(*testing.T) {
	return func(t *testing.T) { Run[T, P](t, s) }
}

func stockWith(value func(*stock) any) func(*testing.T) { return running(stockSuite(value)) }

func stockWithModel(t *testing.T) {
	suite := stockSuite((*stock).total)
	suite.Model = stockModel
	Run(t, suite)
}

func sliceInMapOrder(s *stock) any {
	return [][]coterie.NodeID{slices.Collect(maps.Keys(s.In)), slices.Collect(maps.Keys(s.Out))}
}

func stringInMapOrder(s *stock) any {
	var text strings.Builder
	for id, n := range s.Out {
		fmt.Fprint(&text, id, "=", n, ",")
	}
	return text.String()
}

func seconds(n int) time.Time { return time.Unix(int64(n), 0).In(time.FixedZone("east", 3600)) }
func stopped(int) time.Time   { return seconds(0) }
func textOf(r register) any   { return r.text }

func registerWithModel(t *testing.T) {
	suite := registerSuite(seconds, func(r register) any { return string(r.text) })
	suite.Model = func(history []Event) any {
		if len(history) == 0 {
			return ""
		}
		return history[len(history)-1].Op
	}
	Run(t, suite)
}

func TestRunNamesEachMistake(t *testing.T) {
	t.Setenv("COTERIE_FULL", "1") // the number of checks that users get
	t.Setenv("RAPID_SHRINKTIME", "0s")
	plain := stockWith((*stock).total)
	for _, broken := range []struct {
		quirk string
		suite func(*testing.T)
		want  string
	}{
		{"encoding drops a field", plain, "the encoding drops a part"},
		{"encoding drops a field", stockWithModel, "the encoding drops a part"},
		{"encoding drops a field", stockWith(sliceInMapOrder), "the encoding drops a part"},
		{"encoding drops a field", stockWith(stringInMapOrder), "the encoding drops a part"},
		{"encoding is always {}", plain, "the encoding drops a part"},
		{"encoding is always {}", stockWith(func(s *stock) any { return s }), "the encoding drops a part"},
		{"encoding drops the time", running(registerSuite(seconds, textOf)), "the encoding drops a part"},
		{"encoding loses the order", registerWithModel, "the encoding drops a part"},
		{"encoding in map order", plain, "AppendBinary is not deterministic"},
		{"UnmarshalBinary skips a field", plain, "the encoding drops a part"},
		{"UnmarshalBinary keeps its input", running(registerSuite(seconds, textOf)), "keeps the memory of its input"},
		{"cache not rebuilt", stockWithModel, "the encoding drops a part"},

		{"shallow Clone", plain, "Clone is shallow"},
		{"Clone shares one map", plain, "Clone is shallow"},
		{"Clone shares an array", running(arrivalsSuite(func(a arrivals) any { return a })), "Clone is shallow"},
		{"Clone skips a field", plain, "Clone drops a part"},

		{"Merge adopts a map", plain, "Merge shares memory with its argument"},
		{"Merge empties its argument", plain, "Merge changes its argument"},
		{"Merge skips a field", plain, "Merge each field"},
		{"Merge adds", plain, "Merge is not idempotent"},
		{"Merge overwrites", plain, "Merge is not commutative"},
		{"no tie-break", running(registerSuite(stopped, textOf)), "Break each tie"},
		{"close times tie", running(registerSuite(seconds, textOf)), "associative"},
		{"delta misses the change", plain, "the delta does not have the effect"},
		{"wrong value", stockWithModel, "disagrees with Suite.Model"},
	} {
		t.Run(broken.quirk, func(t *testing.T) {
			setQuirk(t, broken.quirk)
			require.Contains(t, testkit.SuiteFailure(t, "", broken.suite), broken.want)
		})
	}
}

func TestUnusualTypesPass(t *testing.T) {
	for _, name := range []string{"copy on write", "delta is the live state", "Merge stores a random number"} {
		t.Run(name, func(t *testing.T) {
			setQuirk(t, name)
			Run(t, stockSuite(func(s *stock) any { return *s }))
		})
	}
	t.Run("counter with a model", stockWithModel)
	t.Run("register with a model", registerWithModel)
	t.Run("without Value", running(Suite[stock]{Ops: stockSuite(nil).Ops}))
}

// anyKey returns the first key in map order.
func anyKey(s *stock) any {
	for id := range s.In {
		return id
	}
	return nil
}

func floatSum(s *stock) any {
	sum := 0.0
	for _, n := range s.In {
		sum += 0.1 * float64(n)
	}
	return sum
}

func linked(a arrivals) any {
	l := list.New()
	for _, n := range a {
		l.PushBack(n)
	}
	return l
}

// zonedFloat has a precision that depends on the time's zone, which the encoding drops.
func zonedFloat(r register) any {
	_, offset := r.at.Zone()
	return new(big.Float).SetPrec(uint(64 + offset)).SetInt64(int64(r.at.Second()))
}

func TestUnusualValuesPassWithoutAModel(t *testing.T) {
	now := func(int) time.Time { return time.Now() }
	for name, suite := range map[string]func(*testing.T){
		"slices in map order":  stockWith(sliceInMapOrder),
		"string in map order":  stockWith(stringInMapOrder),
		"any key":              stockWith(anyKey),
		"sum of floats":        stockWith(floatSum),
		"NaN":                  stockWith(func(s *stock) any { return []float64{math.NaN(), float64(len(s.In))} }),
		"pointer":              stockWith(func(s *stock) any { return new(s.In.sum()) }),
		"address":              stockWith(func(s *stock) any { return fmt.Sprintf("%p", s.In) }),
		"iterator":             stockWith(func(s *stock) any { return maps.Keys(s.In) }),
		"order of arrival":     running(arrivalsSuite(func(a arrivals) any { return a })),
		"cycle":                running(arrivalsSuite(linked)),
		"nil against empty":    running(registerSuite(seconds, textOf)),
		"time in a zone":       running(registerSuite(seconds, func(r register) any { return r.at })),
		"time in a field":      running(registerSuite(now, func(r register) any { return r })),
		"time in a text":       running(registerSuite(now, func(r register) any { return r.at.String() })),
		"time as a big.Float":  running(registerSuite(seconds, zonedFloat)),
		"register with a tie":  running(registerSuite(stopped, textOf)),
		"type with collection": running(setInMapOrder()),
	} {
		t.Run(name, suite)
	}
}

// setInMapOrder tests a type with the method Stable.
func setInMapOrder() Suite[crdt.RWSet[int]] {
	type set = crdt.RWSet[int]
	return Suite[set]{
		Ops: []Op[set]{
			{"add", func(s *set, by coterie.NodeID, n int) set { return s.Add(by, n%4) }},
			{"remove", func(s *set, by coterie.NodeID, n int) set { return s.Remove(by, n%4) }},
		},
		Value: func(s set) any {
			elements := map[int]bool{}
			for e := range s.All() {
				elements[e] = true
			}
			return slices.Collect(maps.Keys(elements))
		},
	}
}

// The package comment names these mistakes. TestRunNamesEachMistake finds some of them with another suite.
func TestMistakesThatRunCannotSee(t *testing.T) {
	plain := stockWith((*stock).total)
	for name, suite := range map[string]func(*testing.T){
		"no tie-break":                      running(registerSuite(seconds, textOf)),
		"encoding drops a field":            stockWith(func(s *stock) any { return s.In }),
		"encoding loses the order":          running(registerSuite(seconds, textOf)),
		"UnmarshalBinary keeps old state":   plain,
		"AppendBinary ignores its argument": plain,
		"UnmarshalBinary hides errors":      plain,
		"wrong value":                       plain,
		"cache not rebuilt":                 plain,
	} {
		t.Run(name, func(t *testing.T) {
			setQuirk(t, name)
			suite(t)
		})
	}
}
