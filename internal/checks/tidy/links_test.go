package tidy

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	repository = os.DirFS("../../..")

	codeBlock   = regexp.MustCompile("(?s)```.*?```")
	codeSpan    = regexp.MustCompile("`[^`\n]*`")
	heading     = regexp.MustCompile(`(?m)^#+ (.*)$`)
	punctuation = regexp.MustCompile(`[^\pL\pN _-]`)
)

// eachFile calls f with each file of the repository whose name has the suffix, also in nested modules.
func eachFile(t *testing.T, suffix string, f func(name, text string)) {
	t.Helper()
	err := fs.WalkDir(repository, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (d.Name() == ".git" || d.Name() == "testdata"):
			return fs.SkipDir
		case d.IsDir() || !strings.HasSuffix(name, suffix):
			return nil
		}
		text, err := fs.ReadFile(repository, name)
		f(name, string(text))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// anchorOf returns the anchor that GitHub gives a heading.
func anchorOf(title string) string {
	return strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(title), ""), " ", "-")
}

// checkTarget fails the test unless the target exists, and has a heading with the anchor. The anchor may be empty.
func checkTarget(t *testing.T, source, target, anchor string) {
	t.Helper()
	if _, err := fs.Stat(repository, target); err != nil {
		t.Errorf("%s refers to %s: %v", source, target, err)
		return
	}
	if anchor == "" {
		return
	}
	text, err := fs.ReadFile(repository, target)
	headings := heading.FindAllStringSubmatch(codeBlock.ReplaceAllString(string(text), ""), -1)
	if err != nil || !slices.ContainsFunc(headings, func(h []string) bool { return anchorOf(h[1]) == anchor }) {
		t.Errorf("%s refers to %s#%s, but no heading has that anchor", source, target, anchor)
	}
}

func TestLinksOfDocumentsLeadSomewhere(t *testing.T) {
	link := regexp.MustCompile(`(?m)(?:\]\(|^\[[^\]]+\]: )([^)\s]+)`)
	links := 0
	eachFile(t, ".md", func(name, text string) {
		prose := codeSpan.ReplaceAllString(codeBlock.ReplaceAllString(text, ""), "")
		for _, match := range link.FindAllStringSubmatch(prose, -1) {
			links++
			switch target, anchor, _ := strings.Cut(match[1], "#"); {
			case strings.Contains(target, "://"):
				t.Errorf("%s links to %s, which no test can check offline; name the source instead", name, target)
			case target == "":
				checkTarget(t, name, name, anchor)
			default:
				checkTarget(t, name, path.Join(path.Dir(name), target), anchor)
			}
		}
	})
	if links == 0 {
		t.Error("no document has a link")
	}
}

// Comments and errors name a section as "Restore" in docs/operations.md.
func TestSourcesNameExistingSections(t *testing.T) {
	reference := regexp.MustCompile(`(?:"([^"]+)" (?:in|of) )?(docs/\w+\.md)`)
	lineBreak := regexp.MustCompile(`\n\s*//\s*`)
	eachFile(t, ".go", func(name, text string) {
		if !strings.Contains(text, "docs/") {
			return
		}
		for _, match := range reference.FindAllStringSubmatch(lineBreak.ReplaceAllString(text, " "), -1) {
			checkTarget(t, name, match[2], anchorOf(match[1]))
		}
	})
}

func TestGodocLinksIntoTheRepositoryLeadSomewhere(t *testing.T) {
	link := regexp.MustCompile(regexp.QuoteMeta(module) + `/blob/main/([^#\s]+)#?(\S*)`)
	eachFile(t, "doc.go", func(name, text string) {
		for _, match := range link.FindAllStringSubmatch(text, -1) {
			checkTarget(t, name, match[1], match[2])
		}
	})
}

// The design page is the index of the safety rules, so a rule must not move without it.
func TestDesignLinksToDeclarations(t *testing.T) {
	page, err := fs.ReadFile(repository, "docs/design.md")
	links := regexp.MustCompile("\\[`(\\w+)`"+`\]\(\.\./(\S+\.go)\)`).FindAllStringSubmatch(string(page), -1)
	if err != nil || len(links) == 0 {
		t.Fatalf("no links to code: %v", err)
	}
	for _, link := range links {
		source, err := fs.ReadFile(repository, link[2])
		if err != nil || !regexp.MustCompile(`(?m)^(type|func( \([^)]+\))?) `+link[1]+`\b`).Match(source) {
			t.Errorf("docs/design.md: %s does not declare %s", link[2], link[1])
		}
	}
}
