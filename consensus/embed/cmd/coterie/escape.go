package main

import (
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// escaper writes control characters as escape sequences, so that a name from a cluster cannot command a terminal. All errors
// and logs pass through it, and all output to a terminal. JSON keeps its meaning.
//
// Line breaks and tabs pass, because they are the layout. [safe] and [oneLine] keep them out of single fields.
type escaper struct {
	raw io.Writer

	mu      sync.Mutex // guards partial
	partial []byte     // the start of a character whose end comes with the next Write
}

func (e *escaper) Write(b []byte) (int, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.partial = append(e.partial, b...)
	rest := e.partial
	var escaped []byte
	for utf8.FullRune(rest) {
		r, size := utf8.DecodeRune(rest)
		switch {
		case r == utf8.RuneError && size == 1:
			escaped = fmt.Appendf(escaped, `\x%02x`, rest[0])
		case isCommand(r):
			escaped = fmt.Appendf(escaped, `\u%04x`, r)
		default:
			escaped = append(escaped, rest[:size]...)
		}
		rest = rest[size:]
	}
	e.partial = append(e.partial[:0], rest...)
	if _, err := e.raw.Write(escaped); err != nil {
		return 0, err
	}
	return len(b), nil
}

// isCommand reports whether a character can command a terminal, or reorder the text around it.
func isCommand(r rune) bool {
	return r != '\n' && r != '\t' && unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

// oneLine joins the lines of an error, so that a name in it cannot forge a line.
var oneLine = strings.NewReplacer("\n", "; ", "\t", `\t`)

// unescaped returns the writer behind an escaper, for the command's own control characters.
func unescaped(w io.Writer) io.Writer {
	if e, ok := w.(*escaper); ok {
		return e.raw
	}
	return w
}

func terminal(w io.Writer) bool {
	file, ok := unescaped(w).(*os.File)
	if !ok {
		return false
	}
	info, err := file.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}
