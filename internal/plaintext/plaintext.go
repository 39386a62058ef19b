// Package plaintext reads text files as editors and shells on Windows save them.
package plaintext

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"unicode/utf16"
)

// ErrCut is returned for UTF-16 with an odd number of bytes.
var ErrCut = errors.New("a file in UTF-16 ends within a character")

// Decode returns a text as UTF-8 without a byte-order mark. The text must begin with ASCII. It is UTF-16 if its mark says so, or if
// one of its first two bytes is 0.
func Decode(r io.Reader) (io.Reader, error) {
	in := bufio.NewReader(r)
	head, err := in.Peek(3)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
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
		return nil, err
	}
	if len(b)%2 != 0 {
		return nil, ErrCut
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
