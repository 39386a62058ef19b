package spans_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/rpc"
	"github.com/coterie-go/coterie/transport/rpc/spans"
)

var trace = [16]byte{1}

// span takes true times in seconds, and adds the skew of the node's clock.
func span(id, parent byte, kind spans.Kind, node coterie.NodeID, from, to int64) spans.Span {
	skew := map[coterie.NodeID]int64{"b": 3600, "c": -3600}[node]
	return spans.Span{
		Trace: trace, ID: [8]byte{id}, Parent: [8]byte{parent}, Kind: kind, Node: node, Method: "m",
		Start: time.Unix(from+skew, 0), Duration: time.Duration(to-from) * time.Second,
	}
}

// fanOut is a trace in which a calls b, and then b and c in parallel.
func fanOut(failed ...int) []spans.Span {
	all := []spans.Span{
		span(1, 0, spans.KindLocal, "a", 0, 100),
		span(2, 1, spans.KindClient, "a", 0, 20), span(3, 2, spans.KindServer, "b", 1, 19),
		span(4, 1, spans.KindClient, "a", 20, 50), span(5, 4, spans.KindServer, "b", 21, 49),
		span(6, 1, spans.KindClient, "a", 20, 90), span(7, 6, spans.KindServer, "c", 25, 85),
		span(8, 7, spans.KindLocal, "c", 30, 80),
	}
	for _, id := range failed {
		all[id-1].Code = rpc.Failed
	}
	return all
}

func TestCriticalPathFollowsTheSlowestAwaitedCall(t *testing.T) {
	straggler := span(9, 1, spans.KindClient, "a", 20, 500)
	var got []string
	for _, step := range spans.CriticalPath(append(fanOut(), straggler), trace) {
		got = append(got, fmt.Sprint(step.ID[0], step.Depth, step.Self))
	}
	require.Equal(t, []string{"1 0 10s", "2 1 2s", "3 2 18s", "6 1 10s", "7 2 10s", "8 3 50s"}, got)
	require.Empty(t, spans.CriticalPath(fanOut(), [16]byte{2}))
}

func TestSelfTimesAddUpDespiteCyclesAndMissingSpans(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		ids, times, nodes := rapid.ByteRange(1, 9), rapid.Int64Range(0, 50), rapid.SampledFrom([]coterie.NodeID{"a", "b"})
		all := []spans.Span{span(1, 0, spans.KindLocal, "a", 0, 60)}
		for range 12 {
			from := times.Draw(t, "from")
			to := from + times.Draw(t, "length")
			all = append(all, span(ids.Draw(t, "id"), ids.Draw(t, "parent"), spans.KindLocal, nodes.Draw(t, "node"), from, to))
		}
		var sum time.Duration
		for _, step := range spans.CriticalPath(all, trace) {
			require.GreaterOrEqual(t, step.Self, time.Duration(0))
			sum += step.Self
		}
		require.Equal(t, time.Minute, sum)
	})
}

func TestOriginIsTheDeepestSpanThatFailedFirst(t *testing.T) {
	for want, failed := range map[byte][]int{0: nil, 5: {1, 4, 5, 6, 7, 8}, 8: {1, 3, 6, 7, 8}, 3: {3, 8}} {
		origin, ok := spans.Origin(fanOut(failed...), trace)
		require.Equal(t, want, origin.ID[0])
		require.Equal(t, want != 0, ok)
	}
}

func TestOriginHasTheErrorThatTheHandlerReturned(t *testing.T) {
	long := strings.Repeat("the disk is full; ", 20)
	for name, x := range map[string]struct {
		returned string
		calls    []string // their errors, one call after the other
		want     byte     // 1 is the handler
	}{
		"absorbed":         {"disk full", []string{"not found", "disk full"}, 3},
		"wrapped":          {"get: disk full", []string{"not found", "disk full"}, 3},
		"failed cleanup":   {"get: disk full", []string{"disk full", "closed"}, 2},
		"similar texts":    {"user not found", []string{"not found", "user not found", ""}, 3},
		"similar cleanup":  {"file is closed", []string{"file is closed", "closed"}, 2},
		"last try":         {"busy", []string{"busy", "busy"}, 3},
		"its own error":    {"bad name", []string{"not found"}, 1},
		"texts are cut":    {("get: " + long)[:256], []string{long[:256], "closed"}, 2},
		"cut, but its own": {strings.Repeat("x", 256), []string{long[:256]}, 1},
	} {
		var all []spans.Span
		for i, text := range append([]string{x.returned}, x.calls...) {
			s := span(byte(i+1), 1, spans.KindLocal, "a", int64(i), int64(i+1))
			if i == 0 {
				s = span(1, 0, spans.KindLocal, "a", 0, 10)
			}
			if s.Error = text; text != "" {
				s.Code = rpc.Failed
			}
			all = append(all, s)
		}
		origin, _ := spans.Origin(all, trace)
		require.Equal(t, x.want, origin.ID[0], name)
	}
}

func TestOriginOfATimeOutIsTheSpanThatWaited(t *testing.T) {
	all := fanOut(1, 6, 7, 8)
	all[0].Error, all[5].Error = "get: rpc: deadline exceeded", "rpc: deadline exceeded"
	all[6].Error, all[7].Error = "context canceled", "context canceled"
	origin, _ := spans.Origin(all, trace)
	require.EqualValues(t, 8, origin.ID[0])
}

func TestOriginAmongErrorsOfOneCode(t *testing.T) {
	const late = "context deadline exceeded"
	type call struct {
		from, to int64
		err      string
	}
	for name, x := range map[string]struct {
		code  rpc.Code
		calls []call // the first call is the handler
		want  byte
	}{
		"rollback after the deadline": {rpc.DeadlineExceeded, []call{{0, 9, late}, {0, 8, late}, {8, 8, late}}, 2},
		"optional call beside it":     {rpc.DeadlineExceeded, []call{{0, 9, late}, {0, 1, late}, {0, 9, late}}, 3},
		"an absorbed longer timeout":  {rpc.DeadlineExceeded, []call{{0, 9, late}, {0, 7, late}, {7, 8, late}}, 3},
		"a short timeout is quoted":   {rpc.DeadlineExceeded, []call{{0, 999, "get: b: " + late}, {0, 990, "a: " + late}, {990, 995, "b: " + late}}, 3},
		"reworded timeout":            {rpc.DeadlineExceeded, []call{{0, 9, "too slow"}, {0, 8, late}, {8, 9, ""}}, 2},
		"reworded last call":          {rpc.FirstAppCode, []call{{0, 9, "no user"}, {0, 1, ""}, {1, 2, "no row"}}, 3},
		"absorbed, then its own":      {rpc.FirstAppCode, []call{{0, 9, "no user"}, {0, 1, "not cached"}, {1, 2, ""}}, 1},
	} {
		var all []spans.Span
		for i, c := range x.calls {
			s := span(byte(i+1), byte(min(i, 1)), spans.KindLocal, "a", c.from, c.to)
			if s.Error = c.err; c.err != "" {
				s.Code = x.code
			}
			all = append(all, s)
		}
		origin, _ := spans.Origin(all, trace)
		require.Equal(t, x.want, origin.ID[0], name)
	}
}

// The code of a call in flight is UnknownOutcome, and the error of the caller's context has another code.
func TestOriginOfAnEndedContextIsTheCallInFlight(t *testing.T) {
	for code, text := range map[rpc.Code]string{rpc.DeadlineExceeded: "context deadline exceeded", rpc.Canceled: "context canceled"} {
		all := []spans.Span{
			span(1, 0, spans.KindLocal, "a", 0, 9), span(2, 1, spans.KindClient, "a", 0, 9), span(3, 1, spans.KindClient, "a", 9, 9),
		}
		all[0].Code, all[1].Code, all[2].Code = code, rpc.UnknownOutcome, code
		all[0].Error, all[1].Error, all[2].Error = text, "rpc: call m: "+text+" (coterie: outcome unknown)", text
		origin, _ := spans.Origin(all, trace)
		require.EqualValues(t, 2, origin.ID[0], text)
	}
}

func TestDependenciesCountEachCallOnce(t *testing.T) {
	untraced := span(9, 0, spans.KindServer, "d", 0, 2)
	untraced.Peer = "e"
	require.Equal(t, []spans.Dependency{
		{Caller: "a", Callee: "b", Method: "m", Calls: 2, Errors: 1, Rate: 0.02},
		{Caller: "a", Callee: "c", Method: "m", Calls: 1, Rate: 0.01},
		{Caller: "e", Callee: "d", Method: "m", Calls: 1, Rate: 0.5},
	}, spans.Dependencies(append(slices.Repeat(fanOut(4, 5), 2), untraced)))
}
