package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/xml"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"path"
	"slices"
	"sync"
	"time"

	"golang.org/x/net/webdav"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
)

const maxChunks = 8192

// file is an entry that is open for reading, and for changes of its properties.
type file struct {
	io.ReadSeeker
	q     *request
	entry *entry
	chunk chunk // the chunk in data
	data  []byte
}

func (f *file) Close() error               { return nil }
func (f *file) Stat() (fs.FileInfo, error) { return f.entry, nil }
func (f *file) Write([]byte) (int, error)  { return 0, fs.ErrPermission }

// ReadAt stops at the end of a chunk.
func (f *file) ReadAt(b []byte, offset int64) (n int, err error) {
	if rest := f.entry.Chunks[offset/chunkBytes:]; rest[0] != f.chunk {
		if f.q.Header.Get("Range") == "" || f.data != nil {
			for _, next := range rest[1:min(3, len(rest))] {
				go func() { _, _ = f.q.node.cache.Get(f.q.Context(), next) }() // the later read reports an error
			}
		}
		data, err := f.q.node.cache.Get(f.q.Context(), rest[0])
		if err != nil {
			return 0, f.q.fail(err)
		}
		f.chunk, f.data = rest[0], data
	}
	return copy(b, f.data[offset%chunkBytes:]), nil
}

func (f *file) Readdir(int) (infos []fs.FileInfo, err error) {
	entries, err := f.q.list(kv.Prefix(below(f.entry.path) + "\x00"))
	for _, e := range entries {
		infos = append(infos, e)
	}
	return infos, err
}

func (f *file) DeadProps() (map[xml.Name]webdav.Property, error) {
	props := map[xml.Name]webdav.Property{}
	for _, p := range f.entry.Props {
		props[p.XMLName] = p
	}
	return props, nil
}

func (f *file) Patch(patches []webdav.Proppatch) (result []webdav.Propstat, err error) {
	err = f.q.change(f.entry.path, func(old *entry) (kv.Txn, error) {
		if old == nil {
			return kv.Txn{}, fs.ErrNotExist
		}
		result = old.patch(patches)
		return kv.Txn{Then: []kv.Op{old.put()}}, nil
	})
	return result, err
}

func (e *entry) patch(patches []webdav.Proppatch) []webdav.Propstat {
	done := webdav.Propstat{Status: http.StatusOK}
	for _, patch := range patches {
		for _, p := range patch.Props {
			e.Props = slices.DeleteFunc(e.Props, func(old webdav.Property) bool { return old.XMLName == p.XMLName })
			if done.Props = append(done.Props, p); !patch.Remove {
				e.Props = append(e.Props, p)
			}
		}
	}
	return []webdav.Propstat{done}
}

// upload is a new file. Until Close, keys with a lease protect its chunks from the sweeps.
type upload struct {
	file
	scheme string
	lease  *kv.Lease
}

func (q *request) create(name string) (_ webdav.File, err error) {
	u := &upload{file: file{q: q, entry: &entry{path: name}}}
	for directory := name; u.scheme == ""; directory = path.Dir(directory) {
		u.scheme = q.node.schemes[directory]
	}
	if _, err := q.lookup(path.Dir(name)); err != nil {
		return nil, err
	}
	ctx, cancel := q.bounded()
	defer cancel()
	u.lease, err = q.node.kv.KeepAlive(ctx, kv.LeaseConfig{TTL: 30 * time.Second})
	return u, q.fail(err)
}

func (u *upload) Patch(patches []webdav.Proppatch) ([]webdav.Propstat, error) {
	return u.entry.patch(patches), nil
}

func (u *upload) pin(chunks ...chunk) kv.Put {
	return kv.Put{Key: uploadPrefix, Sequential: true, Lease: u.lease.ID(), Value: (&entry{Chunks: chunks}).put().Value}
}

var buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// ReadFrom stores the whole content. Unlike Write, it learns of a body that breaks off.
func (u *upload) ReadFrom(body io.Reader) (int64, error) {
	g, ctx := errgroup.WithContext(u.q.Context())
	g.SetLimit(4)
	for {
		data := buffers.Get().(*bytes.Buffer)
		data.Reset()
		n, err := data.ReadFrom(io.LimitReader(body, chunkBytes))
		if n > 0 && len(u.entry.Chunks) == maxChunks || u.q.ContentLength > maxChunks*chunkBytes {
			err = fmt.Errorf("a file of over 16 GiB is %w", coterie.ErrTooLarge)
		}
		if err = cmp.Or(err, ctx.Err()); err != nil || n == 0 {
			return u.entry.Size(), u.q.fail(cmp.Or(g.Wait(), err))
		}
		c := chunk{hashOf(data.Bytes()), data.Len(), u.scheme}
		u.entry.Chunks = append(u.entry.Chunks, c)
		g.Go(func() error {
			defer buffers.Put(data)
			bounded, cancel := u.q.bounded()
			defer cancel()
			if _, err := u.q.node.kv.Txn(bounded, kv.Txn{Then: []kv.Op{u.pin(c)}}); err != nil {
				return err
			}
			return u.q.node.store(ctx, c, data.Bytes())
		})
	}
}

// Close makes the file visible. Its transaction has one more key with the lease, so it fails if the chunks have lost their protection.
func (u *upload) Close() error {
	defer func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = u.lease.Close(ctx) // otherwise the lease expires
	}()
	return u.q.change(u.entry.path, func(old *entry) (kv.Txn, error) {
		if old != nil && u.q.Header.Get("Overwrite") == "F" {
			return kv.Txn{}, u.q.fail(errCondition)
		} else if old != nil && (old.Folder || u.q.Method == "LOCK") {
			return kv.Txn{}, u.q.fail(statusError{http.StatusConflict, "the name is taken"})
		}
		if u.entry.Time = time.Now(); old != nil && u.q.Method == http.MethodPut {
			u.entry.Props = old.Props
		}
		return kv.Txn{Then: []kv.Op{u.pin(), u.entry.put()}}, nil
	})
}
