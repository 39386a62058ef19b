package dump

import (
	"bytes"
	"io"
	"strings"

	"github.com/coterie-go/coterie/internal/wire"
)

const tagMark = "/"

// Tag returns a Header.Kind that also names the content of the store. The tag may be empty.
func Tag(kind, tag string) string {
	if tag == "" {
		return kind
	}
	return kind + tagMark + tag
}

// Untag returns the tag of a dump, and the dump without it. Untag leaves the checks of the header
// to Check and Read.
func Untag(r io.Reader) (tag string, plain io.Reader, err error) {
	in := buffered(r)
	frame, err := readFrame(in, nil)
	if err != nil {
		return "", nil, err
	}
	if header := wire.NewReader(frame); header.Byte() == formatTagged {
		var kind string
		kind, tag, _ = strings.Cut(header.String(), tagMark)
		frame = append(wire.AppendString([]byte{format}, kind), header.Rest()...)
	}
	return tag, io.MultiReader(bytes.NewReader(wire.AppendBytes(nil, frame)), in), nil
}
