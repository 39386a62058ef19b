package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"mime"
	"net/http"
	"os"
	"path"
	"strings"
	"time"

	"golang.org/x/net/webdav"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
)

// The keys of kv, in their order. The keys of the registry come before them.
const (
	clusterKey   = "cluster"
	namePrefix   = "name"
	uploadPrefix = "upload/"
	maxPath      = 2 << 10
	maxMove      = 4000
)

// entry is a file or a directory. It is an fs.FileInfo.
type entry struct {
	Folder bool `json:",omitempty"`
	Time   time.Time
	Chunks []chunk           `json:",omitempty"`
	Props  []webdav.Property `json:",omitempty"`
	path   string            // empty for the chunk of an upload
	mod    uint64            // the revision in kv
}

// keyOf puts a zero byte before the last name, so that the entries of a directory form one span without their descendants.
func keyOf(name string) string {
	if directory, base := path.Split(name); base != "" {
		return namePrefix + directory + "\x00" + base
	}
	return namePrefix
}

func below(directory string) string { return namePrefix + strings.TrimSuffix(directory, "/") + "/" }

func decode(pair kv.KV) (*entry, error) {
	e := &entry{mod: pair.Mod}
	if name, ok := strings.CutPrefix(pair.Key, namePrefix); ok {
		e.path = cmp.Or(strings.Replace(name, "\x00", "", 1), "/")
	}
	return e, json.Unmarshal(pair.Value, e)
}

func (e *entry) put() kv.Put {
	value, _ := json.Marshal(e) // all fields can be encoded
	return kv.Put{Key: keyOf(e.path), Value: value}
}

func (e *entry) Name() string       { return path.Base(e.path) }
func (e *entry) ModTime() time.Time { return e.Time }
func (e *entry) IsDir() bool        { return e.Folder }
func (e *entry) Mode() fs.FileMode  { return map[bool]fs.FileMode{true: fs.ModeDir}[e.Folder] | 0o755 }
func (e *entry) Sys() any           { return nil }

func (e *entry) Size() int64 {
	if len(e.Chunks) == 0 {
		return 0
	}
	return int64(len(e.Chunks)-1)*chunkBytes + int64(e.Chunks[len(e.Chunks)-1].Size)
}

func (e *entry) ETag(context.Context) (string, error) {
	return `"` + hashOf(fmt.Append(nil, e.Chunks))[:32] + `"`, nil
}

// ContentType keeps a listing from reading the chunks.
func (e *entry) ContentType(context.Context) (string, error) {
	return cmp.Or(mime.TypeByExtension(path.Ext(e.path)), "application/octet-stream"), nil
}

// bounded limits one call of kv, which waits for a majority.
func (q *request) bounded() (context.Context, func()) {
	return context.WithTimeout(q.Context(), 10*time.Second)
}

func (q *request) list(span kv.Span) (entries []*entry, err error) {
	ctx, cancel := q.bounded()
	defer cancel()
	for pair, err := range q.node.kv.All(ctx, span, 0) {
		e, decodeErr := decode(pair)
		if err := cmp.Or(err, decodeErr); err != nil {
			return nil, q.fail(err)
		}
		entries, q.seen[e.path] = append(entries, e), e
	}
	return entries, nil
}

func (q *request) lookup(name string) (*entry, error) {
	if name = path.Clean("/" + name); q.seen[name] == nil {
		if found, err := q.list(kv.Key(keyOf(name))); len(found) == 0 {
			return nil, cmp.Or(err, fs.ErrNotExist)
		}
	}
	return q.seen[name], nil
}

// change runs a transaction on a name in an existing directory. It plans again if another request has interfered.
func (q *request) change(name string, plan func(old *entry) (kv.Txn, error)) error {
	if len(name) > maxPath {
		return q.fail(errLongPath)
	}
	for ; q.err == nil; clear(q.seen) {
		parent, err := q.lookup(path.Dir(name))
		if err != nil || !parent.Folder {
			return q.fail(statusError{http.StatusConflict, "the directory does not exist"})
		}
		old, _ := q.lookup(name) // a failure is in q.err
		if name == path.Clean(q.URL.Path) && !q.holds(old) {
			return q.fail(errCondition)
		}
		guards := []kv.Compare{kv.Unchanged(keyOf(parent.path), parent.mod), kv.Unchanged(keyOf(name), cmp.Or(old, new(entry)).mod)}
		var removal []kv.Op
		if q.replace == name {
			old, removal = nil, []kv.Op{kv.Delete{Span: kv.Key(keyOf(name))}, kv.Delete{Span: kv.Prefix(below(name))}}
		}
		txn, err := plan(old)
		if err := cmp.Or(q.err, err); err != nil {
			return err
		}
		ctx, cancel := q.bounded()
		result, err := q.node.kv.Txn(ctx, kv.Txn{If: append(guards, txn.If...), Then: append(removal, txn.Then...)})
		if cancel(); q.fail(err) == nil && result.Succeeded {
			delete(q.seen, name)
			break
		}
	}
	return q.err
}

func (q *request) Stat(_ context.Context, name string) (fs.FileInfo, error) { return q.lookup(name) }

func (q *request) Mkdir(_ context.Context, name string, _ fs.FileMode) error {
	e := &entry{path: path.Clean("/" + name), Folder: true, Time: time.Now()}
	return q.change(e.path, func(old *entry) (kv.Txn, error) {
		if old != nil {
			return kv.Txn{}, fs.ErrExist
		}
		return kv.Txn{Then: []kv.Op{e.put()}}, nil
	})
}

// RemoveAll leaves the destination of a COPY or MOVE to the transaction that replaces it. So a failed MOVE, or COPY of a file,
// loses nothing.
func (q *request) RemoveAll(_ context.Context, name string) error {
	if q.replace = path.Clean("/" + name); q.replace == "/" {
		return fs.ErrPermission
	} else if q.Method != http.MethodDelete {
		return nil
	}
	return q.change(q.replace, func(*entry) (kv.Txn, error) { return kv.Txn{}, nil })
}

func (q *request) Rename(_ context.Context, from, to string) error {
	from, to = path.Clean("/"+from), path.Clean("/"+to)
	return q.change(to, func(old *entry) (txn kv.Txn, err error) {
		top, _ := q.lookup(from) // a failure is in q.err
		tree := kv.Prefix(below(from))
		entries, _ := q.list(tree)
		switch {
		case top == nil:
			return txn, q.fail(statusError{http.StatusNotFound, "the source does not exist"})
		case !q.holds(top) || old != nil && (old.Folder || q.Header.Get("Overwrite") != "T"):
			return txn, q.fail(errCondition)
		case len(entries) > maxMove:
			return txn, q.fail(fmt.Errorf("a directory of over %d entries is %w to move at once", maxMove, coterie.ErrTooLarge))
		}
		txn.If = []kv.Compare{{Span: tree, Field: kv.FieldCount, Is: kv.Equal, Number: uint64(len(entries))}}
		txn.Then = []kv.Op{kv.Delete{Span: kv.Key(keyOf(from))}, kv.Delete{Span: tree}}
		for _, e := range append(entries, top) {
			txn.If = append(txn.If, kv.Unchanged(keyOf(e.path), e.mod))
			if e.path = to + e.path[len(from):]; len(e.path) > maxPath {
				return txn, q.fail(errLongPath)
			}
			e.Time = time.Now() // clients may know a later time of the new name
			txn.Then = append(txn.Then, e.put())
		}
		return txn, nil
	})
}

func (q *request) OpenFile(_ context.Context, name string, flags int, _ fs.FileMode) (webdav.File, error) {
	if flags&os.O_TRUNC != 0 {
		return q.create(path.Clean("/" + name))
	}
	e, err := q.lookup(name)
	if err != nil {
		return nil, err
	}
	f := &file{q: q, entry: e}
	f.ReadSeeker = io.NewSectionReader(f, 0, e.Size())
	return f, nil
}
