package mq

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Filter is a condition on the attributes of a message. The zero value matches every message. A comparison with a missing
// attribute is false, so its Not is true. A filter has at most 16 levels, 64 terms and 32 KiB of text.
type Filter struct {
	operator  operator
	attribute string
	values    []string
	bound     float64
	terms     []Filter
}

type operator uint8

const (
	opAnd operator = iota
	opOr
	opNot
	opIn
	opPrefix
	opLess
)

const (
	maxFilterDepth = 16
	maxFilterTerms = 64
)

// And matches if all terms match.
func And(terms ...Filter) Filter { return Filter{operator: opAnd, terms: slices.Clone(terms)} }

// Or matches if at least one term matches.
func Or(terms ...Filter) Filter { return Filter{operator: opOr, terms: slices.Clone(terms)} }

// Not matches if the term does not match.
func Not(term Filter) Filter { return Filter{operator: opNot, terms: []Filter{term}} }

// Eq matches if the attribute has the value.
func Eq(attribute, value string) Filter { return In(attribute, value) }

// In matches if the attribute has one of the values. It takes at most 256 values.
func In(attribute string, values ...string) Filter {
	return Filter{operator: opIn, attribute: attribute, values: slices.Clone(values)}
}

// Prefix matches if the attribute begins with the prefix.
func Prefix(attribute, prefix string) Filter {
	return Filter{operator: opPrefix, attribute: attribute, values: []string{prefix}}
}

// Less matches if the attribute is a number below the bound. It reads the attribute by strconv.ParseFloat.
func Less(attribute string, bound float64) Filter {
	return Filter{operator: opLess, attribute: attribute, bound: bound}
}

// Match reports whether the attributes meet the condition.
func (f Filter) Match(attributes map[string]string) bool {
	value, present := attributes[f.attribute]
	switch f.operator {
	case opAnd:
		return !f.someTerm(attributes, false)
	case opOr:
		return f.someTerm(attributes, true)
	case opNot:
		return !f.someTerm(attributes, true)
	case opIn:
		return present && slices.Contains(f.values, value)
	case opPrefix:
		return present && slices.ContainsFunc(f.values, func(prefix string) bool { return strings.HasPrefix(value, prefix) })
	default:
		n, err := strconv.ParseFloat(value, 64)
		return err == nil && n < f.bound
	}
}

// someTerm reports whether a term gives the result.
func (f Filter) someTerm(attributes map[string]string, result bool) bool {
	return slices.ContainsFunc(f.terms, func(term Filter) bool { return term.Match(attributes) == result })
}

type filterSize struct{ terms, bytes int }

// check stops at the first excess, because shared terms can make a small value exponentially large.
func (f Filter) check(depth int, size *filterSize) error {
	size.terms++
	size.bytes += len(f.attribute)
	for _, value := range f.values {
		size.bytes += len(value)
	}
	switch {
	case depth > maxFilterDepth:
		return fmt.Errorf("is deeper than %d levels", maxFilterDepth)
	case size.terms > maxFilterTerms:
		return fmt.Errorf("has more than %d terms", maxFilterTerms)
	case size.bytes > maxAttributeBytes:
		return fmt.Errorf("has more than %d bytes", maxAttributeBytes)
	case len(f.values) > maxAttributes:
		return fmt.Errorf("has an In with more than %d values", maxAttributes)
	case math.IsNaN(f.bound):
		return errors.New("compares with NaN")
	}
	for _, term := range f.terms {
		if err := term.check(depth+1, size); err != nil {
			return err
		}
	}
	return nil
}

// MarshalBinary encodes the filter, for a Broker that stores declarations elsewhere.
func (f Filter) MarshalBinary() ([]byte, error) {
	if err := f.check(1, new(filterSize)); err != nil {
		return nil, fmt.Errorf("%w: Filter %w", ErrInvalid, err)
	}
	c := encoder(firstRules, 64)
	c.filter(&f, 1)
	return c.out, nil
}

// UnmarshalBinary decodes a result of MarshalBinary. After an error the filter is unchanged.
func (f *Filter) UnmarshalBinary(data []byte) error {
	var decoded Filter
	if err := decode(data, "filter", firstRules, func(c *codec) { c.filter(&decoded, 1) }); err != nil {
		return err
	}
	*f = decoded
	return nil
}

type filterJSON struct {
	Binary []byte `json:"binary,omitempty"`
}

// MarshalJSON returns {} for the zero value. Any other filter is an object with the result of MarshalBinary in its member "binary".
func (f Filter) MarshalJSON() (_ []byte, err error) {
	var out filterJSON
	if f.operator != opAnd || len(f.terms) > 0 {
		if out.Binary, err = f.MarshalBinary(); err != nil {
			return nil, err
		}
	}
	return json.Marshal(out)
}

// UnmarshalJSON decodes a result of MarshalJSON. After an error, and for null, the filter is unchanged.
func (f *Filter) UnmarshalJSON(text []byte) error {
	var in *filterJSON
	strict := json.NewDecoder(bytes.NewReader(text))
	strict.DisallowUnknownFields()
	switch err := strict.Decode(&in); {
	case err != nil:
		return fmt.Errorf("%w: Filter is not a result of MarshalJSON: %w", ErrInvalid, err)
	case in == nil:
	case in.Binary == nil:
		*f = Filter{}
	default:
		if err := f.UnmarshalBinary(in.Binary); err != nil {
			return fmt.Errorf("%w: %w", ErrInvalid, err)
		}
	}
	return nil
}

func (c *codec) filter(f *Filter, depth int) {
	number(c, &f.operator)
	if f.operator > opLess || depth > maxFilterDepth {
		c.in.Fail("filter with operator %d at depth %d", f.operator, depth)
		return
	}
	c.string(&f.attribute)
	list(c, &f.values, maxAttributes, c.string)
	bits := math.Float64bits(f.bound)
	if number(c, &bits); c.reading {
		f.bound = math.Float64frombits(bits)
	}
	list(c, &f.terms, maxFilterTerms, func(term *Filter) { c.filter(term, depth+1) })
}
