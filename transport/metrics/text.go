package metrics

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"math"
	"net/http"
	"strconv"
	"strings"
	"sync"
)

// ServeHTTP answers with one scrape in the text format of Prometheus. It does not authenticate the caller.
func (s *Set) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	_ = s.WriteText(r.Context(), w) // An error means that the caller has gone.
}

// WriteText writes one scrape in the text format of Prometheus, version 0.0.4. It returns the error of w.
func (s *Set) WriteText(ctx context.Context, w io.Writer) error {
	out := bufio.NewWriterSize(w, 16<<10)
	var b []byte
	for _, f := range s.Gather(ctx) {
		b = appendAll(b[:0], "# HELP ", f.Name, " ", helpEscaper.Replace(f.Help), "\n# TYPE ", f.Name, " ", string(f.Kind), "\n")
		for _, series := range f.Series {
			if f.Kind == KindHistogram {
				b = appendHistogram(b, f.Name, series)
			} else {
				b = appendValue(appendName(b, f.Name, "", series.text), series.Value)
			}
			if len(b) >= out.Size()/4 {
				_, _ = out.Write(b) // Flush returns the error.
				b = b[:0]
			}
		}
		_, _ = out.Write(b)
	}
	return out.Flush()
}

var helpEscaper = strings.NewReplacer(`\`, `\\`, "\n", `\n`)

func appendAll(b []byte, parts ...string) []byte {
	for _, part := range parts {
		b = append(b, part...)
	}
	return b
}

func appendName(b []byte, name, suffix, labels string) []byte {
	if labels == "" {
		return appendAll(b, name, suffix)
	}
	return appendAll(b, name, suffix, "{", labels, "}")
}

func appendValue(b []byte, v float64) []byte {
	b = append(b, ' ')
	if math.Abs(v) < 1<<53 && v == math.Trunc(v) {
		return append(strconv.AppendInt(b, int64(v), 10), '\n')
	}
	return append(strconv.AppendFloat(b, v, 'g', -1, 64), '\n')
}

// boundTexts holds the values of the label "le".
var boundTexts = sync.OnceValue(func() (texts []string) {
	for bound := range new(Histogram).Buckets() {
		texts = append(texts, strconv.FormatFloat(float64(bound)/1e9, 'g', -1, 64))
	}
	return texts
})

func appendHistogram(b []byte, name string, s Series) []byte {
	le := `,le="`
	if s.text == "" {
		le = le[1:]
	}
	bounds := boundTexts()
	for _, n := range s.Histogram.Buckets() {
		b = appendValue(appendAll(b, name, "_bucket{", s.text, le, bounds[0], `"}`), float64(n))
		bounds = bounds[1:]
	}
	count := float64(s.Histogram.Count())
	b = appendValue(appendAll(b, name, "_bucket{", s.text, le, `+Inf"}`), count)
	b = appendValue(appendName(b, name, "_sum", s.text), s.Histogram.SumSeconds())
	return appendValue(appendName(b, name, "_count", s.text), count)
}

// String returns one scrape as a JSON object, so that expvar.Publish takes a Set. Each key is a name with its labels.
// A histogram is an object with count, sum, p50, p90 and p99, in seconds. NaN and infinite values are null.
func (s *Set) String() string {
	all := map[string]any{}
	for _, f := range s.Gather(context.Background()) {
		for _, series := range f.Series {
			all[string(appendName(nil, f.Name, "", series.text))] = jsonValue(series)
		}
	}
	text, _ := json.Marshal(all) // Finite numbers always encode.
	return string(text)
}

func jsonValue(s Series) any {
	switch h := s.Histogram; {
	case h != nil:
		return map[string]any{
			"count": h.Count(), "sum": h.SumSeconds(),
			"p50": h.Quantile(0.5).Seconds(), "p90": h.Quantile(0.9).Seconds(), "p99": h.Quantile(0.99).Seconds(),
		}
	case math.IsNaN(s.Value) || math.IsInf(s.Value, 0):
		return nil
	}
	return s.Value
}
