package released

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/ot"
	"github.com/coterie-go/coterie/hashring/shard"
)

// writeEdits leaves one edit in a snapshot, and one in the log.
func writeEdits(t *testing.T, dir string) {
	node := alone(t, dir, new(ot.Server))
	_, err := ot.Propose(t.Context(), node, ot.Edit{ID: "1", Op: ot.Insert(0, "tea")})
	require.NoError(t, errors.Join(err, node.Snapshot(t.Context())))
	_, err = ot.Propose(t.Context(), node, ot.Edit{ID: "2", Rev: 1, Op: ot.Insert(0, "green ")})
	require.NoError(t, err)
}

func checkEdits(t *testing.T, dir string) {
	node := alone(t, dir, new(ot.Server))
	_, err := ot.Propose(t.Context(), node, ot.Edit{ID: "3", Rev: 1, Op: ot.Insert(3, "pot")})
	require.NoError(t, err)
	got, err := ot.Load(t.Context(), node)
	require.NoError(t, err)
	require.Equal(t, "green teapot", got.Text)
}

type ticket struct {
	Title crdt.MVRegister[string] `crdt:"title"`
	Votes crdt.CausalCounter      `crdt:"votes"`
}

func writeRecord(t *testing.T, dir string) {
	var r crdt.Record[ticket]
	r.Edit(func(fields *ticket) {
		fields.Title.Set("a", "leak")
		fields.Votes.Add("a", 2)
	})
	encoded, err := r.MarshalBinary()
	require.NoError(t, err)
	writeFile(t, dir, "record", encoded)
}

func checkRecord(t *testing.T, dir string) {
	var r, other crdt.Record[ticket]
	require.NoError(t, r.UnmarshalBinary(readFile(t, dir, "record")))
	r.Merge(other.Edit(func(fields *ticket) { fields.Votes.Add("b", 1) }))
	require.JSONEq(t, `{"title":["leak"],"votes":3}`, r.String())
}

// writeShards leaves a map whose second shard is moving.
func writeShards(t *testing.T, dir string) {
	m, err := shard.NewRanges("a")
	require.NoError(t, err)
	m, err = m.Split("k")
	require.NoError(t, err)
	m, err = m.Move(m.Locate("x").ID, "b")
	require.NoError(t, err)
	encoded, err := m.MarshalBinary()
	require.NoError(t, err)
	writeFile(t, dir, "map", encoded)
}

func checkShards(t *testing.T, dir string) {
	var m shard.Map
	require.NoError(t, m.UnmarshalBinary(readFile(t, dir, "map")))
	moving := m.Locate("x")
	require.Equal(t, "k [a] [b]", fmt.Sprint(moving.Start, " ", moving.Owners, moving.Targets))
	require.Empty(t, m.Locate("c").Targets)
}
