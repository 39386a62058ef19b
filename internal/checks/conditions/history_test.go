package conditions

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/coterie-go/coterie/replication/consistency"
)

// Each write has a value of its own: a rising number, the name of the group, and dots up to the wanted size. So of two values
// the greater one is the newer one, which lets an application on an unordered package choose. An absent key has the value "".

// tombstone ends the value that stands for a delete, in a package that has no delete.
const tombstone = "-deleted"

// brief replaces the dots at the end of a value by their number.
func brief(value []byte) string {
	label, _, _ := bytes.Cut(value, []byte("."))
	dots := len(value) - len(label)
	if dots == 0 || bytes.Count(value, []byte(".")) != dots {
		return string(value)
	}
	return fmt.Sprintf("%s+%d", label, dots)
}

// pad is the inverse of brief.
func pad(value string) string {
	label, dots, ok := strings.Cut(value, "+")
	if !ok {
		return value
	}
	return label + strings.Repeat(".", must(strconv.Atoi(dots)))
}

type (
	request   = consistency.Access[string]
	response  = consistency.Answer[string]
	operation = consistency.Operation[request, response]
)

// recordedWrite is a write or a delete.
type recordedWrite struct {
	operation
	at id
}

// history holds the calls of all clients of a group. Its clock counts events. It is safe for concurrent use.
type history struct {
	mu     sync.Mutex
	clock  time.Duration
	writes map[string][]*recordedWrite
	reads  map[string][]operation // only of a linearizable package
}

func newHistory() *history {
	return &history{writes: map[string][]*recordedWrite{}, reads: map[string][]operation{}}
}

func (h *history) now() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.clock++
	return h.clock
}

// beginWrite returns a new value. The outcome of the write is unknown until acknowledge is called.
func (h *history) beginWrite(at id, key, suffix string, size int) (value []byte, acknowledge func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.clock++
	value = fmt.Appendf(nil, "%06d%s", h.clock, suffix)
	value = append(value, bytes.Repeat([]byte("."), max(0, size-len(value)))...)
	in := request{Kind: consistency.Write, Key: key, Value: pick(suffix != tombstone, brief(value))}
	w := &recordedWrite{operation{In: in, Call: h.clock, Unknown: true}, at}
	h.writes[key] = append(h.writes[key], w)
	return value, func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.clock++
		w.Return, w.Unknown = h.clock, false
	}
}

// keys lists the keys that a client has tried to write.
func (h *history) keys() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Sorted(maps.Keys(h.writes))
}

// newest returns the value of the last write of a key that has begun.
func (h *history) newest(key string) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	writes := h.writes[key]
	if len(writes) == 0 {
		return ""
	}
	return writes[len(writes)-1].In.Value
}

// acknowledgedAt reports whether one of the nodes has acknowledged a write.
func (h *history) acknowledgedAt(ids []id) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := slices.Concat(slices.Collect(maps.Values(h.writes))...)
	return slices.ContainsFunc(all, func(w *recordedWrite) bool { return !w.Unknown && slices.Contains(ids, w.at) })
}

// forgive permits the loss of some writes.
func (h *history) forgive(lost func(*recordedWrite) bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for key, writes := range h.writes {
		for _, w := range writes {
			if lost(w) {
				w.Unknown = true
				delete(h.reads, key)
			}
		}
	}
}

var errStale = errors.New("no order of the calls explains the read")

// judge checks a read that has just returned. With ordered, one order must explain all writes and all reads of the key, which is
// linearizability. Otherwise each read needs only an order of its own, as with a regular register.
func (h *history) judge(key, value string, began time.Duration, ordered bool) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.clock++
	if value != "" && !slices.ContainsFunc(h.writes[key], func(w *recordedWrite) bool { return w.In.Value == value }) {
		return fmt.Errorf("%q has the value %.40q, which nobody wrote there", key, value)
	}
	read := operation{In: request{Kind: consistency.Read, Key: key}, Out: response{Value: value}, Call: began, Return: h.clock}
	reads := append(slices.Clone(h.reads[key]), read)
	calls := slices.Clone(reads)
	for _, w := range h.writes[key] {
		// An unacknowledged write that nobody has read explains nothing, and doubles the search.
		if !w.Unknown || slices.ContainsFunc(reads, func(r operation) bool { return r.Out.Value == w.In.Value }) {
			calls = append(calls, w.operation)
		}
	}
	for i := range calls {
		calls[i].Client = i
	}
	if result := must(consistency.Linearizable(context.Background(), calls, consistency.Register(""))); result.Verdict != consistency.Holds {
		return fmt.Errorf("%w of %q as %q:\n%s", errStale, key, value, result.Reason)
	}
	if ordered {
		h.reads[key] = reads
	}
	return nil
}

// visible returns a value as the history has it.
func visible(value string) string { return pick(!strings.HasSuffix(value, tombstone), value) }
