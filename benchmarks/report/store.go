package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"

	"golang.org/x/perf/benchfmt"
)

// A store is the content of the data file.
//
// The file has the Go benchmark format. Each family is a section that begins with the key "family". As in that format, a key keeps its
// value until a later line changes it. Skips are written as package testing prints them. Other tools ignore skips and problems.
type store struct {
	families map[string]*family
	problems map[string]string // by family or directory: why its last measurement failed
}

var setupKeys = []string{"folder", "date", "cpu", "cores", "files", "go", "modules", "programs"}

const (
	familyPrefix  = "\nfamily: "
	problemPrefix = "# problem: "
	lastLine      = "# end\n" // without it, a file that was cut off after any line would pass for a shorter run
	repairAdvice  = "restore the file from git, and measure the changed families again"
)

// load returns an empty store if the file is empty or does not exist.
func load(file string) (*store, error) {
	text, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	data := &store{families: map[string]*family{}, problems: map[string]string{}}
	if len(text) == 0 {
		return data, nil
	}
	content := strings.ReplaceAll(string(text), "\r\n", "\n")
	sections := strings.Split("\n"+strings.TrimSuffix(content, lastLine), familyPrefix)
	for line := range strings.Lines(sections[0]) {
		line = strings.TrimSpace(line)
		if problem, ok := strings.CutPrefix(line, problemPrefix); ok {
			subject, reason, _ := strings.Cut(problem, ": ")
			data.problems[subject] = reason
		} else if line != "" {
			return nil, fmt.Errorf("%s: the line %q belongs to no family", file, line)
		}
	}
	setup := map[string]string{}
	heading := strings.Count(sections[0], "\n") + 1 // the number of the line that names the current family
	for _, section := range sections[1:] {
		name, body, _ := strings.Cut(section, "\n")
		for _, key := range setupKeys {
			if value, ok := setting(body, key); ok {
				setup[key] = value
			}
		}
		f := &family{name: name, setup: maps.Clone(setup)}
		if err := f.parse(body, ""); err != nil {
			if syntax, ok := errors.AsType[*benchfmt.SyntaxError](err); ok {
				err = fmt.Errorf("line %d: %s", heading+syntax.Line, syntax.Msg)
			}
			return nil, fmt.Errorf("%s: %w; %s", file, err, repairAdvice)
		}
		data.families[name] = f
		heading += strings.Count(section, "\n") + 1
	}
	if err := data.checkAgainst(content); err != nil {
		return nil, fmt.Errorf("%s: %w; %s", file, err, repairAdvice)
	}
	return data, nil
}

// checkAgainst rejects a text that save would not have written. The Go benchmark format skips unknown lines, so both sides of
// a merge conflict would pass for one run.
func (s *store) checkAgainst(text string) error {
	written, err := s.encode()
	if err != nil {
		return err
	}
	want := slices.Collect(strings.Lines(string(written)))
	got := slices.Collect(strings.Lines(text))
	for i, line := range got {
		if i >= len(want) || line != want[i] {
			return fmt.Errorf("line %d, %.60q, is damaged or out of place", i+1, line)
		}
	}
	if len(got) < len(want) {
		return fmt.Errorf("the file is cut off after line %d", len(got))
	}
	return nil
}

// setting finds the line "key: value".
func setting(text, key string) (value string, ok bool) {
	_, rest, ok := strings.Cut("\n"+text, "\n"+key+":")
	value, _, _ = strings.Cut(rest, "\n")
	return strings.TrimSpace(value), ok
}

func (s *store) save(file string) error {
	text, err := s.encode()
	if err != nil {
		return err
	}
	return replaceFile(file, text)
}

func (s *store) encode() ([]byte, error) {
	var b bytes.Buffer
	for _, subject := range slices.Sorted(maps.Keys(s.problems)) {
		fmt.Fprintf(&b, "%s%s: %s\n", problemPrefix, subject, s.problems[subject])
	}
	var before map[string]string
	for _, f := range s.sorted() {
		fmt.Fprintf(&b, "%s%s\n", familyPrefix, f.name)
		for _, key := range setupKeys {
			if f.setup[key] != before[key] {
				fmt.Fprintln(&b, strings.TrimSpace(key+": "+f.setup[key]))
			}
		}
		before = f.setup
		writer := benchfmt.NewWriter(&b)
		for _, sample := range f.samples {
			if err := writer.Write(sample.result); err != nil {
				return nil, err
			}
		}
		for _, skip := range f.skips {
			fmt.Fprintf(&b, "    %s\n--- SKIP: %s\n", skip.reason, skip.name)
		}
	}
	b.WriteString(lastLine)
	return b.Bytes(), nil
}

// sorted returns the families by directory and name, so that neighbours in the file share most of their setup.
func (s *store) sorted() []*family {
	key := func(f *family) string { return f.setup["folder"] + " " + f.name }
	return slices.SortedFunc(maps.Values(s.families), func(a, b *family) int { return strings.Compare(key(a), key(b)) })
}

// family returns an empty family for an unknown name.
func (s *store) family(name string) *family {
	if f := s.families[name]; f != nil {
		return f
	}
	return &family{name: name}
}

// replaceFile leaves the old or the new content, even if the process is killed.
func replaceFile(file string, content []byte) error {
	temporary := file + ".tmp"
	if err := os.WriteFile(temporary, content, 0o644); err != nil {
		return errors.Join(err, os.Remove(temporary))
	}
	return os.Rename(temporary, file)
}
