package crdt

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/testkit/habittest"
)

func checkRegisterValue[S ~[]E, E any](t *testing.T, value S) {
	t.Helper()
	var written, received LWWRegister[S]
	written.Set(clock.Timestamp{Time: 1, Node: "a"}, value)
	b, err := written.MarshalBinary()
	require.NoError(t, err)
	require.NoError(t, received.UnmarshalBinary(b))
	for _, r := range []LWWRegister[S]{written, received} {
		got, _, _ := r.Get()
		habittest.Append(t, got)
	}
}

func TestByteValuesHaveNoSpareCapacity(t *testing.T) {
	checkRegisterValue(t, habittest.Roomy("v"))
	checkRegisterValue(t, json.RawMessage("1"))
}

func TestDeltaLogSharesNoSpareCapacity(t *testing.T) {
	var l DeltaLog
	l.Add("peer")
	for range 3 {
		l.Append([]byte("delta"))
	}
	_, deltas, _ := l.Since("peer")
	habittest.Append(t, deltas)
}
