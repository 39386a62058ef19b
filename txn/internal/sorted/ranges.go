package sorted

// Ranges is a set of keys that is stored as ranges. A range has its first key, and lacks its end. Ranges that touch are
// joined. The zero value is empty. It is not safe for concurrent use.
type Ranges struct {
	ends   Keys
	starts map[string]string // by end
}

func (r *Ranges) put(from, to string) {
	if r.starts == nil {
		r.starts = make(map[string]string)
	}
	if from < to {
		r.ends.Insert(to)
		r.starts[to] = from
	}
}

// take removes a range, and returns its first key.
func (r *Ranges) take(end string) string {
	from := r.starts[end]
	r.ends.Remove(end)
	delete(r.starts, end)
	return from
}

// Add adds a range, and returns the end of the joined range.
func (r *Ranges) Add(from, to string) string {
	for end, ok := r.ends.Seek(from); ok && r.starts[end] <= to; end, ok = r.ends.Seek(from) {
		from, to = min(from, r.take(end)), max(to, end)
	}
	r.put(from, to)
	return to
}

// Remove removes one key.
func (r *Ranges) Remove(key string) {
	if len(r.starts) == 0 {
		return
	}
	next := key + "\x00"
	if end, ok := r.ends.Seek(next); ok && r.starts[end] <= key {
		r.put(r.take(end), key)
		r.put(next, end)
	}
}

// Trim cuts the keys of the set from both sides of a range. If the set has the whole range, the result has from >= to.
func (r *Ranges) Trim(from, to string) (string, string) {
	if end, ok := r.ends.Seek(from); ok && r.starts[end] <= from {
		from = end
	}
	if end, ok := r.ends.Seek(to); ok && r.starts[end] < to {
		to = r.starts[end]
	}
	return from, to
}
