package primarybackup

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/replication/internal/position"
)

var samplePosition = logPoint{Term{1, 2}, 3}.encode(4)

func TestPositionFormatIsPinned(t *testing.T) {
	testkit.EqualGolden(t, "position-1.golden", samplePosition)
	_, err := decodePoint([]byte{positionFormat + 1}, 0)
	require.ErrorAs(t, err, new(*coterie.FormatError))
}

func FuzzPosition(f *testing.F) {
	f.Add(samplePosition)
	f.Fuzz(func(t *testing.T, input []byte) {
		if _, err := decodePoint(input, 0); err != nil {
			require.ErrorIs(t, err, position.ErrToken)
		}
	})
}

func TestSnapshotKeepsTheEndsOfTerms(t *testing.T) {
	fresh := func() *machine { return &machine{Machine: replica.NewMachine("", newStore(), compaction.Spacing{})} }
	m := fresh()
	applyAndSave := func(term Term, command string) []byte {
		require.NoError(t, m.apply(Committed{m.Index + 1, []Entry{{Term: term, Internal: true, Command: []byte(command)}}}, nil))
		write, err := m.snapshot()
		require.NoError(t, err)
		var file bytes.Buffer
		require.NoError(t, write(&file))
		return file.Bytes()
	}
	applyAndSave(Term{1, 1}, "")
	require.EqualValues(t, snapshotFormat, applyAndSave(Term{1, 2}, "")[0], "epochs have not started")
	applyAndSave(Term{1, 2}, "identity\x01")
	file := applyAndSave(Term{3, 1}, "")
	testkit.EqualGolden(t, "snapshot-3.golden", file)

	again := fresh()
	require.NoError(t, again.restore(4, bytes.NewReader(file)))
	again.term = m.term
	for point, want := range map[logPoint]error{
		{Term{1, 1}, 1}: nil, {Term{1, 2}, 2}: nil, {Term{1, 2}, 3}: nil, {Term{3, 1}, 4}: nil, {Term{3, 1}, 5}: position.ErrBehind,
		{Term{1, 1}, 2}: position.ErrLost, {Term{1, 2}, 4}: position.ErrLost, {Term{2, 1}, 4}: position.ErrLost,
	} {
		require.ErrorIs(t, again.includes(point), want, "%v", point)
	}
	for size := range len(appendTermEnds(make([]byte, 9), m.termEnds)) {
		require.Error(t, fresh().restore(4, bytes.NewReader(file[:size])))
	}
}
