package metrics

import "maps"

// place is the position of a value in a snapshot.
type place struct {
	labels *labelSet
	hidden string // the keys that the labels show as "other"; empty if there are none
}

// sample is the value of one metric at one place.
type sample struct {
	place
	metric    int // index in source.metrics
	value     float64
	histogram *Histogram
}

// keys holds the keys of one snapshot that have their own series. Each read passes them on to the next read only, so the keys
// that have left take no memory.
type keys struct {
	admitted map[*collection]*admitted
	labels   map[extension]*labelSet
}

// collection is a map, slice or array in the type of a snapshot.
type collection struct{ label string }

type admitted struct {
	keys map[string]bool
	new  int // the number of keys that the read before did not have
}

// extension is a set of labels with one more label.
type extension struct {
	outer       *labelSet
	name, value string
}

// reading holds the samples of one snapshot. It shares no memory with the snapshot.
type reading struct {
	constant     *labelSet
	samples      []sample
	indexes      map[sample]int // for maps and slices: the index in samples, by metric and place
	keys, before keys
}

// add appends a sample, or adds it to an earlier sample of its place.
func (r *reading) add(s sample) {
	if s.labels != r.constant {
		series := sample{metric: s.metric, place: s.place}
		if i, ok := r.indexes[series]; ok {
			r.samples[i].value += s.value
			r.samples[i].histogram.Merge(s.histogram)
			return
		}
		r.indexes[series] = len(r.samples)
	}
	r.samples = append(r.samples, s)
}

// enter returns the place of an element of a collection. Equal labels give the same pointer.
func (r *reading) enter(at place, c *collection, key string) place {
	if r.indexes == nil {
		r.indexes, r.keys = map[sample]int{}, keys{map[*collection]*admitted{}, map[extension]*labelSet{}}
	}
	if !r.admit(c, key) {
		at.hidden += "\xff" + key // no key contains this byte
		key = otherValue
	}
	e := extension{at.labels, c.label, key}
	if at.labels = r.keys.labels[e]; at.labels != nil {
		return at
	}
	if at.labels = r.before.labels[e]; at.labels == nil {
		labels := maps.Clone(e.outer.labels)
		labels[e.name] = e.value
		at.labels = newLabelSet(labels)
	}
	r.keys.labels[e] = at.labels
	return at
}

// admit reports whether a key has its own series. The keys of the read before keep their series.
func (r *reading) admit(c *collection, key string) bool {
	now := r.keys.admitted[c]
	if now == nil {
		now = &admitted{keys: map[string]bool{}}
		r.keys.admitted[c] = now
	}
	var before map[string]bool
	if a := r.before.admitted[c]; a != nil {
		before = a.keys
	}
	if !now.keys[key] && !before[key] {
		if key == otherValue || len(before)+now.new >= MaxLabelValues {
			return false
		}
		now.new++
	}
	now.keys[key] = true
	return true
}
