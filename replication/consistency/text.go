package consistency

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"unicode/utf16"

	"github.com/coterie-go/coterie/internal/eof"
)

// plainText returns the text of a history file as UTF-8 without a byte-order mark. A file is UTF-16 if its mark says so,
// or if one of its first two bytes is 0: histories begin with ASCII.
func plainText(r io.Reader) (io.Reader, error) {
	in := bufio.NewReader(eof.NewReader(r))
	head, err := in.Peek(3)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("consistency: reading a history: %w", err)
	}
	var order binary.ByteOrder
	switch {
	case bytes.HasPrefix(head, []byte("\xef\xbb\xbf")):
		_, err := in.Discard(3)
		return in, err
	case len(head) < 2:
		return in, nil
	case head[0] == 0xff && head[1] == 0xfe || head[0] != 0 && head[1] == 0:
		order = binary.LittleEndian
	case head[0] == 0xfe && head[1] == 0xff || head[0] == 0 && head[1] != 0:
		order = binary.BigEndian
	default:
		return in, nil
	}
	b, err := io.ReadAll(in)
	if err != nil {
		return nil, fmt.Errorf("consistency: reading a history: %w", err)
	}
	if len(b)%2 != 0 {
		return nil, fmt.Errorf("%w: a file in UTF-16 of %d bytes ends within a character", ErrHistory, len(b))
	}
	units := make([]uint16, len(b)/2)
	for i := range units {
		units[i] = order.Uint16(b[2*i:])
	}
	if units[0] == 0xfeff {
		units = units[1:]
	}
	return bytes.NewReader([]byte(string(utf16.Decode(units)))), nil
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
	for n := 1; lines.Scan() && lines.Err() == nil; n++ { // a line that a failed read has cut is not malformed
		if err := f(n, lines.Bytes()); err != nil {
			return err
		}
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("consistency: reading a history: %w", err)
	}
	return nil
}
