package consensustest

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func failure(t *testing.T, cfg Config) string {
	t.Helper()
	return testkit.Failure(t, func(s *testkit.StandIn) { Check(s, cfg) })
}

// with replaces the commands and the queries.
func with(cfg Config, commands, queries string) Config {
	cfg.Commands = bytes.Fields([]byte(commands))
	cfg.Queries = bytes.Fields([]byte(queries))
	return cfg
}

func TestCheckNamesEachMistake(t *testing.T) {
	for _, broken := range []struct {
		quirk  string
		config func(quirk string) Config
		want   string
	}{
		{"result in map order", inMemory, "not deterministic"},
		{"response in map order", inMemory, "not deterministic"},
		{"random result", inMemory, "not deterministic"},
		{"shared map", inMemory, "share their state"},
		{"shared map that New clears", inMemory, "share their state"},
		{"query that counts", inMemory, "Query changes the state"},
		{"changed command", inMemory, "Copy a command"},
		{"reused result", inMemory, "Apply reuses memory"},
		{"reused response", inMemory, "Query returns memory that changes"},
		{"deadline stays", inMemory, "Deadline is still"},

		{"no function", inMemory, "nil function"},
		{"snapshot takes the map", inMemory, "Snapshot changes the state"},
		{"dropped field", inMemory, "lose a part of the state"},
		{"live map", inMemory, "not frozen"},
		{"live slice", inMemory, "not frozen"},
		{"shallow snapshot", inMemory, "not frozen"},
		{"copy in the function", inMemory, "not frozen"},
		{"old keys", inMemory, "keeps a part of the old state"},
		{"old keys", lateDelete, "keeps a part of the old state"},
		{"old field", inMemory, "keeps a part of the old state"},
		{"old cache", inMemory, "keeps a part of the old state"},
		{"one Read", inMemory, "one Read fills its buffer"},
		{"one Read and a panic", inMemory, "one Read fills its buffer"},
		{"bytes dropped at EOF", inMemory, "together with io.EOF"},

		{"blind to the batch", onDisk(0), "depends on the batches"},
		{"writes before the receipt", onDisk(100), "does not match the last receipt"},
		{"two writes", onDisk(1), "does not match the last receipt"},
		{"syncs the open batch", onDisk(0), "does not match the last receipt"},
		{"wrong order", onDisk(0), "by index"},
		{"no sync", onDisk(0), "crashed after SyncBatches"},
		{"releases nothing", onDisk(0), "no older one"},
		{"releases too much", onDisk(0), "each synced one"},
		{"keeps the first receipt", onDisk(0), "replaced later"},
		{"deletes the receipts", onDisk(0), "must not touch"},
		{"hides the writer's error", onDisk(0), "hides the error of its writer"},
		{"hides an error", onDisk(0), "hides the error of its reader"},
		{"keeps old keys", onDisk(0), "keeps a part of the old state"},
	} {
		t.Run(broken.quirk, func(t *testing.T) {
			require.Contains(t, failure(t, broken.config(broken.quirk)), broken.want)
		})
	}
}

// lateDelete shows an old key only to a replica that is exactly one entry behind.
func lateDelete(quirk string) Config {
	return with(inMemory(quirk), "pop pop pop pop a=1 -a a=2", "a")
}

// Two keys often keep their order, so Check may pass. It must never blame another step.
func TestRareMapOrderIsNotBlamedOnSnapshots(t *testing.T) {
	failures := 0
	for range 100 {
		if message := failure(t, with(inMemory("result in map order"), "a=1 b=2", "")); message != "" {
			require.Contains(t, message, "not deterministic")
			failures++
		}
	}
	require.Positive(t, failures)
}

func TestRightMachinesPass(t *testing.T) {
	for name, cfg := range map[string]Config{
		"plain":                   inMemory(""),
		"one command":             with(inMemory(""), "a=1", ""),
		"command as result":       inMemory("command as result"),
		"response without a copy": inMemory("response without a copy"),
		"empty Read":              inMemory("empty Read"),
		"crash keeps no write":    onDisk(0)(""),
		"crash keeps one write":   onDisk(1)(""),
		"crash keeps all writes":  onDisk(100)(""),
		"deletes after the sync":  onDisk(0)("deletes after the sync"),
	} {
		require.Empty(t, failure(t, cfg), name)
	}
}

// The comment of Check names these mistakes.
func TestMistakesThatCheckCannotSee(t *testing.T) {
	for name, cfg := range map[string]Config{
		"wall clock":               inMemory("wall clock"),
		"field that nothing shows": with(inMemory("dropped field"), "a=1 b=2", "a b"),
		"deadline not rebuilt":     inMemory("deadline not rebuilt"),
		"hidden write error":       inMemory("hidden write error"),
	} {
		require.Empty(t, failure(t, cfg), name)
	}
}

func TestCheckRejectsAnIncompleteConfig(t *testing.T) {
	require.Contains(t, failure(t, Config{}), "required")
	cfg := onDisk(0)("")
	cfg.Crash = nil
	require.Contains(t, failure(t, cfg), "set Config.Crash")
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
