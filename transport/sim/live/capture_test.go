package live_test

import (
	"bytes"
	_ "embed"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/download"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/live"
)

var (
	//go:embed testdata/capture-1.jsonl
	goldenRecords string
	//go:embed testdata/header-1.bin
	goldenMessage []byte
)

// causalEntries lists the entries of a trace, and checks that no message arrives before its sending.
func causalEntries(t *testing.T, trace *sim.Trace) (entries []string) {
	t.Helper()
	var buf bytes.Buffer
	require.NoError(t, trace.WriteJSON(&buf))
	sent := map[uint64]int64{}
	for _, line := range slices.Collect(bytes.Lines(buf.Bytes()))[1:] {
		var e struct {
			At, Size   int64
			ID         uint64
			Kind, Text string
		}
		require.NoError(t, json.Unmarshal(line, &e))
		if at, ok := sent[e.ID]; e.Kind == "receive" && (!ok || at > e.At) {
			t.Fatalf("%s arrives before its sending", line)
		} else if e.Kind == "send" {
			sent[e.ID] = e.At
		}
		entries = append(entries, fmt.Sprintf("%d %s %d %s", e.At, e.Kind, e.Size, e.Text))
	}
	return entries
}

func TestMergeRemovesTheSkewOfTheGoldenRecords(t *testing.T) {
	trace, err := live.Merge(strings.NewReader(goldenRecords))
	require.NoError(t, err)
	require.Equal(t, []string{
		"0 send 4 ping", "100 receive 4 ping", "200 send 4 pong", "300 receive 4 pong",
		"400 fault 0 fault: partition [b]", "500 send 9 </script>", "500 lost 9 no arrival recorded", "600 fault-end 0 ",
	}, causalEntries(t, trace))
	var page strings.Builder
	require.NoError(t, trace.WriteHTML(&page))
	require.Contains(t, page.String(), `"\u003c/script\u003e"`)
}

func TestMergeAcceptsByteOrderMarksBlankLinesAndCRLF(t *testing.T) {
	want, err := live.Merge(strings.NewReader(goldenRecords))
	require.NoError(t, err)
	edited := strings.NewReplacer("\n", "\r\n \r\n", `{"format"`, "\uFEFF"+`{"format"`).Replace("\n" + goldenRecords)
	got, err := live.Merge(strings.NewReader(edited))
	require.NoError(t, err)
	require.Equal(t, causalEntries(t, want), causalEntries(t, got))
}

func TestNoMessageArrivesBeforeItsSending(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, live.Config{}, "abc")
		var captures []*live.Capture
		capture := func(below coterie.Transport, limit int) {
			capture, err := live.NewCapture(below, live.CaptureConfig{Nodes: ids("cab"), Limit: limit})
			require.NoError(t, err)
			c.attach(capture)
			captures = append(captures, capture)
		}
		capture(c.nodes["a"], 30)
		capture(c.nodes["b"], 0)
		capture(c.nodes["c"], 0)
		heal := c.hold(sim.Fault{Kind: sim.FaultLink, Nodes: ids("c"), Link: &sim.Link{Loss: 0.3, Duplicate: 0.3}})
		for i := range 20 {
			c.probe()
			if i == 10 {
				c.nodes["b"].Close()
				capture(c.network.Join("b"), 0)
			}
		}
		captures[1].AddFaults(heal())
		require.EqualValues(t, 30, captures[0].Metrics().Recorded-captures[0].Metrics().Evicted)

		var inputs []io.Reader
		for i, capture := range captures {
			var buf strings.Builder
			require.NoError(t, capture.WriteJSON(&buf))
			// Each clock gets its own offset and its own speed.
			text := strings.Replace(buf.String(), "00:00:00Z", fmt.Sprintf("00:00:%02dZ", 30-9*i), 1)
			inputs = append(inputs, strings.NewReader(regexp.MustCompile(`"at":\d+`).ReplaceAllStringFunc(text, func(field string) string {
				var at time.Duration
				fmt.Sscanf(field, `"at":%d`, &at)
				return fmt.Sprintf(`"at":%d`, at+at/50*time.Duration(i))
			})))
		}
		trace, err := live.Merge(inputs...)
		require.NoError(t, err)
		all := strings.Join(causalEntries(t, trace), "\n")
		require.Greater(t, strings.Count(all, " receive "), 50)
		for _, want := range []string{"no sending recorded", "older records were evicted", "fault: link [c]"} {
			require.Contains(t, all, want)
		}
	})
}

func TestMergeNamesTheLineOfAMalformedRecord(t *testing.T) {
	for want, edit := range map[string][2]string{
		"line 1: the input is empty":         {goldenRecords, ""},
		"line 1: the line with the format":   {`"format":1,`, ""},
		"line 2: bufio.Scanner":              {"ping", strings.Repeat("x", 1<<20)},
		"line 2: the vector must have 2":     {"[1,0]", "[1]"},
		"line 3: unknown kind":               {"receive", "take"},
		"line 3: the vector does not follow": {"[1,2]", "[1,9]"},
		"line 4: the vector does not follow": {"[3,2]", "[2,2]"},
		"line 4: message 7 is sent twice":    {`"9"`, `"7"`},
		"line 5: the time, the duration":     {":200", ":-1"},
		"line 6: nodes must list":            {`"node":"b"`, `"node":"x"`},
		"line 8: unexpected end":             {`"pong"}`, ""},
	} {
		_, err := live.Merge(strings.NewReader(strings.Replace(goldenRecords, edit[0], edit[1], 1)))
		require.ErrorContains(t, err, "input 1, "+want)
	}
	_, err := live.Merge(strings.NewReader(goldenRecords), strings.NewReader(`{"format":2}`))
	require.ErrorAs(t, err, new(*coterie.FormatError))
	require.ErrorContains(t, err, "input 2, line 1")
}

// receiveRaw sends messages from a bare transport to a Capture.
func receiveRaw(t *testing.T, log io.Writer, messages ...[]byte) (b *live.Capture, payloads []string) {
	t.Helper()
	network := transport.NewNetwork(transport.NetworkConfig{Direct: true})
	a := network.Join("a")
	defer a.Close()
	b, err := live.NewCapture(network.Join("b"), live.CaptureConfig{Nodes: ids("ab"), Log: slog.New(slog.NewTextHandler(log, nil))})
	require.NoError(t, err)
	defer b.Close()
	b.Receive(func(_ coterie.NodeID, payload []byte) { payloads = append(payloads, string(payload)) })
	for _, message := range messages {
		a.Send("b", message)
	}
	return b, payloads
}

func TestCaptureRejectsAndCountsMessagesWithoutTheHeader(t *testing.T) {
	var log strings.Builder
	bare, newer := append([]byte{1}, make([]byte, 100)...), append([]byte{2}, goldenMessage[1:]...)
	b, payloads := receiveRaw(t, &log, bare, newer, nil, goldenMessage[:20], goldenMessage)
	require.Equal(t, []string{"ping"}, payloads)
	require.Equal(t, live.CaptureMetrics{Recorded: 1, Refused: 4}, b.Metrics())
	require.Regexp(t, "(?s)every node needs a Capture.*has format 2", log.String())

	_, err := live.NewCapture(b, live.CaptureConfig{Nodes: ids("a"), Limit: -1})
	require.Regexp(t, `(?s)must list "b".*Limit`, err)
}

func FuzzCapture(f *testing.F) {
	f.Add([]byte(goldenRecords))
	f.Add(goldenMessage)
	f.Fuzz(func(t *testing.T, data []byte) {
		if trace, err := live.Merge(bytes.NewReader(data)); err == nil {
			require.NoError(t, trace.WriteHTML(io.Discard))
		}
		b, payloads := receiveRaw(t, io.Discard, data)
		var records bytes.Buffer
		require.NoError(t, b.WriteJSON(&records))
		trace, err := live.Merge(&records)
		require.NoError(t, err)
		require.Len(t, payloads, trace.Len())
	})
}

func TestMergeReportsABrokenDownload(t *testing.T) {
	for _, failure := range download.Failures() {
		_, err := live.Merge(download.Break(strings.NewReader(goldenRecords), len(goldenRecords)-5, failure))
		require.ErrorIs(t, err, failure)
	}
}
