package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/merkle"
	"github.com/coterie-go/coterie/transport/rpc"
)

const download = private + "/download"

var errBusy = errors.New("another peer is sending the file")

// failure is a download that the disk has rejected. An immediate repeat would fill the link for nothing.
type failure struct {
	error
	hash  string
	until time.Time
}

func (f failure) Unwrap() error { return f.error }

// offer lets peers compare the trees, and read versions and files.
func (f *syncedDir) offer(server *rpc.Server) {
	rpc.Handle(server, "compare", func(_ context.Context, request []byte) ([]byte, error) {
		f.mu.Lock()
		defer f.mu.Unlock()
		return merkle.Answer(f.tree, request)
	})
	rpc.Handle(server, "versions", func(_ context.Context, names []string) ([]version, error) { return f.lookup(names...), nil })
	rpc.HandleServerStream(server, "read", func(_ context.Context, name string, send func([]byte) error) error {
		if info, err := f.root.Lstat(name); err != nil || !info.Mode().IsRegular() || f.lookup(name)[0].Kind != regular {
			return fs.ErrNotExist
		}
		for block, err := range f.read(name) {
			if err != nil {
				return err
			}
			f.sent.Add(int64(len(block)))
			if err := send(block); err != nil {
				return err
			}
		}
		return nil
	})
}

// read yields the blocks of a file, in one buffer.
func (f *syncedDir) read(name string) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		file, err := f.root.Open(name)
		if err != nil {
			yield(nil, err)
			return
		}
		defer func() { _ = file.Close() }()
		block := make([]byte, 64<<10)
		for {
			n, err := file.Read(block)
			if errors.Is(err, io.EOF) || !yield(block[:n], err) || err != nil {
				return
			}
		}
	}
}

func (f *syncedDir) lookup(names ...string) (found []version) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range names {
		found = append(found, f.versions[name])
	}
	return found
}

// differences returns the versions of a peer that differ from this node's versions.
func (f *syncedDir) differences(ctx context.Context, peer *rpc.Client) (found []version, err error) {
	var names []string
	f.mu.Lock()
	for exchange := merkle.NewExchange(f.tree, rand.Uint64()); !exchange.Done() && err == nil; err = cmp.Or(err, exchange.Err()) {
		message := exchange.Request()
		f.mu.Unlock()
		message, err = rpc.Call[[]byte, []byte](ctx, peer, "compare", message)
		if f.mu.Lock(); err == nil {
			_, err = exchange.Receive(message)
		}
		for name, side := range exchange.Differences() {
			if side != merkle.Left {
				names = append(names, name)
			}
		}
	}
	f.mu.Unlock()
	for some := range slices.Chunk(names, 200) {
		versions, err := rpc.Call[[]string, []version](ctx, peer, "versions", some)
		if found = append(found, versions...); err != nil {
			return nil, err
		}
	}
	return found, err
}

// pull takes the newer versions of a peer. It returns the problems; the next pull tries again.
func (f *syncedDir) pull(ctx context.Context, peer *rpc.Client) (problems []string) {
	versions, err := f.differences(ctx, peer)
	if err != nil {
		return []string{"the peer does not answer"} // rpc logs the cause
	}
	slices.SortFunc(versions, func(a, b version) int { // deletions last, so that a renamed file arrives before it goes
		if a.Kind == deleted || b.Kind == deleted {
			return cmp.Or(b.Kind-a.Kind, strings.Compare(b.Name, a.Name))
		}
		return strings.Compare(a.Name, b.Name)
	})
	defer f.trimTrash()
	incomplete, rejected := false, map[string]bool{}
	for _, v := range versions {
		if v.Kind == deleted && (incomplete || rejected[f.lookup(v.Name)[0].Hash]) {
			continue
		}
		err := f.take(v, rpc.CallServerStream[string, []byte](ctx, peer, "read", v.Name))
		// A file that has not arrived stays under its old name. Only on a full disk the deletion goes ahead, and may make room.
		if errors.As(err, new(*rpc.Error)) || errors.As(err, new(failure)) && !errors.Is(err, syscall.ENOSPC) {
			rejected[v.Hash] = true
		}
		if errors.Is(err, errBusy) {
			incomplete = true
		} else if err != nil {
			problems = append(problems, fmt.Sprintf("%q: %v", v.Name, err))
		}
		if ctx.Err() != nil || errors.Is(err, rpc.ErrUnreachable) || errors.Is(err, coterie.ErrUnknownOutcome) {
			break
		}
	}
	return problems
}

// take puts a peer's version into the directory, unless this node's version wins.
func (f *syncedDir) take(v version, blocks iter.Seq2[[]byte, error]) (err error) {
	if wanted, _ := judge(f.lookup(v.Name)[0], v); !wanted || checkName(v.Name) != nil {
		return checkName(v.Name)
	}
	f.work.Lock()
	defer f.work.Unlock()
	if err := f.refresh(v.Name); err != nil || f.busy[v.Name] {
		return cmp.Or(err, errBusy)
	}
	ours := f.versions[v.Name]
	wanted, conflict := judge(ours, v)
	if v.Seen = v.Seen.Merged(ours.Seen); wanted && v.content != ours.content {
		if last := f.failed[v.Name]; last.hash == v.Hash && time.Now().Before(last.until) {
			return last
		}
		part, began := fmt.Sprint(download, rand.Uint64()), time.Now()
		f.busy[v.Name] = true
		defer func() { delete(f.busy, v.Name); _ = f.root.Remove(part) }() // the part is gone after a success
		if err = f.prepare(ours, v, part, blocks); err == nil && v.Kind != deleted {
			err = cmp.Or(f.checkCase(v.Name), f.makeParents(v.Name)) // only now it is sure that the peer still has the file
		}
		if err == nil && !conflict && f.isLastCopy(ours, v) {
			err = f.discard(ours, func() error { return f.install(ours, v, part, false) })
		} else if err == nil {
			err = f.install(ours, v, part, conflict)
		}
		if delete(f.failed, v.Name); v.Kind == regular && (errors.As(err, new(*fs.PathError)) || errors.As(err, new(*os.LinkError))) {
			f.failed[v.Name] = failure{err, v.Hash, time.Now().Add(10*time.Second + 10*time.Since(began))}
			return f.failed[v.Name]
		}
	}
	if wanted && err == nil {
		f.note(record{version: v})
	}
	return err
}

// prepare downloads a file, or copies it if this node has the content.
// It releases f.work meanwhile, so that a slow peer delays no scan and no other download.
func (f *syncedDir) prepare(ours, v version, part string, blocks iter.Seq2[[]byte, error]) error {
	if ours.Kind == directory { // the peer will pull the entries, and so make the directory again
		if entries, err := fs.ReadDir(f.root.FS(), v.Name); err != nil || len(entries) > 0 {
			return cmp.Or(err, errors.New("the peer has deleted the directory, but it is not empty here"))
		}
	}
	if v.Kind == deleted {
		return nil
	}
	if err := cmp.Or(f.checkCase(v.Name), f.checkCase(path.Dir(v.Name))); err != nil || v.Kind != regular {
		return err
	}
	local := cmp.Or(f.holder(v.Hash, ""), f.trash.byHash[v.Hash])
	f.work.Unlock()
	defer f.work.Lock()
	if local != "" {
		if f.store(v.content, part, f.read(local)) == nil {
			return nil
		}
		_ = f.root.Remove(part) // the user may have changed the local file; the next store reports a fault of the disk
	}
	return f.store(v.content, part, blocks)
}

// store writes a new file, and checks its hash.
func (f *syncedDir) store(v content, name string, blocks iter.Seq2[[]byte, error]) error {
	file, err := f.root.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }() // Sync has reported any error
	sum, left := sha256.New(), v.Size
	for block, err := range blocks {
		block = block[:max(0, min(left, int64(len(block))))] // a file that has grown since still gives this version
		if err == nil {
			_, err = io.MultiWriter(file, sum).Write(block)
		}
		if left -= int64(len(block)); err != nil {
			return err
		} else if left <= 0 {
			break
		}
	}
	if hex.EncodeToString(sum.Sum(nil)) != v.Hash {
		return errors.New("it has changed at its source")
	}
	return errors.Join(file.Chmod(v.Mode.Perm()), file.Sync())
}

// install replaces this node's content, unless the user has changed it during the download.
func (f *syncedDir) install(ours, v version, part string, conflict bool) error {
	f.note(record{v, true})
	if err := f.save(); err != nil {
		return err
	}
	delete(f.hashes, v.Name)
	err := f.refresh(v.Name)
	switch {
	case err != nil || f.versions[v.Name].Edit != ours.Edit:
		return cmp.Or(err, errors.New("it has changed here"))
	case conflict:
		err = f.setAside(ours)
	case ours.Kind != deleted && ours.Kind != v.Kind:
		err = f.root.Remove(v.Name)
	}
	if err == nil && v.Kind == regular {
		err = f.root.Rename(part, v.Name)
	} else if err == nil && v.Kind == directory {
		err = f.root.Mkdir(v.Name, 0o700)
	}
	return cmp.Or(err, f.syncParent(v.Name))
}
