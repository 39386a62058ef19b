package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/notice"
)

// This file reads the policy file and the file of the keys. Its errors quote no text, because a line may have a key.

// lineEnds also drops the byte-order marks, which stand anywhere in files that were joined.
var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\ufeff", "")

// word is a word of a line, without its quotes.
type word struct {
	text   string
	quoted bool
}

// eachLine calls use with the words of each line that has words. The error names the line.
func eachLine(content []byte, use func(words []word) error) error {
	for i, line := range strings.Split(lineEnds.Replace(string(content)), "\n") {
		words, err := splitLine(line)
		if err == nil && len(words) > 0 {
			err = use(words)
		}
		if err != nil {
			return fmt.Errorf("line %d: %w", i+1, err)
		}
	}
	return nil
}

// wordOrComment matches a comment, a word in double quotes with any text that sticks to it, or a bare word.
var wordOrComment = regexp.MustCompile(`#.*|"(?:[^"\\]|\\.)*"[^\s\pZ]*|[^\s\pZ]+`)

func splitLine(line string) (words []word, err error) {
	for _, text := range wordOrComment.FindAllString(line, -1) {
		quoted := text[0] == '"'
		switch {
		case !utf8.ValidString(text) && text[0] != '#', strings.Contains(text, "\x00"):
			return nil, errors.New("the text is not UTF-8; save the file as UTF-8")
		case text[0] == '#':
			return words, nil
		case quoted:
			if text, err = strconv.Unquote(text); err != nil {
				return nil, fmt.Errorf(`word %d has a wrong quote or backslash; write it as "a b\\c"`, len(words)+1)
			}
		case strings.ContainsFunc(text, needsQuotes):
			return nil, fmt.Errorf("word %d has a comma, semicolon, quote, comment sign or invisible character; "+
				"put spaces between words, a space and # before a comment, and plain double quotes around an unusual key", len(words)+1)
		}
		words = append(words, word{text, quoted})
	}
	return words, nil
}

// needsQuotes reports whether a character is more likely a slip than a part of a name.
func needsQuotes(r rune) bool {
	return strings.ContainsRune(",;#", r) || unicode.Is(unicode.Quotation_Mark, r) || !unicode.IsPrint(r)
}

// readInto passes the content of a file to load, and returns it. The error names the file.
func readInto(path string, load func(content []byte) error) ([]byte, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if err := load(content); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return content, nil
}

// followFile calls load when a file no longer has the content that was seen at the start, and after each later change, until ctx is done.
func (p *protection) followFile(ctx context.Context, log *slog.Logger, path string, seen []byte, load func(content []byte) error) {
	loaded := true
	var warnings *notice.Limiter
	for backoff.Sleep(ctx, time.Second) == nil {
		content, err := os.ReadFile(path)
		if !bytes.Equal(content, seen) { // an editor may still be writing, so two looks must agree
			seen = content
			loaded = false
			warnings = new(notice.Limiter)
			continue
		}
		if loaded {
			continue
		}
		if err == nil {
			err = load(content)
		}
		if err == nil {
			loaded = true
			p.rejected.Delete(path)
			log.Info("coterie: file loaded", "file", path)
			continue
		}
		p.rejected.Store(path, true)
		if warnings.Due("") {
			log.Warn("coterie: file rejected; the node keeps its last good content; correct it before the next start", "file", path, "err", err)
		}
	}
}
