package metrics

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// Set holds the sources of a program's metrics. It is an http.Handler and an expvar.Var.
// The zero value is empty and ready for use. A Set is safe for concurrent use.
type Set struct {
	// Log gets a rare warning about each source that fails, panics or hangs. Set it before the first scrape.
	// Default slog.Default from Warn up.
	Log *slog.Logger

	mu       sync.Mutex
	sources  []*source
	families []*family                 // sorted by name
	names    map[string]*family        // by each of their sample names
	values   map[[2]string]labelValues // by the name of the source and of the label
}

// family is one metric of all sources with one name.
type family struct {
	metric
	owner   string // the name of the sources
	sources int
	index   int             // in Set.families; a scrape sets it
	other   map[string]*sum // by the text of their labels
}

// Add exports the struct that snapshot returns. Each scrape calls snapshot on another goroutine, and the calls never overlap.
// A panic of snapshot goes to Set.Log. It must not scrape the Set, because that scrape would wait for it until ScrapeTimeout.
// Several sources may have one name if their labels differ. The package comment says how fields become metrics.
//
// Add returns an error, and adds nothing, for:
//   - a name or label that Prometheus rejects;
//   - a field of an unknown kind without the tag metric:"-";
//   - a duplicate of a source or of a metric.
func Add[T any](set *Set, name string, labels Labels, snapshot func() T) error {
	if snapshot == nil {
		return AddContext[T](set, name, labels, nil)
	}
	return AddContext(set, name, labels, func(context.Context) (T, error) { return snapshot(), nil })
}

// AddContext is [Add] for a snapshot that can wait or fail. Its context is cancelled after [ScrapeTimeout].
func AddContext[T any](set *Set, name string, labels Labels, snapshot func(context.Context) (T, error)) error {
	if set == nil || snapshot == nil {
		return fmt.Errorf("metrics: add %.80q: the Set and the function must not be nil", name)
	}
	err := set.add(reflect.TypeFor[T](), name, labels, func(ctx context.Context) (reflect.Value, error) {
		v, err := snapshot(ctx)
		return reflect.ValueOf(v), err
	})
	if err != nil {
		return fmt.Errorf("metrics: add %.80q: %w", name, err)
	}
	return nil
}

func (s *Set) add(t reflect.Type, name string, labels Labels, snapshot func(context.Context) (reflect.Value, error)) error {
	if t.Kind() != reflect.Struct {
		return fmt.Errorf("the function must return a struct, not %v", t)
	}
	typeName := "struct"
	if t.Name() != "" {
		typeName, _, _ = strings.Cut(t.String(), "[")
	}
	up := metric{name: name + "_up", help: upHelp, kind: KindGauge, up: true}
	schema := schema{constant: labels, metrics: []metric{upMetric: up}}
	extract, err := schema.compile(t, position{name: name, path: typeName})
	if err := errors.Join(checkName(name), labels.check(), err); err != nil {
		return err
	}
	src := &source{name: name, given: labels.text(), metrics: schema.metrics, snapshot: snapshot, extract: extract}

	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.conflict(src); err != nil {
		return err
	}
	s.register(src, labels)
	src.store(reflect.Zero(t))
	return nil
}

func checkName(name string) error {
	if !validName(name) {
		return fmt.Errorf("the name %.80q must match [a-zA-Z_:][a-zA-Z0-9_:]*", name)
	}
	return nil
}

func (s *Set) find(name, labels string) int {
	return slices.IndexFunc(s.sources, func(src *source) bool { return src.name == name && src.given == labels })
}

// conflict returns an error if a scrape with the source would be invalid.
func (s *Set) conflict(src *source) error {
	if s.find(src.name, src.given) >= 0 {
		return fmt.Errorf("duplicate of the source with the labels {%s}; use other labels, or call Remove first", src.given)
	}
	own := map[string]bool{}
	for _, m := range src.metrics {
		if err := checkName(m.name); err != nil {
			return err
		}
		for _, name := range m.sampleNames() {
			if own[name] {
				return fmt.Errorf("field %s gives a duplicate of the metric %s", m.path, name)
			}
			own[name] = true
			f := s.names[name]
			if f != nil && (f.owner != src.name || f.name != m.name || f.kind != m.kind || !slices.Equal(f.labels, m.labels)) {
				return fmt.Errorf("%s is a duplicate of the %s %s of the source %q; use another name", name, f.kind, f.name, f.owner)
			}
		}
	}
	return nil
}

func (s *Set) register(src *source, labels Labels) {
	if s.names == nil {
		s.names, s.values = map[string]*family{}, map[[2]string]labelValues{}
	}
	admitted := Labels{}
	for label, value := range labels {
		key := [2]string{src.name, label}
		if s.values[key] == nil {
			s.values[key] = labelValues{}
		}
		admitted[label] = s.values[key].admit(value)
		src.summed = src.summed || admitted[label] == otherValue
	}
	src.labels = newLabelSet(admitted)
	for _, m := range src.metrics {
		f := s.names[m.name]
		if f == nil {
			f = &family{metric: m, owner: src.name, other: map[string]*sum{}}
			for _, name := range m.sampleNames() {
				s.names[name] = f
			}
			i, _ := slices.BinarySearchFunc(s.families, f, func(a, b *family) int { return cmp.Compare(a.name, b.name) })
			s.families = slices.Insert(s.families, i, f)
		}
		f.sources++
		src.families = append(src.families, f)
	}
	s.sources = append(s.sources, src)
}

// Remove takes out the source with this name and these labels, and reports whether the Set had it.
// Call it before you add a restarted node again.
func (s *Set) Remove(name string, labels Labels) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := s.find(name, labels.text())
	if i < 0 {
		return false
	}
	src := s.sources[i]
	s.sources = slices.Delete(s.sources, i, i+1)
	for label, value := range src.labels.labels {
		if key := [2]string{name, label}; value != otherValue {
			if s.values[key].release(value); len(s.values[key]) == 0 {
				delete(s.values, key)
			}
		}
	}
	for _, f := range src.families {
		if f.sources--; f.sources == 0 {
			for _, name := range f.sampleNames() {
				delete(s.names, name)
			}
		}
	}
	s.families = slices.DeleteFunc(s.families, func(f *family) bool { return f.sources == 0 })
	return true
}
