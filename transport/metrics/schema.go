package metrics

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// maxNesting bounds the maps and slices inside each other. It also ends the walk through a recursive type.
const maxNesting = 4

// metric describes one name that a source exports.
type metric struct {
	name, help string
	path       string // the path of the field in Go
	kind       Kind
	labels     []string // the labels of the maps and slices around the field
	up         bool     // the metric is NAME_up
}

// sampleNames returns the names that the metric occupies in the text format.
func (m metric) sampleNames() []string {
	if m.kind == KindHistogram {
		return []string{m.name, m.name + "_bucket", m.name + "_sum", m.name + "_count"}
	}
	return []string{m.name}
}

// extractor adds the samples in a value to a reading.
type extractor func(r *reading, v reflect.Value, p place)

// schema collects the metrics of a type. Add walks the type once, so that a scrape parses no tags.
type schema struct {
	constant Labels
	metrics  []metric
}

// position is a place in the type of a snapshot.
type position struct {
	name   string   // the name of the metric so far
	path   string   // the path of the field in Go
	help   string   // from the innermost tag; empty without one
	kind   Kind     // from a tag; empty without one
	label  string   // from a tag; empty without one
	labels []string // the labels of the enclosing maps and slices
}

func (s *schema) compile(t reflect.Type, at position) (extractor, error) {
	if k := t.Kind(); k == reflect.Map || k == reflect.Slice || k == reflect.Array {
		return s.compileCollection(t, at)
	}
	switch {
	case at.label != "":
		return nil, fmt.Errorf("field %s has the tag label=%s, but is not a map, slice or array", at.path, at.label)
	case t.Kind() == reflect.Struct:
		return s.compileStruct(t, at)
	case t == reflect.TypeFor[*Histogram]():
		index := s.declare(at, KindHistogram, "_seconds")
		return func(r *reading, v reflect.Value, p place) {
			h, _ := reflect.TypeAssert[*Histogram](v)
			r.add(sample{metric: index, place: p, histogram: h.Clone()})
		}, nil
	}
	return s.compileNumber(t, at)
}

func (s *schema) compileNumber(t reflect.Type, at position) (extractor, error) {
	if _, ok := number(reflect.Zero(t)); !ok {
		return nil, unknownKind(t, at)
	}
	kind, unit, divisor := KindGauge, "", 1.0
	if t.Kind() == reflect.Uint64 {
		kind = KindCounter
	}
	if t == reflect.TypeFor[time.Duration]() {
		unit, divisor = "_seconds", 1e9
	}
	index := s.declare(at, cmp.Or(at.kind, kind), unit)
	return func(r *reading, v reflect.Value, p place) {
		value, _ := number(v)
		r.add(sample{metric: index, place: p, value: value / divisor})
	}, nil
}

func unknownKind(t reflect.Type, at position) error {
	return fmt.Errorf(`%s has the type %v, which gives no metric; leave it out by the tag metric:"-"`, at.path, t)
}

func number(v reflect.Value) (value float64, ok bool) {
	switch {
	case v.CanUint():
		return float64(v.Uint()), true
	case v.CanInt():
		return float64(v.Int()), true
	case v.CanFloat():
		return v.Float(), true
	case v.Kind() == reflect.Bool && v.Bool():
		return 1, true
	}
	return 0, v.Kind() == reflect.Bool
}

// declare adds a metric and returns its index.
func (s *schema) declare(at position, kind Kind, unit string) int {
	name := strings.TrimSuffix(at.name, unit) + unit
	if kind == KindCounter {
		name = strings.TrimSuffix(name, "_total") + "_total"
	}
	help := cmp.Or(at.help, fmt.Sprintf("This %s shows the field %s.", kind, at.path))
	s.metrics = append(s.metrics, metric{name: name, help: help, path: at.path, kind: kind, labels: at.labels})
	return len(s.metrics) - 1
}

func (s *schema) compileStruct(t reflect.Type, at position) (extractor, error) {
	fields := make([]extractor, t.NumField())
	hidden := 0
	for i := range fields {
		field := t.Field(i)
		embedded := field.Anonymous && field.Type.Kind() == reflect.Struct
		if !field.IsExported() && !embedded {
			hidden++
			continue
		}
		tag := field.Tag.Get("metric")
		if tag == "-" || tag == "key" {
			continue
		}
		inner := at
		inner.path += "." + field.Name
		inner.help = cmp.Or(strings.ToValidUTF8(field.Tag.Get("help"), "\uFFFD"), at.help)
		if !embedded {
			inner.name += "_" + snakeCase(field.Name)
		}
		err := inner.applyTag(tag)
		if err == nil {
			fields[i], err = s.compile(field.Type, inner)
		}
		if err != nil {
			return nil, err
		}
	}
	if hidden > 0 && hidden == len(fields) { // such as time.Time and atomic.Uint64
		return nil, unknownKind(t, at)
	}
	return func(r *reading, v reflect.Value, p place) {
		for i, extract := range fields {
			if extract != nil {
				extract(r, v.Field(i), p)
			}
		}
	}, nil
}

func (p *position) applyTag(tag string) error {
	for option := range strings.SplitSeq(tag, ",") {
		switch label, isLabel := strings.CutPrefix(option, "label="); {
		case isLabel:
			if err := checkLabelName(label); err != nil {
				return fmt.Errorf("field %s: %w", p.path, err)
			}
			p.label = label
		case Kind(option) == KindGauge, Kind(option) == KindCounter:
			p.kind = Kind(option)
		case option != "":
			return fmt.Errorf(`field %s has the tag %q; known tags are "-", "key", "gauge", "counter" and "label=NAME"`, p.path, tag)
		}
	}
	return nil
}

func (s *schema) compileCollection(t reflect.Type, at position) (extractor, error) {
	keyType, keyField := keyOf(t)
	label := cmp.Or(at.label, defaultLabel(keyType != nil, at.labels))
	_, constant := s.constant[label]
	switch {
	case len(at.labels) == maxNesting:
		return nil, fmt.Errorf("field %s nests more than %d maps and slices", at.path, maxNesting)
	case constant || slices.Contains(at.labels, label):
		return nil, fmt.Errorf("field %s needs the label %q, which is in use; rename one of them", at.path, label)
	case keyType != nil && !isKey(reflect.Zero(keyType)):
		return nil, fmt.Errorf("field %s has keys of type %v; a key must be a string or an integer", at.path, keyType)
	}
	at.label, at.labels = "", append(slices.Clip(at.labels), label)
	extract, err := s.compile(t.Elem(), at)
	c := &collection{label}
	return func(r *reading, v reflect.Value, p place) {
		for _, e := range elements(v, keyField) {
			extract(r, e.value, r.enter(p, c, e.key))
		}
	}, err
}

func defaultLabel(keyed bool, taken []string) string {
	label := "index"
	if keyed {
		label = "key"
	}
	if slices.Contains(taken, label) {
		label += strconv.Itoa(len(taken) + 1)
	}
	return label
}

// keyOf returns the type of a collection's keys, or nil if indexes serve as keys. The field has the tag "key", or is -1.
func keyOf(t reflect.Type) (key reflect.Type, field int) {
	if t.Kind() == reflect.Map {
		return t.Key(), -1
	}
	if t.Elem().Kind() == reflect.Struct {
		for f := range t.Elem().Fields() {
			if f.Tag.Get("metric") == "key" {
				return f.Type, f.Index[0]
			}
		}
	}
	return nil, -1
}

func isKey(v reflect.Value) bool { return v.Kind() == reflect.String || v.CanInt() || v.CanUint() }

// keyText repairs invalid UTF-8, because one such key would make Prometheus reject the whole scrape.
func keyText(v reflect.Value) string { return strings.ToValidUTF8(fmt.Sprint(v), "\uFFFD") }

type element struct {
	key   string
	value reflect.Value
}

// elements lists a map by key, and a slice or array by index.
func elements(v reflect.Value, keyField int) []element {
	all := make([]element, 0, v.Len())
	for key, value := range v.Seq2() {
		if keyField >= 0 {
			key = value.Field(keyField)
		}
		all = append(all, element{keyText(key), value})
	}
	if v.Kind() == reflect.Map {
		slices.SortFunc(all, func(a, b element) int { return cmp.Compare(a.key, b.key) })
	}
	return all
}

// snakeCase turns "TLSErrors" into "tls_errors", and "KnownIDs" into "known_ids".
func snakeCase(name string) string {
	runes := []rune(name)
	lower := func(i int) bool { return i < len(runes) && unicode.IsLower(runes[i]) }
	var out []rune
	for i, c := range runes {
		beginsWord := lower(i+1) && (runes[i+1] != 's' || lower(i+2))
		if i > 0 && unicode.IsUpper(c) && (!unicode.IsUpper(runes[i-1]) || beginsWord) {
			out = append(out, '_')
		}
		out = append(out, unicode.ToLower(c))
	}
	return string(out)
}
