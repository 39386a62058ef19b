package testkit

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Console is a block of docs/http.md. A command begins with "$ ", and goes on in indented lines. All other lines are output, in
// which "…" is any number or time.
type Console struct{ Script, Shown string }

// Consoles returns the blocks of a version of docs/http.md.
func Consoles(t *testing.T, manual string) (all []Console) {
	t.Helper()
	for _, block := range regexp.MustCompile("(?s)```console\n(.*?)```").FindAllStringSubmatch(manual, -1) {
		var c Console
		for line := range strings.Lines(block[1]) {
			if strings.HasPrefix(line, "$ ") || strings.HasPrefix(line, " ") {
				c.Script += strings.TrimPrefix(line, "$ ")
			} else {
				c.Shown += line
			}
		}
		all = append(all, c)
	}
	require.NotEmpty(t, all)
	require.Len(t, all, strings.Count(manual, "```")/2, "a block is not marked as console")
	return all
}

// Shell returns the command that runs the script against the server at a URL.
func (c Console) Shell(t *testing.T, url string) *exec.Cmd {
	t.Helper()
	const address = "http://127.0.0.1:8080"
	require.Equal(t, strings.Count(c.Script, "curl "), strings.Count(c.Script, address), "each curl must go to the test's node:\n%s", c.Script)
	shell := exec.CommandContext(t.Context(), "sh", "-ec", strings.ReplaceAll(c.Script, address, url))
	shell.Dir = t.TempDir()
	shell.Env = []string{"PATH=" + os.Getenv("PATH"), "CURL_HOME=" + shell.Dir, "no_proxy=*"}
	return shell
}

// ShownPattern returns the regular expression for an output of a [Console].
func ShownPattern(shown string) *regexp.Regexp {
	return regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(shown), "…", "[-+:.0-9a-fTZ]+") + "$")
}
