package benchmarks

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/metrics"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/coterie-go/coterie/internal/testkit/workload/historyload"
	"github.com/coterie-go/coterie/replication/consistency"
)

type (
	consistencyAccess   = consistency.Access[string]
	consistencyResponse = consistency.Answer[string]
)

var consistencyRows = []struct {
	name    string
	clients historyload.Clients
	ops     []int
}{
	{"register", historyload.RegisterClients(10), []int{1000, 10_000, 1_000_000}},
	{"register50", historyload.RegisterClients(50), []int{1000}},
	{"kv", historyload.Clients{
		Count: 10, Keys: 10, Model: consistency.KV,
		Kinds: []consistency.AccessKind{consistency.Read, consistency.Write, consistency.Append},
	}, []int{10_000}},
	{"cas", historyload.Clients{
		Count: 10, Keys: 10, Values: 5,
		Kinds: []consistency.AccessKind{consistency.Read, consistency.Write, consistency.CompareAndSet},
		Model: func() consistency.Model[string, consistencyAccess, consistencyResponse] {
			return consistency.CASRegister("")
		},
	}, []int{10_000}},
}

// consistencyPorcupine is the same models for porcupine.
func consistencyPorcupine() porcupine.Model {
	return porcupine.Model{
		Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
			byKey := map[string][]porcupine.Operation{}
			for _, op := range history {
				key := op.Input.(consistencyAccess).Key
				byKey[key] = append(byKey[key], op)
			}
			var parts [][]porcupine.Operation
			for _, part := range byKey {
				parts = append(parts, part)
			}
			return parts
		},
		Init: func() any { return "" },
		Step: func(state, input, output any) (bool, any) {
			s, in, out := state.(string), input.(consistencyAccess), output.(consistencyResponse)
			switch in.Kind {
			case consistency.Read:
				return out.Value == s, state
			case consistency.Write:
				return true, in.Value
			case consistency.Append:
				return true, s + in.Value
			case consistency.CompareAndSet:
				if swap := s == in.Old; swap != out.OK {
					return false, state
				} else if swap {
					return true, in.Value
				}
			}
			return true, state
		},
	}
}

// consistencyPeak samples the heap while run works, and returns by how many megabytes it grew at most.
func consistencyPeak(run func()) float64 {
	runtime.GC()
	sample := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(sample)
	base := sample[0].Value.Uint64()
	var peak atomic.Uint64
	stop, done := make(chan struct{}), make(chan struct{})
	look := func(s []metrics.Sample) {
		metrics.Read(s)
		peak.Store(max(peak.Load(), s[0].Value.Uint64()))
	}
	go func() {
		defer close(done)
		mine := []metrics.Sample{{Name: sample[0].Name}}
		tick := time.NewTicker(time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-stop:
				return
			case <-tick.C:
				look(mine)
			}
		}
	}()
	run()
	close(stop)
	<-done
	look(sample)
	return max(float64(peak.Load())-float64(base), 1) / 1e6
}

// consistencyLoop times check, and reports how far its first run makes the heap grow.
func consistencyLoop(b *testing.B, check func()) {
	first := 0.0
	for b.Loop() {
		if first == 0 {
			first = consistencyPeak(check)
			continue
		}
		check()
	}
	b.ReportMetric(first, "heap-MB")
}

// BenchmarkLinearizable judges histories of clients that are always busy.
func BenchmarkLinearizable(b *testing.B) {
	for _, w := range consistencyRows {
		for _, ops := range w.ops {
			h := w.clients.Record(ops)
			path := fmt.Sprintf("history=%s/ops=%d/impl=", w.name, ops)
			b.Run(path+"coterie", func(b *testing.B) {
				b.ReportAllocs()
				consistencyLoop(b, func() { w.clients.Judge(b, h) })
			})
			b.Run(path+"porcupine", func(b *testing.B) {
				long := w.name == "register50" || w.name == "register" && ops > 1000
				if ops > 10_000 {
					b.Skip("the history is too long for porcupine")
				}
				if testing.Short() && long {
					b.Skip("over 2 s")
				}
				var events []porcupine.Operation
				for _, op := range h {
					events = append(events, porcupine.Operation{
						ClientId: op.Client, Input: op.In, Call: int64(op.Call), Output: op.Out, Return: int64(op.Return),
					})
				}
				b.ReportAllocs()
				unknown := 0.0
				consistencyLoop(b, func() {
					switch porcupine.CheckOperationsTimeout(consistencyPorcupine(), events, 10*time.Second) {
					case porcupine.Illegal:
						b.Fatal("illegal")
					case porcupine.Unknown:
						unknown = 1
					}
				})
				b.ReportMetric(unknown, "unknown")
			})
		}
	}
}

// TestPorcupineHistoriesOfFiftyClients judges the two hardest histories of porcupine's tests, each within a second.
func TestPorcupineHistoriesOfFiftyClients(t *testing.T) {
	dir, err := exec.CommandContext(t.Context(), "go", "list", "-m", "-f", "{{.Dir}}", "github.com/anishathalye/porcupine").Output()
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]consistency.Verdict{"c50-bad.txt": consistency.Violated, "c50-ok.txt": consistency.Holds} {
		text, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(dir)), "test_data", "kv", name))
		if err != nil {
			t.Fatal(err)
		}
		h, err := consistency.ReadPorcupineLog(strings.NewReader(string(text)))
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		r, err := consistency.Linearizable(ctx, h, consistency.KV())
		cancel()
		if err != nil || r.Verdict != want {
			t.Errorf("%s: %v, %v; want %v", name, r, err, want)
		}
	}
}

// BenchmarkSerializable judges list-append transactions: all levels up to strict serializability.
func BenchmarkSerializable(b *testing.B) {
	for _, n := range []int{10_000, 100_000, 1_000_000} {
		b.Run(fmt.Sprintf("txns=%d/impl=coterie", n), func(b *testing.B) {
			if testing.Short() && n == 1_000_000 {
				b.Skip("over 2 s")
			}
			h := historyload.ListAppends(n)
			b.ReportAllocs()
			consistencyLoop(b, func() { historyload.JudgeListAppends(b, h) })
		})
	}
}
