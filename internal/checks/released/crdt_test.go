package released

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/clock"
)

// crdtRequest and crdtResponse are the messages of the program in testdata/crdt.
type (
	crdtRequest struct {
		Reset string
		Merge []byte
		Op    int
		Key   string
		At    clock.Timestamp
	}
	crdtResponse struct {
		State, Delta []byte
		Shown        string
	}
	crdtReplica func(require.TestingT, crdtRequest) crdtResponse
)

// startCRDTs starts two replicas.
func startCRDTs(t *testing.T, binary, name string) (replicas []crdtReplica) {
	for i := range 2 {
		cmd := exec.CommandContext(t.Context(), binary, fmt.Sprint(name, i))
		cmd.Stderr = os.Stderr
		in, err := cmd.StdinPipe()
		require.NoError(t, err)
		out, err := cmd.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, cmd.Start())
		t.Cleanup(func() { _ = cmd.Wait() }) // the end of the context has killed it
		responses := json.NewDecoder(out)
		replicas = append(replicas, func(t require.TestingT, r crdtRequest) (a crdtResponse) {
			require.NoError(t, json.NewEncoder(in).Encode(r))
			require.NoError(t, responses.Decode(&a))
			return a
		})
	}
	return replicas
}

func TestCRDTsBesideTheLastRelease(t *testing.T) {
	older, newer := buildBoth(t, lastRelease, "crdt")
	replicas := append(startCRDTs(t, older, "old"), startCRDTs(t, newer, "new")...)
	for _, kind := range []string{"PNCounter", "CausalCounter", "BoundedCounter", "TwoPhaseSet", "RWSet", "LWWMap", "List", "ORMap", "Record"} {
		t.Run(kind, rapid.MakeCheck(func(t *rapid.T) { converge(t, kind, replicas) }))
	}
	old, current := replicas[0], replicas[2]
	t.Run("the old replica keeps and removes a mark", func(t *testing.T) { untickAndRemove(t, current, old) })
	t.Run("a record of the old replica gets a mark at its next edit", func(t *testing.T) { untickAndRemove(t, old, current) })
}

func converge(t *rapid.T, kind string, replicas []crdtReplica) {
	for _, r := range replicas {
		r(t, crdtRequest{Reset: kind})
	}
	var deltas, sent [][]byte
	for n := range uint64(24) {
		r := replicas[rapid.IntRange(0, len(replicas)-1).Draw(t, "replica")]
		if n > 0 && rapid.Bool().Draw(t, "merges") {
			sent = append(sent, r(t, crdtRequest{Merge: rapid.SampledFrom(sent).Draw(t, "received")}).State)
			continue
		}
		key := rapid.SampledFrom([]string{"k", "l"}).Draw(t, "key")
		a := r(t, crdtRequest{Op: rapid.IntRange(1, 7).Draw(t, "op"), Key: key, At: clock.Timestamp{Time: n/4 + 1}}) // times tie
		deltas = append(deltas, a.Delta)
		sent = append(sent, a.Delta, a.State)
	}
	for _, r := range replicas {
		for _, delta := range rapid.Permutation(deltas).Draw(t, "order") {
			r(t, crdtRequest{Merge: delta})
		}
		require.Equal(t, replicas[0](t, crdtRequest{}), r(t, crdtRequest{}))
	}
}

func untickAndRemove(t *testing.T, creator, other crdtReplica) {
	const tick, untick, remove = 1, 2, 3
	creator(t, crdtRequest{Reset: "Record"})
	other(t, crdtRequest{Reset: "Record"})
	other(t, crdtRequest{Merge: creator(t, crdtRequest{Op: tick, Key: "pack"}).Delta})
	other(t, crdtRequest{Op: tick, Key: "pack"})
	unticked := other(t, crdtRequest{Op: untick, Key: "pack"})
	require.Contains(t, unticked.Shown, "pack")
	require.Equal(t, unticked.Shown, creator(t, crdtRequest{Merge: unticked.State}).Shown)
	removed := other(t, crdtRequest{Op: remove, Key: "pack"})
	require.Equal(t, "{}", creator(t, crdtRequest{Merge: removed.Delta}).Shown)
}
