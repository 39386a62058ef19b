package coterie_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
)

// Seam stands for an interface such as coterie.Transport. It is exported, because As skips an unexported field.
type Seam interface{ Do() }

// Wider has more methods than the Seam.
type Wider interface {
	Seam
	Extra()
}

// Other is no Seam.
type Other interface{ Extra() }

type unexportedSeam interface{ Do() }

// optional is the method that the tests look for.
type optional interface{ name() string }

// base has the optional method, and plain lacks it. Neither wraps a value.
type (
	base  string
	plain struct{}
)

func (base) Do()            {}
func (base) Extra()         {}
func (b base) name() string { return string(b) }
func (plain) Do()           {}

type (
	embeds               struct{ Seam }
	embedsGeneric[T any] struct {
		Value T
		Seam
	}
	embedsWider      struct{ Wider }
	embedsWrapper    struct{ embeds }
	embedsPointer    struct{ *embeds }
	embedsUnwrapper  struct{ unwraps }
	embedsUnexported struct{ unexportedSeam }
	embedsOther      struct {
		plain
		Other
	}
	holds struct {
		plain
		Inner Seam
	}
)

// overrides has the optional method itself.
type overrides struct {
	Seam
	own string
}

func (o overrides) name() string { return o.own }

// unwraps embeds one value, and declares another.
type unwraps struct {
	Seam
	declared Seam
}

func (u unwraps) Unwrap() Seam { return u.declared }

type unwrapsByPointer struct{ inner Seam }

func (*unwrapsByPointer) Do()            {}
func (u *unwrapsByPointer) Unwrap() Seam { return u.inner }

// unwrapsOther has a method Unwrap with another result.
type unwrapsOther struct{ Seam }

func (unwrapsOther) Unwrap() base { return "of another type" }

type unwrapsWider struct {
	plain
	inner Wider
}

func (u unwrapsWider) Unwrap() Wider { return u.inner }

// hidesByPointer is a Seam also as a value, which lacks the method Unwrap.
type hidesByPointer struct{ Seam }

func (*hidesByPointer) Unwrap() Seam { return nil }

type function func() Seam

func (function) Do()            {}
func (f function) Unwrap() Seam { return f() }

// nameBehind returns the name of the value that As finds, or "".
func nameBehind(t require.TestingT, s Seam) string {
	found, ok := coterie.As[optional](s)
	if !ok {
		require.Nil(t, found)
		return ""
	}
	return found.name()
}

func TestAsFollowsItsRules(t *testing.T) {
	const inner = base("inner")
	for rule, c := range map[string]struct {
		value Seam
		want  string
	}{
		"the value itself":        {inner, "inner"},
		"no value has the method": {embeds{plain{}}, ""},
		"the first value wins":    {embeds{overrides{inner, "outer"}}, "outer"},

		"Unwrap":                        {unwraps{declared: inner}, "inner"},
		"Unwrap of a pointer":           {&unwrapsByPointer{inner}, "inner"},
		"Unwrap of a function":          {function(func() Seam { return inner }), "inner"},
		"Unwrap comes before the field": {unwraps{base("embedded"), inner}, "inner"},
		"Unwrap hides by nil":           {unwraps{inner, nil}, ""},
		"Unwrap with another result":    {unwrapsOther{inner}, "inner"},
		"Unwrap with a wider result":    {unwrapsWider{inner: inner}, "inner"},
		"Unwrap of a value's pointer":   {hidesByPointer{inner}, ""},
		"a promoted Unwrap hides too":   {embedsUnwrapper{unwraps{inner, nil}}, ""},

		"an embedded interface":          {embeds{inner}, "inner"},
		"a pointer to a wrapper":         {&embeds{inner}, "inner"},
		"a generic struct":               {embedsGeneric[int]{Seam: inner}, "inner"},
		"a generic struct with a Seam":   {embedsGeneric[Seam]{base("field"), inner}, "inner"},
		"a wider interface":              {embedsWider{inner}, "inner"},
		"an embedded wrapper":            {embedsWrapper{embeds{inner}}, "inner"},
		"an embedded pointer":            {embedsPointer{&embeds{inner}}, "inner"},
		"another interface hides":        {embedsOther{Other: inner}, ""},
		"an unexported field hides":      {embedsUnexported{inner}, ""},
		"a named field hides":            {holds{Inner: inner}, ""},
		"a struct without a name hides":  {struct{ Seam }{inner}, ""},
		"so does a pointer to it":        {&struct{ Seam }{inner}, ""},
		"it also hides behind a wrapper": {embeds{struct{ Seam }{inner}}, ""},

		"nil":                          {nil, ""},
		"a wrapper of nil":             {embeds{}, ""},
		"a nil pointer":                {(*embeds)(nil), ""},
		"a wrapper of a nil pointer":   {embeds{(*embeds)(nil)}, ""},
		"an embedded nil pointer":      {embedsPointer{}, ""},
		"Unwrap returns a nil pointer": {unwraps{inner, (*embeds)(nil)}, ""},
	} {
		t.Run(rule, func(t *testing.T) { require.Equal(t, c.want, nameBehind(t, c.value)) })
	}
}

func TestAsTakesAnyStaticType(t *testing.T) {
	wrapper := &unwrapsByPointer{embeds{base("inner")}}
	found, ok := coterie.As[optional](wrapper)
	require.True(t, ok)
	require.Equal(t, "inner", found.name())
	_, ok = coterie.As[optional](any(wrapper))
	require.True(t, ok)
	_, ok = coterie.As[optional](unwraps{base("hidden"), nil})
	require.False(t, ok)
}

// A type assertion finds such a pointer too, and its methods may permit nil.
func TestAsReturnsANilPointerThatHasTheMethods(t *testing.T) {
	found, ok := coterie.As[optional](Seam(embeds{(*overrides)(nil)}))
	require.True(t, ok)
	require.Equal(t, (*overrides)(nil), found)
}

func TestAsFindsAConcreteType(t *testing.T) {
	found, ok := coterie.As[base](Seam(embeds{base("inner")}))
	require.True(t, ok)
	require.Equal(t, base("inner"), found)
}

func TestAsOnAnyStackOfWrappers(t *testing.T) {
	transparent := []func(Seam) Seam{
		func(s Seam) Seam { return embeds{s} },
		func(s Seam) Seam { return &embeds{s} },
		func(s Seam) Seam { return embedsGeneric[Seam]{base("field"), s} },
		func(s Seam) Seam { return embedsWrapper{embeds{s}} },
		func(s Seam) Seam { return &embedsPointer{&embeds{s}} },
		func(s Seam) Seam { return embedsUnwrapper{unwraps{base("embedded"), s}} },
		func(s Seam) Seam { return &unwrapsByPointer{s} },
		func(s Seam) Seam { return unwrapsOther{s} },
		func(s Seam) Seam { return function(func() Seam { return s }) },
	}
	opaque := []func(Seam) Seam{
		func(s Seam) Seam { return struct{ Seam }{s} },
		func(s Seam) Seam { return unwraps{s, nil} },
		func(s Seam) Seam { return holds{Inner: s} },
		func(s Seam) Seam { return embedsUnexported{s} },
	}
	rapid.Check(t, func(t *rapid.T) {
		// The oracle grows with the stack: a wrapper keeps the visible name, hides it, or replaces it.
		stack, want := Seam(base("base")), "base"
		t.Repeat(map[string]func(*rapid.T){
			"wrap": func(t *rapid.T) { stack = rapid.SampledFrom(transparent).Draw(t, "wrapper")(stack) },
			"hide": func(t *rapid.T) {
				stack = rapid.SampledFrom(opaque).Draw(t, "wrapper")(stack)
				want = ""
			},
			"override": func(t *rapid.T) {
				want = rapid.StringMatching("[a-z]{4}").Draw(t, "name")
				stack = overrides{stack, want}
			},
			"": func(t *rapid.T) { require.Equal(t, want, nameBehind(t, stack)) },
		})
	})
}
