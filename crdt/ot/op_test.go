package ot

import (
	"bytes"
	"encoding/json"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func second[T any](_ T, err error) error { return err }

func parse(s string) (op Op) {
	err := op.UnmarshalJSON([]byte(s))
	return must(op, err)
}

// dice draws a number from 0 to n-1.
type dice func(n int) int

func rapidDice(t *rapid.T) dice {
	return func(n int) int { return rapid.IntRange(0, n-1).Draw(t, "") }
}

var alphabet = []rune("ab\"\\<\né世\ufffd😭🤖")

func (d dice) text(n int) string {
	r := make([]rune, n)
	for i := range r {
		r[i] = alphabet[d(len(alphabet))]
	}
	return string(r)
}

// op draws a change of text. It builds the result from runes, as the oracle of Apply.
func (d dice) op(text string) (op Op, result string) {
	var b builder
	rest := []rune(text)
	for range 1 + d(7) {
		n := min(len(rest), 1+d(1+len(rest)/2))
		switch d(6) {
		case 0, 1:
			s := d.text(1 + n%3)
			b.add(part{insert, 1 + n%3, s})
			result, n = result+s, 0
		case 2:
			b.add(part{remove, n, ""})
		case 3:
			b.add(part{remove, n, string(rest[:n])})
		default:
			b.add(part{skip, n, ""})
			result += string(rest[:n])
		}
		rest = rest[n:]
	}
	return b.finish(), result + string(rest)
}

// Each character is kept or deleted, and each gap gets an insertion or none.
func TestAllPairsOfEditsConvergeInBothOrders(t *testing.T) {
	testsize.OneGoroutine(t)
	longest := 4
	if testsize.Reduced() {
		longest = 3
	}
	for n := range longest + 1 {
		text := []rune("aé世😭")[:n]
		all := func(first rune) (ops []Op, results []string) {
			for choice := range 1 << (2*n + 1) {
				var b builder
				for i := range n + 1 {
					if choice>>(2*i)&1 == 1 {
						b.add(part{insert, 1, string(first + rune(i))})
					}
					b.add(part{byte(choice>>(2*i+1)&1) * remove, 1, ""})
				}
				op := b.finish()
				ops, results = append(ops, op), append(results, must(op.Apply(string(text))))
			}
			return ops, results
		}
		as, afterA := all('0')
		bs, afterB := all('🤖')
		for i, a := range as {
			for j, b := range bs {
				ab, ba := must(b.Transform(a, Right).Apply(afterA[i])), must(a.Transform(b, Left).Apply(afterB[j]))
				length := n // all insertions count, and a shared deletion counts once
				for k := range n + 1 {
					length += i>>(2*k)&1 + j>>(2*k)&1 - (i|j)>>(2*k+1)&1
				}
				if ab != ba || len([]rune(ab)) != length {
					t.Fatalf("%v and %v give %q and %q", a, b, ab, ba)
				}
			}
		}
	}
}

func TestOpsAgreeWithRuneSlices(t *testing.T) {
	testsize.Checks(t, 500, 100_000)
	rapid.Check(t, func(t *rapid.T) {
		d := rapidDice(t)
		text := strings.Repeat(d.text(d(20)), 1+d(20))
		a, afterA := d.op(text)
		b, afterB := d.op(text)
		next, end := d.op(afterA)
		require.Equal(t, end, must(a.Compose(next).Apply(text)))
		require.Equal(t, must(a.Transform(b, Left).Apply(afterB)), must(b.Transform(a, Right).Apply(afterA)))
		require.Equal(t, afterA, must(a.Apply(text)))
		require.Equal(t, a, parse(string(must(json.Marshal(a)))))
		require.Equal(t, "x"+afterA, string(must(a.Append([]byte("x"), []byte(text)))))
		require.Equal(t, a.interleave(b, Left), a.Transform(b, Left))
		var diff builder
		diff.diff([]rune(text), []rune(end))
		require.Equal(t, end, must(diff.finish().Apply(text)))
		past := Delete(len([]rune(text)), 1)
		require.ErrorIs(t, second(past.Transform(a, Left).Apply(afterA)), ErrInvalid)
	})
}

func TestOpsAgreeWithOTTextUnicode(t *testing.T) {
	dir := os.Getenv("COTERIE_YJS")
	if _, err := os.Stat(filepath.Join(dir, "node_modules", "ot-text-unicode")); dir == "" || err != nil {
		t.Skip("COTERIE_YJS names no directory with node_modules/ot-text-unicode; run npm install ot-text-unicode there")
	}
	cmd := exec.CommandContext(t.Context(), "node", "-e", `const {type: t} = require('ot-text-unicode');
let n = 0;
require('readline').createInterface({input: process.stdin}).on('line', line => {
  const [text, a, b, pos, ...got] = JSON.parse(line), right = t.transform(b, a, 'right');
  const want = JSON.stringify([t.apply(text, a), t.compose(a, b), t.transform(a, b, 'left'), right, t.transformPosition(pos, a)]);
  if (want !== JSON.stringify(got)) { console.log(line, 'must end in', want); process.exit(1); }
  n++;
}).on('close', () => console.log(n));`)
	var out bytes.Buffer
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, &out, &out
	in := must(cmd.StdinPipe())
	require.NoError(t, cmd.Start())
	d, pairs := dice(rand.New(rand.NewPCG(1, 2)).IntN), testsize.N(100_000, 1_000_000)
	var lines []byte
	for i := range pairs {
		text := d.text(d(12))
		a, _ := d.op(text)
		b, _ := d.op(text)
		pos := d(12)
		lines = must(appendJSON(lines, []any{text, a, b, pos, must(a.Apply(text)), a.Compose(b), a.Transform(b, Left), b.Transform(a, Right), a.Cursor(pos)}))
		if lines = append(lines, '\n'); i%100 == 99 {
			in.Write(lines)
			lines = lines[:0]
		}
	}
	in.Close()
	require.NoError(t, cmd.Wait(), "%s", &out)
	require.JSONEq(t, string(must(json.Marshal(pairs))), out.String())
	t.Logf("%d pairs agree", pairs)
}

func TestShortcutsOfTransformAgreeWithTheGeneralPath(t *testing.T) {
	var ops []Op
	for i := range 15 {
		ops = append(ops, Insert(i/3, "abc"[i%3:]), Delete(i/3, 1+i%3))
	}
	for _, a := range ops {
		for _, b := range ops {
			require.Equal(t, a.interleave(b, Left), a.Transform(b, Left))
			require.Equal(t, a.interleave(b, Right), a.Transform(b, Right))
		}
	}
}

func TestCursorStaysAtItsCharacter(t *testing.T) {
	for pos, want := range []int{0, 1, 3, 3, 5} {
		require.Equal(t, want, parse(`[1,"😭y",{"d":2},"q"]`).Cursor(pos))
	}
}

func TestJSONIsNormalized(t *testing.T) {
	for in, want := range map[string]string{
		`[]`:                                `[]`,
		` [5.0, "<", "b", ">", {"d": 2e0}]`: `[5,"<b>",{"d":2}]`,
		`["\ud83d\uDE2D\\ud83d\ufffd"]`:     `["😭\\ud83d�"]`,
		`["a","b",{"d":"😭"},{"d":"c"}]`:     `["ab",{"d":"😭c"}]`,
		`[{"d":"a"},{"d":1},{"d":"b"}]`:     `[{"d":3}]`,
	} {
		require.Equal(t, want, string(must(parse(in).MarshalJSON())))
	}
}

func TestMalformedJSONChangesNothing(t *testing.T) {
	for _, in := range append(strings.Fields(`null {} "a" [ [null] [true] [[]] [1] [1,1,"a"] [0,"a"] [-1,"a"] [1.5,"a"] [1e99,"a"] [1e999,"a"]
		[""] [{}] [{"d":0}] [{"d":-1}] [{"d":""}] [{"d":null}] [{"D":1}] [{"d":1,"x":1}] [{"d":{"d":1}}] [{"d":9223372036854775807}]
		[536870912,{"d":536870912}] [{"d":4611686018427387904},{"d":4611686018427387904}]
		["\ud83d"] ["\uDE2D"] ["\ud83d","\ude2d"] ["\ude2d\ud83d"] ["\\\ud83d"] ["\ud83d\\"] [{"d":"\ud83d"}]`), "[\"\xff\"]", "[\"\xed\xa0\xbd\"]") {
		op := Insert(0, "x")
		require.ErrorIs(t, op.UnmarshalJSON([]byte(in)), ErrInvalid, in)
		require.Equal(t, Insert(0, "x"), op)
	}
	for in := range strings.FieldsSeq(`null {"id":"a","rev":0} {"id":"a","op":[]} {"rev":0,"op":[]} {"id":"\ud83d","rev":0,"op":[]}
		{"id":"\n","rev":0,"op":[]} {"id":"a","rev":-1,"op":[]} {"id":"a","rev":0,"op":null} {"id":"a","rev":0,"op":["\ud83d"]}`) {
		var e Edit
		require.Error(t, json.Unmarshal([]byte(in), &e), in)
		require.Zero(t, e)
	}
}

func TestInvalidOpsStayInvalid(t *testing.T) {
	good, long := Insert(1, "a"), Delete(0, maxSpan)
	for _, bad := range []Op{Insert(-1, "a"), Insert(0, "\xff"), Delete(0, -1), Delete(math.MaxInt, math.MaxInt), long.Compose(long), Delete(2, maxSpan-2).Transform(good, Left)} {
		for _, op := range []Op{bad, bad.Compose(good), good.Compose(bad), bad.Transform(good, Left), good.Transform(bad, Right)} {
			text, err := op.Apply("abc")
			require.ErrorIs(t, err, ErrInvalid)
			require.Equal(t, "abc", text)
			require.ErrorIs(t, second(json.Marshal(op)), ErrInvalid)
			require.False(t, op.IsEmpty())
		}
	}
}

func TestManyShortInsertionsJoinInLinearSpace(t *testing.T) {
	in := string(must(json.Marshal(slices.Repeat([]string{"a"}, 20_000))))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	parse(in)
	runtime.ReadMemStats(&after)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(100*len(in)))
}
