// Package download holds readers and a storage whose reads break as HTTP downloads do.
package download

import (
	"errors"
	"io"
	"net/url"

	"github.com/coterie-go/coterie"
)

// Failures returns errors of a broken download: a cut body, a failed request, and an error that does not resemble an end.
func Failures() []error {
	return []error{io.ErrUnexpectedEOF, &url.Error{Op: "Get", URL: "file", Err: io.EOF}, errors.New("connection reset")}
}

// Break returns a reader that fails after some bytes. It reports the failure only once, and then returns io.EOF.
func Break(r io.Reader, after int, failure error) io.Reader {
	return io.MultiReader(io.LimitReader(r, int64(after)), &failOnce{failure})
}

type failOnce struct{ err error }

func (f *failOnce) Read([]byte) (int, error) {
	err := f.err
	f.err = io.EOF
	return 0, err
}

// Bucket is a storage in which the downloads of one file break. Its readers cannot seek.
type Bucket struct {
	coterie.Snapshots
	Name    string
	Spared  int // so many downloads of the file succeed first
	After   int // bytes before the failure; if negative, Open fails
	Failure error
}

// Open implements coterie.Snapshots.
func (b *Bucket) Open(name string) (io.ReadCloser, error) {
	if name != b.Name {
		return b.Snapshots.Open(name)
	}
	if b.Spared > 0 {
		b.Spared--
		return b.Snapshots.Open(name)
	}
	if b.After < 0 {
		return nil, b.Failure
	}
	file, err := b.Snapshots.Open(name)
	if err != nil {
		return nil, err
	}
	return struct {
		io.Reader
		io.Closer
	}{Break(file, b.After, b.Failure), file}, nil
}
