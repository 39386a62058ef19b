package crdttest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
)

// quirk is the one mistake, or the one unusual habit, of the types in this file. It cannot be a field, because Run begins
// with zero values.
var quirk string

func setQuirk(t *testing.T, name string) {
	t.Helper()
	quirk = name
	t.Cleanup(func() { quirk = "" })
}

type counts map[coterie.NodeID]int

func (c *counts) sum() (total int) {
	for _, n := range *c {
		total += n
	}
	return total
}

func (c *counts) merge(other counts) {
	if quirk == "Merge adopts a map" && *c == nil {
		*c = other
	}
	if quirk == "copy on write" {
		*c = maps.Clone(*c)
	}
	for id, n := range other {
		if *c == nil {
			*c = counts{}
		}
		switch quirk {
		case "Merge adds":
			(*c)[id] += n
		case "Merge overwrites":
			(*c)[id] = n
		default:
			(*c)[id] = max((*c)[id], n)
		}
	}
}

func (c *counts) add(by coterie.NodeID) (delta counts) {
	if *c == nil {
		*c = counts{}
	}
	if quirk == "copy on write" {
		*c = maps.Clone(*c)
	}
	(*c)[by]++
	return counts{by: (*c)[by]}
}

// stock is a counter that goes up and down.
type stock struct {
	In, Out counts
	own     int    // the operations of this replica; neither merged nor encoded
	added   int    // a cache of In.sum()
	merge   uint64 // a random number for the last merge; not encoded
}

func (s *stock) Merge(other stock) {
	s.In.merge(other.In)
	if quirk != "Merge skips a field" {
		s.Out.merge(other.Out)
	}
	if quirk == "Merge empties its argument" {
		clear(other.Out)
	}
	if quirk == "Merge stores a random number" {
		s.merge = rand.Uint64()
	}
	s.added = s.In.sum()
}

func (s *stock) Clone() stock {
	clone := *s
	switch quirk {
	case "shallow Clone", "copy on write":
		return clone
	case "Clone shares one map":
	case "Clone skips a field":
		clone.Out = nil
	default:
		clone.Out = maps.Clone(s.Out)
	}
	clone.In = maps.Clone(s.In)
	return clone
}

func (s *stock) AppendBinary(b []byte) ([]byte, error) {
	sent := *s
	switch quirk {
	case "encoding drops a field":
		sent.Out = nil
	case "encoding is always {}":
		sent = stock{}
	case "encoding in map order":
		b = fmt.Append(b, slices.Collect(maps.Keys(s.In)))
	case "AppendBinary ignores its argument":
		b = nil
	}
	text, err := json.Marshal(sent)
	return append(b, text...), err
}

func (s *stock) UnmarshalBinary(b []byte) error {
	if quirk != "UnmarshalBinary keeps old state" {
		*s = stock{}
	}
	err := json.Unmarshal(b, s)
	if quirk == "UnmarshalBinary skips a field" {
		s.Out = nil
	}
	if quirk != "cache not rebuilt" {
		s.added = s.In.sum()
	}
	if quirk == "UnmarshalBinary hides errors" {
		return nil
	}
	return err
}

func (s *stock) deltaOf(change stock) stock {
	s.own++
	s.added = s.In.sum()
	switch quirk {
	case "delta misses the change":
		change.Out = nil
	case "delta is the live state":
		return *s
	}
	return change
}

func (s *stock) total() any {
	if quirk == "wrong value" {
		return s.added
	}
	return s.added - s.Out.sum()
}

func stockSuite(value func(*stock) any) Suite[stock] {
	return Suite[stock]{
		Ops: []Op[stock]{
			{"in", func(s *stock, by coterie.NodeID, _ int) stock { return s.deltaOf(stock{In: s.In.add(by)}) }},
			{"out", func(s *stock, by coterie.NodeID, _ int) stock { return s.deltaOf(stock{Out: s.Out.add(by)}) }},
		},
		Value: func(s stock) any { return value(&s) },
	}
}

// stockModel takes the last event of each replica and kind, because its delta covers the earlier events.
func stockModel(history []Event) any {
	kinds := map[string]counts{"in": {}, "out": {}}
	for _, e := range history {
		kinds[e.Op][e.By] = 1
		for _, p := range e.Past {
			if p.By == e.By && p.Op == e.Op {
				kinds[e.Op][e.By]++
			}
		}
	}
	in, out := kinds["in"], kinds["out"]
	return in.sum() - out.sum()
}

// register keeps the write with the latest time.
type register struct {
	at   time.Time
	text []byte
}

func (r *register) Merge(other register) {
	order := other.at.Compare(r.at)
	if quirk != "no tie-break" {
		order = cmp.Or(order, slices.Compare(other.text, r.text))
	}
	// Among writes within two seconds, the greater text wins. So three writes can beat each other in a circle.
	if quirk == "close times tie" && other.at.Sub(r.at).Abs() < 2*time.Second {
		order = cmp.Or(slices.Compare(other.text, r.text), order)
	}
	if order > 0 {
		*r = other
	}
}

func (r *register) Clone() register { return *r }

const timeLayout = "2006-01-02T15:04:05.000000000"

func (r *register) AppendBinary(b []byte) ([]byte, error) {
	at := r.at.UTC()
	if quirk == "encoding drops the time" {
		at = time.Time{}
	}
	text := r.text
	if quirk == "encoding loses the order" {
		text = slices.Sorted(slices.Values(text))
	}
	return append(at.AppendFormat(b, timeLayout), text...), nil
}

func (r *register) UnmarshalBinary(b []byte) (err error) {
	r.text = b[len(timeLayout):]
	if quirk != "UnmarshalBinary keeps its input" {
		r.text = slices.Clone(r.text)
	}
	r.at, err = time.Parse(timeLayout, string(b[:len(timeLayout)]))
	return err
}

// registerSuite writes at the times that a clock gives for n.
func registerSuite(clock func(n int) time.Time, value func(register) any) Suite[register] {
	suite := Suite[register]{Value: value}
	for _, text := range []string{"xa", "ya", "za"} {
		suite.Ops = append(suite.Ops, Op[register]{text, func(r *register, _ coterie.NodeID, n int) register {
			delta := register{clock(n), []byte(text)}
			r.Merge(delta)
			return delta
		}})
	}
	return suite
}

// arrivals is a set of numbers in the order of their arrival. Its encoding is sorted.
type arrivals []int

func (a *arrivals) Merge(other arrivals) {
	for _, n := range other {
		if !slices.Contains(*a, n) {
			*a = append(*a, n)
		}
	}
}

func (a *arrivals) Clone() arrivals {
	if quirk == "Clone shares an array" {
		return *a
	}
	return slices.Clone(*a)
}

func (a *arrivals) AppendBinary(b []byte) ([]byte, error) {
	text, err := json.Marshal(slices.Sorted(slices.Values(*a)))
	return append(b, text...), err
}

func (a *arrivals) UnmarshalBinary(b []byte) error { return json.Unmarshal(b, (*[]int)(a)) }

func arrivalsSuite(value func(arrivals) any) Suite[arrivals] {
	add := func(a *arrivals, _ coterie.NodeID, n int) arrivals {
		*a = append(*a, n)
		return arrivals{n}
	}
	return Suite[arrivals]{Ops: []Op[arrivals]{{"add", add}}, Value: value}
}
