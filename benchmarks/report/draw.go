package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
)

// The README's table stands between these lines.
const (
	beginMarker = "<!-- begin of the output of benchmarks/report -->\n"
	endMarker   = "<!-- end of the output of benchmarks/report -->\n"
)

// documents returns the content of each drawn file. A file with nil content must not exist.
func documents(p plan, data *store) (map[string][]byte, error) {
	before, after, err := readmeAround(p.path(readmeFile))
	if err != nil {
		return nil, err
	}
	svg, err := picture(data.family(sustained))
	if err != nil {
		return nil, err
	}
	return map[string][]byte{
		resultsFile: []byte(resultsPage(p.headlines, data, svg != nil)),
		pictureFile: svg,
		readmeFile:  []byte(before + beginMarker + readmeSection(p.headlines, data, svg != nil) + endMarker + after),
	}, nil
}

func draw(p plan, data *store) error {
	files, err := documents(p, data)
	if err != nil {
		return err
	}
	for file, content := range files {
		old, err := os.ReadFile(p.path(file))
		switch {
		case err != nil && !errors.Is(err, fs.ErrNotExist):
		case bytes.Equal(old, content):
			err = nil
		case content == nil:
			err = os.Remove(p.path(file))
		default:
			err = replaceFile(p.path(file), content)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readmeAround returns the text outside the markers.
func readmeAround(file string) (before, after string, err error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return "", "", err
	}
	before, rest, _ := strings.Cut(strings.ReplaceAll(string(text), "\r\n", "\n"), beginMarker)
	_, after, found := strings.Cut(rest, endMarker)
	if !found {
		return "", "", fmt.Errorf("%s lacks the lines %q and %q", file, beginMarker, endMarker)
	}
	return before, after, nil
}
