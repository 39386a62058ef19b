package metrics

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"
)

// MaxLabelValues bounds the values of one label. The first values keep their own series, and later values are summed as "other".
// The bound holds for each map or slice of a source, and for the labels of all sources with one name. A key that has left its
// map or slice makes room for another key in the next scrape.
const MaxLabelValues = 1000

const otherValue = "other"

// Labels maps the names of labels to their values. As in Prometheus, an empty value equals a missing label.
type Labels map[string]string

func (l Labels) check() error {
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(l)) {
		errs = append(errs, checkLabelName(name))
		if !utf8.ValidString(l[name]) {
			errs = append(errs, fmt.Errorf("the value %.80q of label %.80q is not UTF-8", l[name], name))
		}
	}
	return errors.Join(errs...)
}

func checkLabelName(name string) error {
	switch {
	case !validName(name) || strings.Contains(name, ":"):
		return fmt.Errorf("label %.80q must match [a-zA-Z_][a-zA-Z0-9_]*", name)
	case name == "le" || strings.HasPrefix(name, "__"):
		return fmt.Errorf("label %.80q is reserved by Prometheus", name)
	}
	return nil
}

func validName(name string) bool {
	for i, c := range name {
		letter := 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || c == '_' || c == ':'
		if !letter && (i == 0 || c < '0' || c > '9') {
			return false
		}
	}
	return name != ""
}

var labelEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

// text returns the labels as they stand between the braces of the text format.
func (l Labels) text() string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(l)) {
		if l[name] != "" {
			pairs = append(pairs, name+`="`+labelEscaper.Replace(l[name])+`"`)
		}
	}
	return strings.Join(pairs, ",")
}

// labelSet holds the labels of a series with their text, so that a scrape formats no labels.
type labelSet struct {
	labels Labels
	text   string
}

func newLabelSet(labels Labels) *labelSet { return &labelSet{labels: labels, text: labels.text()} }

// labelValues counts the sources for each value of a label that has its own series.
type labelValues map[string]int

// admit returns the value itself, or "other" if the label is full.
func (v labelValues) admit(value string) string {
	if _, known := v[value]; value == otherValue || !known && len(v) >= MaxLabelValues {
		return otherValue
	}
	v[value]++
	return value
}

// release undoes one admit that returned the value.
func (v labelValues) release(value string) {
	if v[value]--; v[value] <= 0 {
		delete(v, value)
	}
}
