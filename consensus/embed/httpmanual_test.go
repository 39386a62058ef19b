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

	"github.com/coterie-go/coterie/internal/testkit"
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

	for _, block := range testkit.Consoles(t, httpManual()) {
		shownLines.Store(int64(strings.Count(block.Shown, "\n")))
		var log strings.Builder
		shell := block.Shell(t, server.URL)
		shell.Stderr = &log
		output, err := shell.Output()
		require.NoError(t, err, "%s%s", block.Script, &log)
		require.Regexp(t, testkit.ShownPattern(strings.TrimSpace(block.Shown)), strings.TrimSpace(string(output)), block.Script)
	}
}
