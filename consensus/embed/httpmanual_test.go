package embed

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func httpManual() string {
	return strings.ReplaceAll(string(must(os.ReadFile("../../docs/http.md"))), "\r\n", "\n")
}

func TestHTTPManualListsEachRouteAndStatus(t *testing.T) {
	manual, routes := httpManual(), allRoutes(new(Node))
	for _, r := range routes {
		row := "| `" + strings.TrimSuffix(r.pattern, "{$}") + "` |"
		for param := range strings.FieldsSeq(r.params) {
			row += " `" + param + "`"
		}
		assert.True(t, strings.Contains(manual, row+" |"), "docs/http.md lacks the row %s |", row)
		assert.Equal(t, r.traits&once != 0, strings.Contains(manual, row+" | yes |"), "the column once of %s", r.pattern)
	}
	assert.Len(t, regexp.MustCompile("(?m)^\\| `[A-Z]+ /.*?`").FindAllString(manual, -1), len(routes)+2, "the routes and the two probes")
	for _, s := range statuses {
		assert.True(t, strings.Contains(manual, fmt.Sprintf("| %d | `%s` |", s.status, s.code)), "docs/http.md lacks the code %s", s.code)
	}
}

// interrupted ends a watch after some lines, as the reader of the manual does by Ctrl-C.
type interrupted struct {
	http.ResponseWriter
	lines  int64
	cancel func()
}

func (w *interrupted) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *interrupted) Write(line []byte) (int, error) {
	if w.lines--; w.lines < 0 {
		return 0, context.Canceled
	} else if w.lines == 0 {
		w.cancel()
	}
	return w.ResponseWriter.Write(line)
}

// Each block runs in one shell. A command begins with "$ ", and goes on in indented lines. In the output, "…" is any number or time.
func TestHTTPManualCommandsGiveTheShownOutput(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("curl is missing, so the commands of docs/http.md were not run")
	}
	node := must(Start(Config{Dir: t.TempDir()}))
	defer node.Shutdown(t.Context())
	handler, shownLines := node.Handler(), new(atomic.Int64)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), time.Minute)
		defer cancel()
		if r.URL.Path == "/v1/watch" {
			w = &interrupted{w, shownLines.Load(), cancel}
		}
		handler.ServeHTTP(w, r.WithContext(ctx))
	}))
	defer server.Close()

	const address = "http://127.0.0.1:8080"
	manual := httpManual()
	blocks := regexp.MustCompile("(?s)```console\n(.*?)```").FindAllStringSubmatch(manual, -1)
	require.NotEmpty(t, blocks)
	require.Len(t, blocks, strings.Count(manual, "```")/2, "a block is not marked as console")
	for _, block := range blocks {
		var script, shown string
		for line := range strings.Lines(block[1]) {
			if strings.HasPrefix(line, "$ ") || strings.HasPrefix(line, " ") {
				script += strings.TrimPrefix(line, "$ ")
			} else {
				shown += line
			}
		}
		require.Equal(t, strings.Count(script, "curl "), strings.Count(script, address), "each curl must go to the test's node:\n%s", script)
		shownLines.Store(int64(strings.Count(shown, "\n")))
		var log strings.Builder
		shell := exec.CommandContext(t.Context(), "sh", "-ec", strings.ReplaceAll(script, address, server.URL))
		shell.Dir, shell.Stderr = t.TempDir(), &log
		shell.Env = []string{"PATH=" + os.Getenv("PATH"), "CURL_HOME=" + shell.Dir, "no_proxy=*"}
		output, err := shell.Output()
		require.NoError(t, err, "%s%s", script, &log)
		pattern := strings.ReplaceAll(regexp.QuoteMeta(strings.TrimSpace(shown)), "…", "[-+:.0-9TZ]+")
		require.Regexp(t, "^"+pattern+"$", strings.TrimSpace(string(output)), script)
	}
}
