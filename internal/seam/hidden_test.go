package seam_test

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/seam"
)

// The seam of these tests is io.Closer, and its optional method is Flush.
var flush = seam.Method[interface{ Flush() }]("Flush")

type (
	closes  struct{}
	flushes struct{ _ int }

	embedsCloser struct{ io.Closer }
	forwards     struct{ io.Closer }
	holdsCloser  struct {
		closes
		inner io.Closer
	}
	holdsPointer struct {
		closes
		inner *flushes
	}
	holdsValue struct {
		closes
		inner flushes
	}
	holdsMap struct {
		closes
		shards map[string]io.Closer
	}
	holdsNested struct {
		closes
		state struct{ shards []*flushes }
	}
	list          []io.Closer
	declaresInner struct {
		closes
		inner, result io.Closer
	}
)

func (closes) Close() error               { return nil }
func (list) Close() error                 { return nil }
func (*flushes) Close() error             { return nil }
func (*flushes) Flush()                   {}
func (forwards) Flush()                   {}
func (d declaresInner) Unwrap() io.Closer { return d.result }

func TestWrapperThatLosesAMethodIsRejected(t *testing.T) {
	inner := new(flushes)
	ring := new(holdsCloser)
	ring.inner = &holdsCloser{inner: ring}
	hides := declaresInner{inner: inner}
	for name, c := range map[string]struct {
		value             io.Closer
		visible, declared string // the wrapper that each check blames, if any
	}{
		"nil":                        {},
		"no wrapper":                 {value: inner},
		"nothing to lose":            {value: holdsCloser{inner: closes{}}},
		"empty field":                {value: holdsCloser{}},
		"ring":                       {value: ring},
		"struct without a name":      {value: struct{ io.Closer }{inner}},
		"own method":                 {value: forwards{inner}},
		"Unwrap":                     {value: declaresInner{inner: inner, result: inner}},
		"Unwrap returns nil":         {value: hides},
		"around an Unwrap of nil":    {value: embedsCloser{hides}},
		"embedded":                   {embedsCloser{inner}, "", "embedsCloser"},
		"named field":                {holdsCloser{inner: inner}, "holdsCloser", "holdsCloser"},
		"concrete field":             {holdsPointer{inner: inner}, "holdsPointer", "holdsPointer"},
		"field that is a struct":     {&holdsValue{inner: flushes{}}, "holdsValue", "holdsValue"},
		"map":                        {holdsMap{shards: map[string]io.Closer{"a": closes{}, "b": inner}}, "holdsMap", "holdsMap"},
		"slice in a nested struct":   {holdsNested{state: struct{ shards []*flushes }{[]*flushes{inner}}}, "holdsNested", "holdsNested"},
		"slice type":                 {list{nil, inner}, "list", "list"},
		"two levels down":            {holdsCloser{inner: embedsCloser{inner}}, "holdsCloser", "holdsCloser"},
		"around a named field":       {embedsCloser{holdsCloser{inner: inner}}, "holdsCloser", "embedsCloser"},
		"named field behind Unwrap":  {declaresInner{result: holdsCloser{inner: inner}}, "holdsCloser", "holdsCloser"},
		"named field around Unwrap":  {holdsCloser{inner: declaresInner{result: inner}}, "holdsCloser", "holdsCloser"},
		"embedded value with Unwrap": {embedsCloser{declaresInner{result: inner}}, "", "embedsCloser"},
	} {
		t.Run(name, func(t *testing.T) {
			blames := func(wrapper string, err error) {
				t.Helper()
				if wrapper == "" {
					require.NoError(t, err)
					return
				}
				require.ErrorContains(t, err, wrapper+" hides the method Flush of the *seam_test.flushes")
				require.ErrorContains(t, err, "Unwrap() io.Closer")
			}
			blames(c.visible, seam.CheckVisible(c.value, flush))
			blames(c.declared, seam.CheckDeclared(c.value, flush))
		})
	}
}
