package planted

import (
	"encoding/json"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const root = "../../.."

// eachBug runs a subtest for each bug of the module, named by its package and its file. It passes the changed source files.
func eachBug(t *testing.T, run func(t *testing.T, b bug, changed map[string]string)) {
	require.NoError(t, fs.WalkDir(os.DirFS(root), ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.Name() == ".git" && d.IsDir() {
			return fs.SkipDir
		}
		dir, name, ok := strings.Cut(path, "/testdata/planted/")
		if !ok {
			return nil
		}
		t.Run(dir+"/"+strings.TrimSuffix(name, ".txt"), func(t *testing.T) {
			text, err := os.ReadFile(filepath.Join(root, path))
			require.NoError(t, err)
			b, err := parse(string(text))
			require.NoError(t, err)
			dir, err := filepath.Abs(filepath.Join(root, dir))
			require.NoError(t, err)
			changed, err := b.plant(dir)
			require.NoError(t, err)
			run(t, b, changed)
		})
		return nil
	}))
}

func TestPlantedBugsMatchTheSource(t *testing.T) {
	sources := map[string]string{} // all tests of a package
	eachBug(t, func(t *testing.T, b bug, _ map[string]string) {
		for _, test := range b.tests {
			if _, ok := sources[test.pkg]; !ok {
				sources[test.pkg] = testsOf(t, test.pkg)
			}
			function, _, _ := strings.Cut(test.name, "/")
			require.True(t, regexp.MustCompile(`\nfunc (`+function+`)\(`).MatchString(sources[test.pkg]), "%s has no %s", test.pkg, function)
		}
	})
}

func testsOf(t *testing.T, pkg string) string {
	paths, err := filepath.Glob(filepath.Join(root, pkg, "*_test.go"))
	require.NoError(t, err)
	var all strings.Builder
	for _, path := range paths {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		all.Write(text)
	}
	return all.String()
}

func TestTestsFindPlantedBugs(t *testing.T) {
	if os.Getenv("COTERIE_PLANTED") == "" {
		t.Skip("compiles a package for each bug; COTERIE_PLANTED=1 runs it")
	}
	eachBug(t, func(t *testing.T, b bug, changed map[string]string) {
		overlay := writeOverlay(t, changed)
		for _, test := range b.tests {
			cmd := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-count=1", "-failfast", "-timeout=2m", "-ldflags=-s -w",
				"-overlay", overlay, "-run", test.pattern(), test.pkg)
			cmd.Dir, cmd.Env = root, append(os.Environ(), "RAPID_NOFAILFILE=true", "COTERIE_FULL=1")
			out, err := cmd.CombinedOutput()
			require.Error(t, err, "%s passes with the bug", test.name)
			// A build that fails and a test that hangs print no such line.
			require.Contains(t, string(out), "--- FAIL: ", "%s did not get to a verdict", test.name)
		}
	})
}

// writeOverlay writes the changed files into a temporary directory, and returns the argument of -overlay.
func writeOverlay(t *testing.T, changed map[string]string) string {
	dir, replace := t.TempDir(), map[string]string{}
	for path, source := range changed {
		replace[path] = filepath.Join(dir, filepath.Base(path))
		require.NoError(t, os.WriteFile(replace[path], []byte(source), 0o600))
	}
	overlay, err := json.Marshal(struct{ Replace map[string]string }{replace})
	require.NoError(t, err)
	path := filepath.Join(dir, "overlay.json")
	require.NoError(t, os.WriteFile(path, overlay, 0o600))
	return path
}
