package consensus

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport/rpc"
)

func sampleBundle() []byte {
	b := appendToBundle(beginBundle(nil, 100), Tag{Session: 7, Seq: 3, Low: 2}, []byte("first"))
	return appendToBundle(b, Tag{Session: 8, Seq: 1, Low: 1}, nil)
}

func sampleReceipts() []byte {
	return encodeReceipts([]Outcome{
		{Result: []byte("short")}, {Index: 9, Result: make([]byte, 20000)}, {Err: &rpc.Error{Code: rpc.NotLeader, Message: "no", Detail: "b"}},
	}, 100)
}

func TestBundleFormat(t *testing.T) {
	testkit.EqualGolden(t, "bundle-1.golden", fmt.Appendf(nil, "%x\n%x\n", sampleBundle(), sampleReceipts()))
	_, _, err := decodeBundle([]byte{bundleFormat + 1, 0})
	require.ErrorAs(t, err, new(*coterie.FormatError))
}

func TestReceiptsKeepTheirBudgetAndDescribeEachResult(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		budget := rapid.IntRange(0, 20000).Draw(t, "budget")
		var outcomes []Outcome
		for i, length := range rapid.SliceOf(rapid.IntRange(1, 10000)).Draw(t, "lengths") {
			outcomes = append(outcomes, Outcome{Index: uint64(i), Result: fmt.Appendf(nil, "%*d", length, i)})
		}
		receipts, err := decodeReceipts(encodeReceipts(outcomes, budget), len(outcomes))
		require.NoError(t, err)
		for i, r := range receipts {
			if w := r.withheld; w != nil {
				require.Equal(t, outcomes[i].Index, w.index)
				require.True(t, w.matches(outcomes[i].Result))
				require.False(t, w.matches(make([]byte, w.bytes)))
				continue
			}
			require.Equal(t, outcomes[i].Result, r.result)
			if len(r.result) > freeResultBytes {
				budget -= len(r.result)
			}
		}
		require.GreaterOrEqual(t, budget, 0)
	})
}

func TestReceiptHasTheErrorOfASingleCall(t *testing.T) {
	for _, cause := range []error{
		&coterie.NotLeaderError{Leader: "b"}, ErrSessionExpired, coterie.ErrOverloaded, coterie.ErrTooLarge, errStopped,
		errors.Join(coterie.ErrUnknownOutcome, ErrSessionExpired), fmt.Errorf("wrapped: %w", errors.New("bank: no such account")),
	} {
		addr, _ := serveRPC(t, scripted{cause}, rpc.ServerConfig{}, nil)
		c := mustDial(t, ClientConfig{Addrs: map[coterie.NodeID]string{"a": addr}})
		_, want := askRPC(t.Context(), c.rpc["a"], "a", ask{verb: verbPropose})
		receipts, err := decodeReceipts(encodeReceipts([]Outcome{{Err: cause}}, 0), 1)
		require.NoError(t, err)
		require.Equal(t, want, fromRPC(t.Context(), "a", verbPropose, receipts[0].failure))
	}
}

func FuzzBundle(f *testing.F) {
	f.Add(sampleBundle())
	f.Add(sampleReceipts())
	f.Add(appendToBundle(beginBundle(nil, 0), Tag{}, nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		_, _ = decodeReceipts(b, 3) // it must not panic
		commands, _, err := decodeBundle(b)
		if err != nil {
			return
		}
		for _, e := range commands {
			logged, err := decode(e.append(nil))
			require.NoError(t, err)
			require.Equal(t, e.tag, logged.tag)
			require.False(t, logged.skipped())
		}
	})
}

func TestFailureIsRecognizedAfterEitherCut(t *testing.T) {
	text := strings.Repeat("日", maxFailureBytes)
	whole := maxFailureBytes - maxFailureBytes%len("日")
	require.True(t, isClipOf(text[:whole], text))
	require.True(t, isClipOf(text[:maxFailureBytes], text), "release 7 cuts by bytes")
	require.False(t, isClipOf(text[:whole-len("日")], text))
	require.True(t, isClipOf("bad key", "bad key"))
	require.False(t, isClipOf("bad", "bad key"))
}
