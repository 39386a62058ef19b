package consistency

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/download"
)

func testdata(t *testing.T, name string) *bytes.Reader {
	t.Helper()
	b, err := os.ReadFile("testdata/" + name)
	require.NoError(t, err)
	return bytes.NewReader(b)
}

func TestJepsenRegistersAreJudged(t *testing.T) {
	h, err := ReadJepsenRegisters(testdata(t, "register.edn"))
	require.NoError(t, err)
	require.Len(t, h, 7, "without the nemesis and the one that failed")
	require.Equal(t, Access[string]{Kind: CompareAndSet, Key: "8", Old: "1", Value: "2"}, h[2].In)
	require.True(t, h[4].Unknown)
	require.True(t, h[6].Unknown, "its end is missing")
	require.EqualValues(t, 7000, h[5].Call)
	r, err := Shrink(t.Context(), h, CASRegister(""))
	require.NoError(t, err)
	require.Equal(t, `linearizable compare-and-set register: violated: no order of the operations explains operation 5 (client 1, read 8=1): before it the state could only be "2"`, r.String())
	require.Equal(t, []int{3, 5}, r.Ops, "whether or not the writes happened: 2 was read, then 1")
}

func TestJepsenTxnsAreJudged(t *testing.T) {
	h, err := ReadJepsenTxns(testdata(t, "listappend.edn"))
	require.NoError(t, err)
	require.Len(t, h, 4)
	require.True(t, h[2].Out.Aborted)
	r, err := ListAppend(t.Context(), h)
	require.NoError(t, err)
	require.Equal(t, SnapshotIsolation, r.Strongest)
	require.Equal(t, WriteSkew, r.Anomalies[0].Kind)
	require.Equal(t, "write skew: transaction 0 did not see what transaction 1 wrote to 1; transaction 1 did not see what transaction 0 wrote to 2",
		string(r.Anomalies[0].Kind)+": "+r.Anomalies[0].Reason)

	h, err = ReadJepsenTxns(strings.NewReader(`{:type :invoke, :process 0, :f :txn, :value [[:w 1 5] [:r 1 nil]]}
		{:type :ok, :process 0, :f :txn, :value [[:w 1 5] [:r 1 5]]}`))
	require.NoError(t, err)
	require.Equal(t, []TxnOp{wr("1", 5), rr("1", 5)}, h[0].Out.Ops)
}

func TestPorcupineLogsAreJudged(t *testing.T) {
	h, err := ReadPorcupineLog(testdata(t, "porcupine-register.log"))
	require.NoError(t, err)
	require.Len(t, h, 5)
	require.False(t, h[2].Unknown)
	require.False(t, h[2].Out.OK)
	require.True(t, h[3].Unknown)
	require.Equal(t, Holds, mustLinearizable(t, h, CASRegister("")).Verdict)

	h, err = ReadPorcupineLog(testdata(t, "porcupine-kv.log"))
	require.NoError(t, err)
	require.Equal(t, `a "b"`, h[1].In.Value)
	require.Equal(t, Holds, mustLinearizable(t, h[:3], KV()).Verdict)
	require.Equal(t, Violated, mustLinearizable(t, h, KV()).Verdict)
}

func TestJSONKeepsAHistory(t *testing.T) {
	for seed := range 200 {
		rng := rand.New(rand.NewPCG(uint64(seed), 12))
		h := randomRegister(rng, rng.IntN(20), randomShape(rng))
		var b bytes.Buffer
		require.NoError(t, WriteJSON(&b, h))
		got, err := ReadJSON[Access[int], Answer[int]](&b)
		require.NoError(t, err)
		for i := range h {
			if h[i].Unknown {
				h[i].Out = Answer[int]{}
			}
		}
		require.Equal(t, h, got)
	}
}

func TestJSONGolden(t *testing.T) {
	h, err := ReadJSON[Access[int], Answer[int]](testdata(t, "history-v1.jsonl"))
	require.NoError(t, err)
	require.Equal(t, Holds, mustLinearizable(t, h, CASRegister(0)).Verdict)
	var b bytes.Buffer
	require.NoError(t, WriteJSON(&b, h))
	want, err := os.ReadFile("testdata/history-v1.jsonl")
	require.NoError(t, err)
	require.Equal(t, string(want), b.String())
}

func TestReadersRejectWhatTheyDoNotKnow(t *testing.T) {
	read := func(s string) error {
		_, err := ReadJSON[Access[int], Answer[int]](strings.NewReader(s))
		return err
	}
	var newer *coterie.FormatError
	require.ErrorAs(t, read(`{"format":"coterie history","version":3}`), &newer)
	require.Equal(t, coterie.FormatError{What: "history", Got: 3, Max: 2}, *newer)
	require.ErrorIs(t, read(`{"format":"coterie history","version":0}`), ErrHistory)
	require.ErrorIs(t, read(`{"client":1}`), ErrHistory)
	require.ErrorIs(t, read("{\"format\":\"coterie history\",\"version\":1}\n{"), ErrHistory)
	require.ErrorIs(t, read("{\"format\":\"coterie history\",\"version\":1}\n{\"client\":0,\"call\":5,\"return\":4}"), ErrHistory)

	for in, want := range map[string]string{
		`{:process 0 :type :ok :f :read}`:             "entry 0 ends an operation of process 0, which has none",
		`{:process 0 :type :invoke :f :jump}`:         "unknown operation :jump",
		`{:process 0 :type :invoke :f :cas :value 3}`: "the value of a :cas is not a pair: 3",
		`{:process 0 :type :invoke}`:                  "an entry without :type or :f",
		"[1 2":                                        "line 1: unexpected end",
		"\n\n{:a}":                                    "line 3: a map with a key but no value",
		strings.Repeat("[", 300):                      "values nest deeper than 200",
		`7`:                                           "an entry is not a map: 7",
		`"abc`:                                        "a string without an end",
		`{:process 0 :type :invoke :f :read} {:process 0 :type :x :f :read}`: "entry 1 has type x",
	} {
		_, err := ReadJepsenRegisters(strings.NewReader(in))
		require.ErrorIs(t, err, ErrHistory)
		require.ErrorContains(t, err, want)
	}
	_, err := ReadJepsenTxns(strings.NewReader(`{:process 0 :type :invoke :f :txn :value [[:x 1 2]]}`))
	require.ErrorContains(t, err, "unknown step")
}

func TestEDN(t *testing.T) {
	for text, want := range map[string]any{
		"nil": nil, "true": true, "-12": int64(-12), "+3": int64(3), "12N": int64(12), "1.5M": 1.5, "1e3": 1000.0,
		":a/b": ednKeyword("a/b"), "sym": ednSymbol("sym"), `"a\n\u0041\"":`: "a\nA\"", `\newline`: "newline", `\a`: "a",
		"#{1 2}": []any{int64(1), int64(2)}, `#inst "2020"`: "2020", "(1, #_ 9 2)": []any{int64(1), int64(2)},
		"; comment\n[]": []any{}, "{:a 1}": ednMap{{ednKeyword("a"), int64(1)}}, "-": ednSymbol("-"),
	} {
		r := ednReader{text: text}
		got, err := r.value()
		require.NoError(t, err, text)
		require.Equal(t, want, got, text)
	}
	for _, text := range []string{"", "#", "#_", ":", `"\q"`, `"\u12"`, `"\uzzzz"`, `\`, ")", "1x", "{1", "#tag"} {
		r := ednReader{text: text}
		_, err := r.value()
		require.ErrorIs(t, err, ErrHistory, "%q", text)
	}
}

func FuzzEDN(f *testing.F) {
	for _, name := range []string{"register.edn", "listappend.edn", "porcupine-register.log", "porcupine-kv.log"} {
		b, err := os.ReadFile("testdata/" + name)
		require.NoError(f, err)
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		registers, err := ReadJepsenRegisters(bytes.NewReader(b))
		if err == nil {
			require.NoError(t, registers.Validate())
		}
		if txns, err := ReadJepsenTxns(bytes.NewReader(b)); err == nil {
			require.NoError(t, txns.Validate())
			_, err := ListAppend(t.Context(), txns)
			require.True(t, err == nil || errors.Is(err, ErrHistory))
			_, err = ReadWrite(t.Context(), txns)
			require.True(t, err == nil || errors.Is(err, ErrHistory))
		}
		if log, err := ReadPorcupineLog(bytes.NewReader(b)); err == nil {
			require.NoError(t, log.Validate())
		}
	})
}

func FuzzJSON(f *testing.F) {
	b, err := os.ReadFile("testdata/history-v1.jsonl")
	require.NoError(f, err)
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		h, err := ReadJSON[Access[int], Answer[int]](bytes.NewReader(b))
		if err != nil {
			return
		}
		var out bytes.Buffer
		require.NoError(t, WriteJSON(&out, h))
		again, err := ReadJSON[Access[int], Answer[int]](&out)
		require.NoError(t, err)
		require.Equal(t, h, again)
	})
}

func utf16Bytes(s string, order binary.ByteOrder, mark bool) string {
	units := utf16.Encode([]rune(s))
	if mark {
		units = append([]uint16{0xfeff}, units...)
	}
	b := make([]byte, 2*len(units))
	for i, u := range units {
		order.PutUint16(b[2*i:], u)
	}
	return string(b)
}

// A history means the same however an editor or a shell has saved its file.
func TestReadersTakeAnyTextFile(t *testing.T) {
	log := "INFO  jepsen.util - 0\t:invoke\t:write\t4\nINFO  jepsen.util - 0\t:ok\t:write\t4\n" +
		"INFO  jepsen.util - :nemesis\t:info\t:start\tnil\n\n" +
		"2016-05-01 10:00:00,000 WARN  jepsen.core - something else\n" +
		"INFO  jepsen.util - 1\t:invoke\t:read\tnil\nINFO  jepsen.util - 1\t:ok\t:read\t3\n"
	edn := "; a comment\n{:process 0 :type :invoke :f :write :value 4}\n{:process 0 :type :ok :f :write :value 4}\n" +
		"{:process 1 :type :invoke :f :read}\n{:process 1 :type :ok :f :read :value 3}\n"
	var lines bytes.Buffer
	require.NoError(t, WriteJSON(&lines, History[Access[string], Answer[string]]{
		{Client: 0, Return: 1, In: Access[string]{Kind: Write, Value: "4"}},
		{Client: 1, Call: 2, Return: 3, Out: Answer[string]{Value: "3"}},
	}))
	for name, shape := range map[string]func(string) string{
		"plain":          func(s string) string { return s },
		"spaces":         func(s string) string { return strings.ReplaceAll(s, "\t", "   ") },
		"mark":           func(s string) string { return "\ufeff" + s },
		"CR LF":          func(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") },
		"CR":             func(s string) string { return strings.ReplaceAll(s, "\n", "\r") },
		"UTF-16 LE":      func(s string) string { return utf16Bytes(s, binary.LittleEndian, true) },
		"UTF-16 BE":      func(s string) string { return utf16Bytes(s, binary.BigEndian, true) },
		"UTF-16 no mark": func(s string) string { return utf16Bytes(s, binary.LittleEndian, false) },
	} {
		for _, read := range []func() (History[Access[string], Answer[string]], error){
			func() (History[Access[string], Answer[string]], error) {
				return ReadPorcupineLog(strings.NewReader(shape(log)))
			},
			func() (History[Access[string], Answer[string]], error) {
				return ReadJepsenRegisters(strings.NewReader(shape(edn)))
			},
			func() (History[Access[string], Answer[string]], error) {
				return ReadJSON[Access[string], Answer[string]](strings.NewReader(shape(lines.String())))
			},
		} {
			h, err := read()
			require.NoError(t, err, name)
			require.Len(t, h, 2, name)
			require.Equal(t, Violated, mustLinearizable(t, h, CASRegister("")).Verdict, name)
		}
	}
}

func TestReadersSkipNothingSilently(t *testing.T) {
	for _, line := range []string{
		"INFO  jepsen.util - x\t:invoke\t:read\tnil", "INFO  jepsen.util: 0 invoke read", "0 :invoke :read nil", "nonsense", "INFO worker - 0 :invoke :read nil",
		"INFO  jepsen.util - 0 :invoke :write 1 2", "{:process 0 :type :invoke :f :get} {:process 0 :type :ok :f :get :value 1}",
	} {
		_, err := ReadPorcupineLog(strings.NewReader("\n" + line))
		require.ErrorIs(t, err, ErrHistory, line)
		require.ErrorContains(t, err, "line 2", line)
	}
	for _, process := range []string{"", ":process \"0\"", ":process nil", ":client 0"} {
		_, err := ReadJepsenTxns(strings.NewReader("{" + process + " :type :invoke :f :txn :value []}"))
		require.ErrorIs(t, err, ErrHistory, process)
		require.ErrorContains(t, err, ":process is not a number")
	}
	for end, want := range map[string]string{
		`:f :write :value [7 1]`: "ends a :write of process 0, which has invoked a :read",
		`:f :read :value [8 1]`:  `a read of key "7" is answered for key "8"`,
	} {
		_, err := ReadJepsenRegisters(strings.NewReader(`{:process 0 :type :invoke :f :read :value [7 nil]} {:process 0 :type :ok ` + end + "}"))
		require.ErrorIs(t, err, ErrHistory)
		require.ErrorContains(t, err, want)
	}
	const header = `{"format":"coterie history","version":1}` + "\n"
	for _, line := range []string{`{"process":1,"call":1,"return":2,"in":{"kind":0}}`, "null", header} {
		_, err := ReadJSON[Access[int], Answer[int]](strings.NewReader(header + line))
		require.ErrorIs(t, err, ErrHistory, line)
		require.ErrorContains(t, err, `line 2: an operation without "client"`)
	}
	_, err := ReadJSON[Access[int], Answer[int]](strings.NewReader(""))
	require.ErrorIs(t, err, ErrHistory)
}

func TestLogLineMayNameAnError(t *testing.T) {
	for kind, operations := range map[string]int{":info": 1, ":fail": 0} {
		h, err := ReadPorcupineLog(strings.NewReader("INFO jepsen.util - 0 :invoke :write 1\nINFO jepsen.util - 0 " + kind + " :write 1 timed out"))
		require.NoError(t, err)
		require.Len(t, h, operations)
	}
}

func TestEDNAsClojurePrintsIt(t *testing.T) {
	for text, want := range map[string]string{
		`#object[java.lang.Exception 0x6a2bcfcb "it: [failed]"] 7`: "[java.lang.Exception 0x6a2bcfcb it: [failed]]",
		`##Inf 7`: "+Inf", `##-Inf 7`: "-Inf", `##NaN 7`: "NaN", `22/7 7`: "22/7", `-1/2 7`: "-1/2", `#"a\"\d+" 7`: `a\"\d+`,
		`#<Foo a [b 1> 7`: "Foo a [b 1", `#jepsen.history.Op{:index 0} 7`: "{:index 0}",
		`"\b\f" 7`: "\b\f", `#'a/b 7`: "#'a/b", `18446744073709551616N 7`: "18446744073709551616", `18446744073709551617 7`: "18446744073709551617",
	} {
		r := ednReader{text: text}
		got, err := r.value()
		require.NoError(t, err, text)
		require.Equal(t, want, ednText(got))
		next, err := r.value()
		require.NoError(t, err, text)
		require.Equal(t, int64(7), next, "%s: what follows is read too", text)
	}
	for _, text := range []string{"##Maybe", `#"a`, "#<a", "1/x", "1/2/3"} {
		r := ednReader{text: text}
		_, err := r.value()
		require.ErrorIs(t, err, ErrHistory, text)
	}
}

func TestKnossosMultiRegister(t *testing.T) {
	read := func(last string) Verdict {
		h, err := ReadJepsenMultiRegister(strings.NewReader(`[{:type :invoke, :f :txn, :value [[:write :x 1] [:read :y nil]], :process 0}
			{:type :ok, :f :txn, :value [[:write :x 1] [:read :y 0]], :process 0}
			{:type :invoke, :f :txn, :value [[:r :x nil] [:w :y 2]], :process 1} {:type :info, :f :txn, :process 1}
			{:type :invoke, :f :txn, :value [[:read :x nil] [:read :y nil]], :process 2} {:type :ok, :f :txn, :value ` + last + `, :process 2}]`))
		require.NoError(t, err)
		require.Len(t, h, 3)
		return mustLinearizable(t, h, MultiRegister("0")).Verdict
	}
	require.Equal(t, Holds, read("[[:read :x 1] [:read :y 0]]"))
	require.Equal(t, Holds, read("[[:read :x 1] [:read :y 2]]"))
	require.Equal(t, Violated, read("[[:read :x 0] [:read :y 2]]"))
	for _, bad := range []string{
		`:f :read :value 3`, `:f :txn :value [[:read :x]]`, `:f :txn :value [[:cas :x 1]]`,
		`:f :txn :value [[:r :x nil] [:r :y nil]]} {:process 0 :type :ok :f :txn :value [[:r :y 1] [:r :x 2]]`,
	} {
		_, err := ReadJepsenMultiRegister(strings.NewReader("{:process 0 :type :invoke " + bad + "}"))
		require.ErrorIs(t, err, ErrHistory)
	}
}

func TestKnossosMutex(t *testing.T) {
	judge := func(edn string) Result {
		h, err := ReadJepsenMutex(strings.NewReader(edn))
		require.NoError(t, err)
		return mustLinearizable(t, h, CASRegister(""))
	}
	first := `{:type :invoke, :f :acquire, :process 0} {:type :ok, :f :acquire, :process 0}
		{:type :invoke, :f :acquire, :process 1} {:type :fail, :f :acquire, :process 1, :error :already-held} `
	second := `{:type :invoke, :f :acquire, :process 2} {:type :ok, :f :acquire, :process 2} `
	require.Equal(t, Holds, judge(first).Verdict)
	require.Equal(t, Violated, judge(first+second).Verdict, "two holders")
	require.Equal(t, Holds, judge(first+`{:type :invoke, :f :release, :process 0} {:type :info, :f :release, :process 0} `+second).Verdict)
	require.Equal(t, Violated, judge(`{:type :invoke, :f :release, :process 0} {:type :ok, :f :release, :process 0}`).Verdict)
	_, err := ReadJepsenMutex(strings.NewReader(`{:type :invoke, :f :read, :process 0}`))
	require.ErrorIs(t, err, ErrHistory)
}

// holder has text in every place where JSON has strings.
type holder struct {
	embedded
	Text  string
	List  []string
	Map   map[string]string
	Any   any
	Ptr   *string
	Bytes []byte
	Pair  [2]string
}

type embedded struct{ Promoted string }

func TestJSONKeepsEveryByte(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		text := func(name string) string {
			return string(rapid.SliceOfN(rapid.Byte(), 0, 6).Draw(rt, name)) +
				rapid.SampledFrom([]string{"", "\U0010fe80", "\U0010feff", "\ufffd", "\x00<&>\u2028"}).Draw(rt, name+" more")
		}
		s := text("pointer")
		in := holder{
			Text: text("text"), List: []string{text("list")}, Map: map[string]string{text("key"): text("value")},
			Any: text("any"), Ptr: &s, Bytes: []byte(text("bytes") + "x"), Pair: [2]string{text("a"), text("b")},
		}
		in.Promoted = text("promoted")
		h := History[holder, string]{{Return: 1, In: in, Out: text("out")}, {Call: 2, Unknown: true, In: in}}
		var b bytes.Buffer
		require.NoError(rt, WriteJSON(&b, h))
		got, err := ReadJSON[holder, string](&b)
		require.NoError(rt, err)
		require.Equal(rt, h, got)
	})
}

func TestJSONTakesNilAndIgnoredCycles(t *testing.T) {
	type node struct {
		Name   string
		Parent *node `json:"-"`
	}
	root := &node{Name: "\xff"}
	root.Parent = root
	var b bytes.Buffer
	require.NoError(t, WriteJSON(&b, History[*node, any]{{In: root}}))
	got, err := ReadJSON[*node, any](&b)
	require.NoError(t, err)
	require.Equal(t, History[*node, any]{{In: &node{Name: "\xff"}}}, got)
}

func TestJSONGoldenWithBytes(t *testing.T) {
	const path = "testdata/history-v2.jsonl"
	h := History[Access[string], Answer[string]]{
		{Return: 1, In: Access[string]{Kind: Write, Key: "k", Value: "\xff\x00\u00e9"}},
		{Call: 2, Return: 3, In: Access[string]{Key: "k"}, Out: Answer[string]{Value: "\xff\x00\u00e9"}},
	}
	var b bytes.Buffer
	require.NoError(t, WriteJSON(&b, h))
	if os.Getenv("COTERIE_UPDATE") == "1" {
		require.NoError(t, os.WriteFile(path, b.Bytes(), 0o644))
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, string(want), b.String())
	got, err := ReadJSON[Access[string], Answer[string]](&b)
	require.NoError(t, err)
	require.Equal(t, h, got)
}

func TestBrokenDownloadIsNeitherAShortNorAMalformedHistory(t *testing.T) {
	text, err := io.ReadAll(testdata(t, "history-v1.jsonl"))
	require.NoError(t, err)
	for after := range len(text) {
		for _, failure := range download.Failures() {
			_, err := ReadJSON[Access[int], Answer[int]](download.Break(bytes.NewReader(text), after, failure))
			require.ErrorIs(t, err, failure, after)
			require.NotErrorIs(t, err, ErrHistory)
		}
	}
}
