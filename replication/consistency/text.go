package consistency

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/coterie-go/coterie/internal/plaintext"
)

// plainText returns the text of a history file as UTF-8 without a byte-order mark.
func plainText(r io.Reader) (io.Reader, error) {
	text, err := plaintext.Decode(r)
	switch {
	case errors.Is(err, plaintext.ErrCut):
		return nil, fmt.Errorf("%w: %w", ErrHistory, err)
	case err != nil:
		return nil, fmt.Errorf("consistency: reading a history: %w", err)
	}
	return text, nil
}

// maxLine bounds a line of a history file, in bytes.
const maxLine = 64 << 20

// eachLine calls f with each line of a history file, numbered from 1. Lines end in \n, \r\n or \r.
func eachLine(r io.Reader, f func(n int, line []byte) error) error {
	text, err := plainText(r)
	if err != nil {
		return err
	}
	lines := bufio.NewScanner(text)
	lines.Buffer(nil, maxLine)
	lines.Split(func(data []byte, atEOF bool) (advance int, line []byte, err error) {
		i := bytes.IndexAny(data, "\r\n")
		switch {
		case i >= 0 && data[i] == '\r' && i+1 == len(data) && !atEOF:
			return 0, nil, nil // a \n may follow
		case i >= 0 && bytes.HasPrefix(data[i:], []byte("\r\n")):
			return i + 2, data[:i], nil
		case i >= 0:
			return i + 1, data[:i], nil
		case atEOF && len(data) > 0:
			return len(data), data, nil
		}
		return 0, nil, nil
	})
	for n := 1; lines.Scan(); n++ {
		if err := f(n, lines.Bytes()); err != nil {
			return err
		}
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("consistency: reading a history: %w", err)
	}
	return nil
}
