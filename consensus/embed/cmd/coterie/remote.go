package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"strconv"
	"sync"

	"github.com/coterie-go/coterie/internal/dump"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/backup"
)

// group is the name of the cluster in a backup.
const group = "coterie"

// remote is a cluster as the source and target of a backup.
type remote struct {
	*client
	earlier lineage // a new backup must continue it
}

func (r *remote) Freeze(context.Context) (backup.View, error) {
	s, err := r.do(request{method: http.MethodGet, path: "/v1/admin/backup", silence: r.timeout + slack})
	if err != nil {
		return nil, err
	}
	origin, _ := strconv.ParseUint(s.response.Header.Get("Coterie-Origin"), 16, 64) // without the header the origin is unknown, which is 0
	return download{r, s, origin}, nil
}

// download is the view of a remote.
type download struct {
	from   *remote
	stream *stream
	origin uint64
}

func (d download) Origin() uint64 { return d.origin }

func (d download) Close() error {
	d.stream.Close()
	return nil
}

func (d download) Write(_ context.Context, _ uint64, w io.Writer) (through uint64, err error) {
	// Another service, or a proxy that cuts the response, must not pass for a backup.
	var header dump.Header
	_, plain, err := dump.Untag(io.TeeReader(d.stream, w))
	if err == nil {
		header, err = dump.Read(plain, "consensus", func(_ dump.Header, frame *wire.Reader) { frame.Rest() })
	}
	if err != nil {
		return 0, fmt.Errorf("no whole backup has arrived from %s: %w; check -url and the node, and try again", d.from.urls[0], err)
	}
	if !d.from.earlier.admit(source{d.origin, header.Through}) {
		return 0, fmt.Errorf("the directory has the backups of another cluster than %s; if that cluster has lost its data, restore it; "+
			"otherwise use another directory, or give -new-cluster once", d.from.urls[0])
	}
	return 0, nil
}

func (r *remote) Restore(_ context.Context, from io.Reader, gap uint64) error {
	u := &upload{from: from}
	_, err := r.do(request{
		method: http.MethodPost, path: "/v1/admin/restore", query: url.Values{"gap": {strconv.FormatUint(gap, 10)}}, upload: u, whole: new([]byte),
	})
	complete := u.stop()
	if exit, ok := errors.AsType[exitError](err); ok && exit.code == exitUnknown && !complete {
		return conflictError{fmt.Errorf("the upload to %s has ended early, so nothing was restored; check that the cluster runs and is empty", r.urls[0])}
	}
	return err
}

// noteRestore lets the restored cluster add backups to the directory. Without the note, its first backup may need -new-cluster.
func (r *remote) noteRestore(dir string) {
	if view, err := r.Freeze(r.ctx); err == nil {
		lineage{dir: dir}.note(view.(download).origin, related)
		_ = view.Close() // it has no errors
	}
}

// upload guards a file that its owner closes. Package http may go on reading a body after it has returned the response.
type upload struct {
	mu       sync.Mutex
	from     io.Reader // nil after stop
	complete bool
}

func (u *upload) Read(b []byte) (int, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.from == nil {
		return 0, fs.ErrClosed
	}
	n, err := u.from.Read(b)
	u.complete = errors.Is(err, io.EOF)
	return n, err
}

func (u *upload) stop() (complete bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.from = nil
	return u.complete
}
