package released

import (
	"bufio"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit"
)

// TestReleasedHTTPManual runs the commands of the last release's docs/http.md against today's server.
func TestReleasedHTTPManual(t *testing.T) {
	source := checkout(t, editedRelease)
	t.Parallel()
	manual := string(readFile(t, source, "docs/http.md"))
	s := serve(t, build(t, today, command), testkit.Address(t), "-dev")
	s.awaitReady()
	for _, block := range testkit.Consoles(t, manual) {
		shown := strings.Split(strings.TrimSpace(block.Shown), "\n")
		got := outputOf(t, block, "http://"+s.address, len(shown))
		require.Len(t, got, len(shown), block.Script)
		for i := range shown {
			if difference := "http: " + shown[i]; !fitsLine(shown[i], got[i]) && !accepted(t, difference) {
				t.Errorf("%snow gives\n%s\nIf that corrects a wrong result, add this line to .ci/api-changes:\n%s", block.Script, got[i], difference)
			}
		}
	}
}

// outputOf runs a block, and returns its lines. It ends a watch after the shown lines, as the reader does by Ctrl-C.
func outputOf(t *testing.T, block testkit.Console, url string, shown int) (lines []string) {
	watch := strings.Contains(block.Script, "/v1/watch")
	if watch {
		block.Script = "exec " + strings.TrimSpace(block.Script) + " --max-time 60"
	}
	var log strings.Builder
	shell := block.Shell(t, url)
	shell.Stderr = &log
	stdout, err := shell.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, shell.Start())
	for output := bufio.NewScanner(stdout); output.Scan(); {
		lines = append(lines, output.Text())
		if watch && len(lines) == shown {
			require.NoError(t, shell.Process.Kill())
			_ = shell.Wait() // it reports the signal
			return lines
		}
	}
	require.NoError(t, shell.Wait(), "%s%s", block.Script, &log)
	return lines
}

// anyNumber stands for a "…" outside a string, so that a shown line is valid JSON.
const anyNumber = "any number"

// fitsLine reports whether a client that expects the shown line can take another line.
func fitsLine(shown, got string) bool {
	var want, have any
	if json.Unmarshal([]byte(strings.ReplaceAll(shown, `":…`, `":"`+anyNumber+`"`)), &want) != nil {
		return fits(shown, got)
	}
	return json.Unmarshal([]byte(got), &have) == nil && fits(want, have)
}

// fits compares two decoded values. An object may have further fields, and another text in its field "error".
func fits(want, have any) bool {
	switch want := want.(type) {
	case map[string]any:
		object, ok := have.(map[string]any)
		for name, value := range want {
			field, present := object[name]
			text, _ := field.(string)
			reworded := name == "error" && text != ""
			ok = ok && present && (reworded || fits(value, field))
		}
		return ok
	case []any:
		list, ok := have.([]any)
		return ok && slices.EqualFunc(want, list, fits)
	case string:
		if _, number := have.(float64); number {
			return want == anyNumber
		}
		text, ok := have.(string)
		return ok && testkit.ShownPattern(want).MatchString(text)
	}
	return want == have
}

func TestOnlyFurtherFieldsAndErrorTextsMayDiffer(t *testing.T) {
	const shown = `{"error":"old","code":"full","list":[{"applied":…,"token":"…","lag":0}]}`
	const fitting = `{"error":"new","code":"full","list":[{"applied":7,"token":"8","lag":0,"more":1}]}`
	require.True(t, fitsLine(shown, fitting))
	for part, changed := range map[string]string{
		`"error"`: `"reason"`, `"full"`: `"overloaded"`, `7`: `"7"`, `"8"`: `8`, `"lag":0`: `"lag":1`, `"lag":0,`: ``, `}]`: `},{}]`,
	} {
		require.False(t, fitsLine(shown, strings.Replace(fitting, part, changed, 1)), part)
	}
	require.True(t, fitsLine("kv_keys 4", "kv_keys 4"))
	require.False(t, fitsLine("kv_keys 4", "kv_keys 40"))
}
