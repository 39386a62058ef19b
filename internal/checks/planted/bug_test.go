package planted

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// bug is one file of a directory testdata/planted.
type bug struct {
	tests        []test
	replacements []replacement
}

// test names a test or subtest, and its package from the root of the module.
type test struct{ pkg, name string }

// pattern returns the argument of -run that selects exactly this test.
func (t test) pattern() string { return "^(" + strings.ReplaceAll(t.name, "/", ")$/^(") + ")$" }

type replacement struct {
	file     string
	from, to []string // lines without their indentation
}

func parse(text string) (b bug, err error) {
	_, body, _ := strings.Cut(text, "\n\n")
	for line := range strings.Lines(body) {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		if rest, ok := strings.CutPrefix(line, "test: "); ok && len(strings.Fields(rest)) == 2 {
			b.tests = append(b.tests, test{strings.Fields(rest)[0], strings.Fields(rest)[1]})
			continue
		}
		if file, ok := strings.CutPrefix(line, "file: "); ok {
			b.replacements = append(b.replacements, replacement{file: file})
			continue
		}
		if len(b.replacements) == 0 || line[0] != '-' && line[0] != '+' {
			return bug{}, fmt.Errorf("line %q is not a test, a file or a part of a replacement", line)
		}
		r := &b.replacements[len(b.replacements)-1]
		if line[0] == '-' {
			r.from = append(r.from, strings.TrimSpace(line[1:]))
		} else {
			r.to = append(r.to, strings.TrimSpace(line[1:]))
		}
	}
	if len(b.tests) == 0 || len(b.replacements) == 0 {
		return bug{}, errors.New("a bug needs a description, an empty line, a test and a replacement")
	}
	return b, nil
}

func (r replacement) apply(source string) (string, error) {
	from := strings.Join(r.from, "\n")
	found := regexp.MustCompile(strings.ReplaceAll(regexp.QuoteMeta(from), "\n", `\n\t*`)).FindAllStringIndex(source, -1)
	if len(found) != 1 {
		return "", fmt.Errorf("%s has %q %d times, not once", r.file, from, len(found))
	}
	return source[:found[0][0]] + strings.Join(r.to, "\n") + source[found[0][1]:], nil
}

// plant returns the changed files of the package in dir, by their paths.
func (b bug) plant(dir string) (map[string]string, error) {
	changed := map[string]string{}
	for _, r := range b.replacements {
		path := filepath.Join(dir, r.file)
		source, ok := changed[path]
		if !ok {
			data, err := os.ReadFile(path)
			if err != nil {
				return nil, err
			}
			source = string(data)
		}
		source, err := r.apply(source)
		if err != nil {
			return nil, err
		}
		changed[path] = source
	}
	return changed, nil
}

func TestReplacementsChangeOnePlaceEach(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "a.go")
	require.NoError(t, os.WriteFile(path, []byte("if a && b {\n\t\tsave(x)\n\t}\nsend(x)\n"), 0o600))
	plant := func(replacements string) (string, error) {
		b, err := parse("A bug.\n\ntest: ./a TestA\n" + replacements)
		if err != nil {
			return "", err
		}
		changed, err := b.plant(dir)
		return changed[path], err
	}
	got, err := plant("file: a.go\n- && b {\n- save(x)\n+ {\nfile: a.go\n- send(x)\n")
	require.NoError(t, err)
	require.Equal(t, "if a {\n\t}\n\n", got)

	for replacements, want := range map[string]string{
		"file: a.go\n- (x)\n":     "2 times",
		"file: a.go\n- gone\n":    "0 times",
		"file: a.go\n+ extra\n":   "not once",
		"file: a.go\nsave(x)\n":   "a part of a replacement",
		"- save(x)\nfile: a.go\n": "a part of a replacement",
		"":                        "needs",
	} {
		_, err := plant(replacements)
		require.ErrorContains(t, err, want, replacements)
	}
}
