package consensustest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// words counts how often each command came. Each bug is one mistake of those that Check looks for.
type words struct {
	counts map[string]int
	due    time.Time
	bug    string
	buf    []byte
	asked  int
	log    [][]byte
}

func (w *words) Apply(e coterie.Entry) []byte {
	if w.counts == nil {
		w.counts = map[string]int{}
	}
	if !w.due.IsZero() && !e.Time.Before(w.due) && w.bug != "deadline" {
		w.due = time.Time{}
	}
	if len(e.Command) == 0 {
		return nil
	}
	w.log = append(w.log, e.Command) // it may be kept
	if strings.HasPrefix(string(e.Command), "timer") {
		w.due = e.Time.Add(1500 * time.Millisecond)
	}
	w.counts[string(e.Command)]++
	if w.bug == "command" {
		clear(w.log[0])
	}
	if w.bug == "order" {
		var all []string
		for word := range w.counts {
			all = append(all, word)
		}
		return []byte(strings.Join(all, " "))
	}
	w.buf = fmt.Append(w.buf[:0], w.counts[string(e.Command)]+w.asked)
	if w.bug == "result" {
		return w.buf
	}
	return bytes.Clone(w.buf)
}

func (w *words) Deadline() time.Time { return w.due }

func (w *words) Query(q []byte) ([]byte, error) {
	if w.bug == "query" {
		w.asked++
	}
	if len(q) == 0 {
		return nil, io.ErrNoProgress
	}
	return fmt.Append(nil, w.counts[string(q)]), nil
}

type saved struct {
	Counts map[string]int
	Due    time.Time
}

func (w *words) Snapshot() (func(io.Writer) error, error) {
	s := saved{maps.Clone(w.counts), w.due}
	if w.bug == "frozen" {
		s.Counts = w.counts
	}
	if w.bug == "lost" {
		s.Due, s.Counts = time.Time{}, map[string]int{}
	}
	return func(out io.Writer) error { return json.NewEncoder(out).Encode(s) }, nil
}

func (w *words) Restore(r io.Reader) error {
	s := saved{}
	if w.bug == "replace" {
		s.Counts = w.counts
	}
	err := json.NewDecoder(r).Decode(&s)
	w.counts, w.due = s.Counts, s.Due
	return err
}

// recorder notes the first failure.
type recorder struct{ failure string }

func (*recorder) Helper() {}

func (r *recorder) Fatalf(format string, args ...any) {
	r.failure = fmt.Sprintf(format, args...)
	panic(r)
}

func failure(f func(t TB)) (text string) {
	r := &recorder{}
	defer func() {
		if p := recover(); p != nil && p != any(r) {
			panic(p)
		}
		text = r.failure
	}()
	f(r)
	return ""
}

func TestCheckFindsEachMistake(t *testing.T) {
	for bug, want := range map[string]string{
		"": "", "order": "returns", "command": "memory of command", "result": "result of entry", "query": "", "frozen": "snapshot after entry",
		"lost": "snapshot after entry", "replace": "snapshot after entry", "deadline": "Deadline is still",
	} {
		text := failure(func(t TB) {
			var commands [][]byte
			for word := range strings.FieldsSeq("b timer a b c d e f g b") {
				commands = append(commands, []byte(word))
			}
			Check(t, Config{
				New: func() coterie.StateMachine { return &words{bug: bug} }, Commands: commands, Queries: [][]byte{[]byte("b"), nil},
			})
		})
		switch bug {
		case "":
			require.Empty(t, text)
		case "query":
			require.NotEmpty(t, text)
		default:
			require.Contains(t, text, want, bug)
		}
	}
	require.Contains(t, failure(func(t TB) { Check(t, Config{}) }), "required")
}

// The store of consensus/kv passes, with commands chosen at random.
func TestStore(t *testing.T) {
	testsize.Checks(t, 20, 1000)
	key := rapid.SampledFrom([]string{"a", "b", "c"})
	op := rapid.Custom(func(t *rapid.T) kv.Op {
		k := key.Draw(t, "key")
		if rapid.Bool().Draw(t, "delete") {
			return kv.Delete{Span: kv.Key(k)}
		}
		return kv.Put{Key: k, Value: rapid.SliceOfN(rapid.Byte(), 0, 3).Draw(t, "value"), Sequential: rapid.Bool().Draw(t, "sequential")}
	})
	rapid.Check(t, func(t *rapid.T) {
		var commands [][]byte
		for range rapid.IntRange(1, 12).Draw(t, "commands") {
			command, err := kv.Txn{Then: []kv.Op{op.Draw(t, "op"), kv.Get{}}}.Command()
			if err != nil {
				t.Fatal(err)
			}
			commands = append(commands, command)
		}
		Check(t, Config{Commands: commands, New: func() coterie.StateMachine {
			store, err := kv.New(kv.Config{})
			if err != nil {
				t.Fatal(err)
			}
			return store
		}})
	})
}
