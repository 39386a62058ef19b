package benchmarks

import (
	"bytes"
	"encoding/json"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/coterie-go/coterie/crdt/ot"
	"github.com/coterie-go/coterie/crdt/text"
	"github.com/coterie-go/coterie/internal/testkit/workload"
)

// otTexts runs f for two texts of 100,000 code points, with 64 edits of one character that are spread evenly over the text.
func otTexts(b *testing.B, f func(b *testing.B, doc string, ops []ot.Op)) {
	for _, c := range []struct{ name, ten, typed string }{{"ascii", "abcd efgh ", "x"}, {"mixed", "abé 世界 ж😭 ", "🤖"}} {
		ops := make([]ot.Op, 64)
		for i := range ops {
			pos := i*27%64*1562 + 781
			if ops[i] = ot.Insert(pos, c.typed); i%3 == 0 {
				ops[i] = ot.Delete(pos, 1)
			}
		}
		b.Run("text="+c.name, func(b *testing.B) { f(b, strings.Repeat(c.ten, 10_000), ops) })
	}
}

// otPeer repeats an expression in node, for one second to warm up and for one second to measure.
func otPeer(b *testing.B, doc string, ops []ot.Op, expression string) {
	b.Run("impl=ot-text-unicode", func(b *testing.B) {
		script := `const {type} = require('ot-text-unicode'), [doc, ops] = JSON.parse(require('fs').readFileSync(0));
let result;
function batch() { for (let i = 0; i < 512; i++) result = ` + expression + `; }
function run() {
  let n = 0; const start = performance.now();
  for (; performance.now() - start < 1000; n += 512) batch();
  return (performance.now() - start) * 1e6 / n;
}
run(); console.log(JSON.stringify({'ns/op': run()})); globalThis.kept = result;`
		inNode(b, "ot-text-unicode", script, []any{doc, ops})
	})
}

// BenchmarkOTTransform transforms one edit of one character over another. Replacements have two parts, and take the general path.
func BenchmarkOTTransform(b *testing.B) {
	run := func(b *testing.B, doc string, ops []ot.Op) {
		b.Run("impl=coterie", func(b *testing.B) {
			for i := 0; b.Loop(); i++ {
				ops[i&63].Transform(ops[(i+1)&63], ot.Left)
			}
		})
		otPeer(b, doc, ops, `type.transform(ops[i&63], ops[(i+1)&63], 'left')`)
	}
	otTexts(b, run)
	b.Run("text=ascii/edit=replace", func(b *testing.B) {
		run(b, "", slices.Repeat([]ot.Op{ot.Replace(5, 1, "x"), ot.Replace(9, 1, "y")}, 32))
	})
}

// BenchmarkOTApply applies one edit to 100,000 characters. impl=coterie allocates a string, and impl=coterie-append reuses a
// buffer, as ot.Server does. Nothing reads the result in node, so V8 need not copy the pieces into one string.
func BenchmarkOTApply(b *testing.B) {
	otTexts(b, func(b *testing.B, doc string, ops []ot.Op) {
		b.Run("impl=coterie", func(b *testing.B) {
			for i := 0; b.Loop(); i++ {
				if _, err := ops[i&63].Apply(doc); err != nil {
					b.Fatal(err)
				}
			}
		})
		b.Run("impl=coterie-append", func(b *testing.B) {
			from, to, err := []byte(doc), []byte(nil), error(nil)
			for i := 0; b.Loop(); i++ {
				if to, err = ops[i&63].Append(to[:0], from); err != nil {
					b.Fatal(err)
				}
			}
		})
		otPeer(b, doc, ops, `type.apply(doc, ops[i&63])`)
	})
}

// BenchmarkOTOrCRDT gives the figures in the comment of crdt/ot. A server decodes and applies each keystroke of a paper.
func BenchmarkOTOrCRDT(b *testing.B) {
	trace, edits, end := crdtTrace(b)
	b.Run(trace+"/impl=ot", func(b *testing.B) {
		s := otServe(b, len(edits), func(i int) ([]byte, error) {
			return json.Marshal(ot.Edit{ID: fmt.Sprintf("%016d", i), Rev: uint64(i), Op: ot.Replace(edits[i].Pos, edits[i].Del, edits[i].Ins)})
		}, func(s *ot.Server, message []byte) (err error) {
			var e ot.Edit
			if err = json.Unmarshal(message, &e); err == nil {
				_, err = s.Submit(e)
			}
			return err
		})
		if s.Doc().Text != end {
			b.Fatal("the edits end in another text")
		}
		var stored bytes.Buffer
		write, err := s.Snapshot()
		workload.Check(b, err)
		workload.Check(b, write(&stored))
		b.ReportMetric(float64(stored.Len()), "stored-B")
	})
	b.Run(trace+"/impl=text", func(b *testing.B) {
		var author text.Text
		s := otServe(b, len(edits), func(i int) ([]byte, error) {
			delta, err := edits[i].Apply(&author)
			workload.Check(b, err)
			return delta.MarshalBinary()
		}, (*text.Text).MergeBinary)
		if s.String() != author.String() {
			b.Fatal("the edits end in another text")
		}
		stored, err := s.MarshalBinary()
		workload.Check(b, err)
		b.ReportMetric(float64(len(stored)), "stored-B")
	})
}

// otServe gives n messages to a new server in each operation, and returns the last server.
func otServe[S any](b *testing.B, n int, message func(int) ([]byte, error), take func(*S, []byte) error) (server *S) {
	messages, size := make([][]byte, n), 0
	for i := range messages {
		m, err := message(i)
		workload.Check(b, err)
		messages[i], size = m, size+len(m)
	}
	before := crdtHeap()
	for b.Loop() {
		server = new(S)
		for _, m := range messages {
			if err := take(server, m); err != nil {
				b.Fatal(err)
			}
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*n), "ns/edit")
	b.ReportMetric(float64(size)/float64(n), "wire-B")
	b.ReportMetric(float64(crdtHeap())-float64(before), "heap-B")
	runtime.KeepAlive(messages)
	runtime.KeepAlive(message)
	return server
}
