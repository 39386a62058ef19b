package raft_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// The reader's module takes the library from this tree, and all other modules from the local cache.
const (
	tutorialSetup = `set -e
trap 'kill $(jobs -p) 2>/dev/null || true' EXIT
export GOPROXY="file://$(go env GOMODCACHE)/cache/download" GOSUMDB=off no_proxy='*'
`
	tutorialReplace = `go mod edit -replace "github.com/coterie-go/coterie=$LIBRARY"; `
)

// TestTutorial saves the files of docs/tutorial.md, and runs its commands in one shell.
func TestTutorial(t *testing.T) {
	testsize.Long(t)
	library, err := filepath.Abs("../..")
	require.NoError(t, err)
	text, err := os.ReadFile(filepath.Join(library, "docs", "tutorial.md"))
	require.NoError(t, err)
	page := regexp.MustCompile(`127\.0\.0\.1:\d+`).ReplaceAllStringFunc(string(text), func(string) string { return testkit.Address(t) })
	script, shown := tutorialScript(page)

	dir := t.TempDir()
	var stderr strings.Builder
	shell := exec.CommandContext(t.Context(), "bash", "-c", tutorialSetup+strings.Replace(script, "go get ", tutorialReplace+"go get ", 1))
	shell.Dir = dir
	shell.Env = append(os.Environ(), "LIBRARY="+library)
	shell.Stderr = &stderr
	out, err := shell.Output()
	require.NoError(t, err, "%s%s", out, &stderr)
	printed, _, _ := strings.Cut(string(out), "ok  \tvotes") // the time of go test follows
	require.Equal(t, shown, printed)

	bugs := regexp.MustCompile("In `(.+?)`, replace (.+?)\\. `(Test\\w+)` fails").FindAllStringSubmatch(page, -1)
	require.Len(t, bugs, 2)
	for _, bug := range bugs {
		requireFailsWithBug(t, filepath.Join(dir, bug[1]), bug[2], bug[3])
	}
}

// requireFailsWithBug makes the replacements of a sentence in a file, runs one test, and restores the file.
func requireFailsWithBug(t *testing.T, file, replacements, test string) {
	t.Helper()
	source, err := os.ReadFile(file)
	require.NoError(t, err)
	broken := string(source)
	for _, pair := range regexp.MustCompile("`(.+?)` by `(.+?)`").FindAllStringSubmatch(replacements, -1) {
		broken = strings.Replace(broken, pair[1], pair[2], 1)
	}
	require.NoError(t, os.WriteFile(file, []byte(broken), 0o600))
	command := exec.CommandContext(t.Context(), "go", "test", "-run", test)
	command.Dir = filepath.Dir(file)
	command.Env = append(os.Environ(), "TMPDIR="+t.TempDir()) // for the diagram
	out, err := command.CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "--- FAIL: "+test)
	require.NoError(t, os.WriteFile(file, source, 0o600))
}

// tutorialScript returns the steps of the reader as a script, and the output that the page shows.
func tutorialScript(page string) (script, shown string) {
	for _, block := range regexp.MustCompile("(?s)(?:`(\\w+\\.go)`:\n\n)?```\\w+\n(.*?)```").FindAllStringSubmatch(page, -1) {
		file, body := block[1], block[2]
		if file != "" {
			script += "cat >" + file + " <<'END'\n" + body + "END\n"
			continue
		}
		for line := range strings.Lines(body) {
			if command, ok := strings.CutPrefix(line, "$ "); ok {
				script += command
			} else {
				shown += line
			}
		}
	}
	return script, shown
}
