package tutorials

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
	setup = `set -e
trap 'kill $(jobs -p) 2>/dev/null || true' EXIT
export GOPROXY="file://$(go env GOMODCACHE)/cache/download" GOSUMDB=off no_proxy='*'
`
	useThisTree = `go mod edit -replace "github.com/coterie-go/coterie=$LIBRARY"; `
)

var (
	address     = regexp.MustCompile(`127\.0\.0\.1:\d+`)
	codeBlock   = regexp.MustCompile("(?s)(?:`(\\w+\\.go)`:\n\n)?```(\\w+)\n(.*?)```")
	plantedBug  = regexp.MustCompile("In `(.+?)`, replace (.+?)\\.\\s+`(Test\\w+)` fails")
	replacement = regexp.MustCompile("`(.+?)` by `(.+?)`")
	testTime    = regexp.MustCompile(`(?m)^ok  \t.*\n`)
)

func TestTutorials(t *testing.T) {
	testsize.Long(t)
	library, err := filepath.Abs("../../..")
	require.NoError(t, err)
	pages, err := filepath.Glob(filepath.Join(library, "docs", "tutorial*.md"))
	require.NoError(t, err)
	require.NotEmpty(t, pages)
	for _, path := range pages {
		t.Run(filepath.Base(path), func(t *testing.T) {
			text, err := os.ReadFile(path)
			require.NoError(t, err)
			follow(t, address.ReplaceAllStringFunc(string(text), func(string) string { return testkit.Address(t) }), library)
		})
	}
}

// follow saves the files of a page, runs its commands, and plants its bugs.
func follow(t *testing.T, page, library string) {
	script, shown := readerSteps(t, page)
	dir := t.TempDir()
	var stderr strings.Builder
	shell := exec.CommandContext(t.Context(), "bash", "-c", setup+strings.Replace(script, "go get ", useThisTree+"go get ", 1))
	shell.Dir = dir
	shell.Env = append(os.Environ(), "LIBRARY="+library)
	shell.Stderr = &stderr
	out, err := shell.Output()
	require.NoError(t, err, "%s%s", out, &stderr)
	require.Equal(t, shown, testTime.ReplaceAllString(string(out), ""))

	bugs := plantedBug.FindAllStringSubmatch(page, -1)
	require.NotEmpty(t, bugs)
	require.Len(t, bugs, strings.Count(page, "`, replace `"), "a planted bug has another form than the package comment shows")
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
	for _, pair := range replacement.FindAllStringSubmatch(replacements, -1) {
		require.Contains(t, broken, pair[1])
		broken = strings.Replace(broken, pair[1], pair[2], 1)
	}
	require.NoError(t, os.WriteFile(file, []byte(broken), 0o600))
	command := exec.CommandContext(t.Context(), "go", "test", "-run", test)
	command.Dir = filepath.Dir(file)
	command.Env = append(os.Environ(), "TMPDIR="+t.TempDir(), "RAPID_NOFAILFILE=true") // a failure writes a diagram, or a file of rapid
	out, err := command.CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "--- FAIL: "+test)
	require.NoError(t, os.WriteFile(file, source, 0o600))
}

// readerSteps returns the steps of the reader as a script, and the output that the page shows.
func readerSteps(t *testing.T, page string) (script, shown string) {
	for _, block := range codeBlock.FindAllStringSubmatch(page, -1) {
		file, language, body := block[1], block[2], block[3]
		switch language {
		case "go":
			require.NotEmpty(t, file, "no file name stands before this block:\n%s", body)
			script += "cat >" + file + " <<'END'\n" + body + "END\n"
		case "console":
			for line := range strings.Lines(body) {
				if command, ok := strings.CutPrefix(line, "$ "); ok {
					script += command
				} else {
					shown += line
				}
			}
		default:
			require.Equal(t, "mermaid", language, "this block would stay untested:\n%s", body)
		}
	}
	return script, shown
}
