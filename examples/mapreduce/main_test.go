package main

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// TestMain lets the test binary stand in for the program. Spark passes no environment, so the arguments decide.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && !strings.HasPrefix(os.Args[1], "-test.") && !strings.HasPrefix(os.Args[1], "-rapid.") {
		if os.Getenv("MAPREDUCE_TEST_CRASH") != "" {
			os.Exit(3)
		}
		main()
		return
	}
	os.Setenv("GORACE", "atexit_sleep_ms=0")
	m.Run()
}

func oracle(job, input string) string {
	var lines []string
	if job == "count" {
		counts := map[string]int{}
		for word := range strings.FieldsSeq(input) {
			counts[word]++
		}
		for word, count := range counts {
			lines = append(lines, fmt.Sprint(word, "\t", count))
		}
	} else if input != "" {
		lines = strings.Split(strings.TrimSuffix(input, "\n"), "\n")
	}
	slices.Sort(lines)
	return strings.Join(append(lines, ""), "\n")
}

// prepare writes the input, and later checks that no temporary file remains.
func prepare(tb testing.TB, job, input string) config {
	tb.Helper()
	dir, temporary := tb.TempDir(), tb.TempDir()
	tb.Setenv("TMPDIR", temporary)
	cfg := config{Job: job, In: filepath.Join(dir, "in"), Out: filepath.Join(dir, "out"), Workers: 2}
	require.NoError(tb, os.WriteFile(cfg.In, []byte(input), 0o600))
	tb.Cleanup(func() {
		require.Empty(tb, glob(temporary, "*"))
		require.Subset(tb, []string{cfg.In, cfg.Out}, glob(dir, "*"))
	})
	return cfg
}

func glob(pattern ...string) []string {
	names, _ := filepath.Glob(filepath.Join(pattern...))
	return names
}

func read(tb testing.TB, name string) string {
	tb.Helper()
	content, err := os.ReadFile(name)
	require.NoError(tb, err)
	return string(content)
}

func program(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	self, err := os.Executable()
	require.NoError(t, err)
	return exec.CommandContext(t.Context(), self, args...)
}

func TestOddFilesAgreeWithTheOracle(t *testing.T) {
	long := strings.Repeat("x", 200_000)
	inputs := map[string]string{
		"empty":      "",
		"odd bytes":  "b a\r\n\n\xff\xfe a\x00\r\na\x01 a\tb\na\n\r\nno final newline",
		"long lines": long + "b\na\n" + long + " " + long,
		"equal keys": strings.Repeat("same\n", 1000),
	}
	for job := range jobs {
		for _, name := range slices.Sorted(maps.Keys(inputs)) {
			t.Run(job+"/"+name, func(t *testing.T) {
				file := prepare(t, job, inputs[name]).In
				require.NoError(t, os.Chmod(file, 0o666))
				before, _ := os.Stat(file)
				output, err := program(t, "-job", job, "-in", file, "-out", file).CombinedOutput()
				require.NoError(t, err, "%s", output)
				require.Equal(t, oracle(job, inputs[name]), read(t, file))
				after, _ := os.Stat(file)
				require.Equal(t, before.Mode(), after.Mode())
			})
		}
	}
}

func TestRolesAgreeWithTheOracle(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		input := rapid.SliceOf(rapid.SampledFrom([]byte("aab \t\r\n\x01\xff"))).Draw(t, "input")
		for name, j := range jobs {
			var mapped, reduced strings.Builder
			require.NoError(t, j.filter("map", bytes.NewReader(input), &mapped))
			require.NoError(t, j.filter("reduce", strings.NewReader(oracle("sort", mapped.String())), &reduced))
			require.Equal(t, oracle(name, string(input)), reduced.String())
		}
	})
}

func TestBadInputIsRejected(t *testing.T) {
	dir := filepath.Dir(prepare(t, "count", "a\n").In)
	for _, c := range []struct{ args, stdin, want string }{
		{"in", "", "unexpected argument"},
		{"-job grep", "", "-job is"},
		{"-role shuffle", "", "-role is"},
		{"-role map -in in", "", "give either"},
		{"-workers 3", "", "give either"},
		{"-in in -out out -workers 0", "", "-workers is"},
		{"-in missing -out out", "", "-in: open missing"},
		{"-in . -out out", "", "regular file"},
		{"-in in -out .", "", "regular file"},
		{"-in in -out missing/out", "", "-out: stat missing"},
		{"-role reduce", "7\n", "a tab"},
		{"-role reduce", "a\tmany\n", "a count"},
		{"-role reduce", "b\t1\na\t1\n", "out of order"},
		{"-role reduce", "a\t18446744073709551615\na\t1\n", "64 bits"},
	} {
		cmd := program(t, strings.Fields(c.args)...)
		cmd.Dir, cmd.Stdin = dir, strings.NewReader(c.stdin)
		output, _ := cmd.CombinedOutput()
		require.Contains(t, string(output), c.want)
		require.Equal(t, 1, cmd.ProcessState.ExitCode(), c.args)
	}
}
