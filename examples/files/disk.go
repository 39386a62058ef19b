package main

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport/rpc"
)

const codeFull = rpc.FirstAppCode

// disk holds the pieces of one node. A file has the name of its piece, a newline, the data, and a CRC-32 of all that.
// So a piece never passes for a piece of another chunk, index or scheme.
type disk struct {
	dir   string
	owner *wal.Log       // empty; it locks the directory, and rejects another node or cluster
	files *wal.Snapshots // writes whole files, durably
	used  atomic.Int64
	full  atomic.Bool // a piece was rejected since the last sweep

	stop func(error) // ends the node, so that other nodes replace a failed disk

	mu      sync.Mutex
	sizes   map[string]int64
	touched map[string]int // the pieces that were written during the current sweep, with their writes in progress

	unreadable map[string]bool // the pieces whose read has failed since the last sweep began
}

func openDisk(dir string, owner coterie.NodeID, stop func(error)) (d *disk, err error) {
	d = &disk{stop: stop, dir: filepath.Join(dir, "pieces"), touched: map[string]int{}, unreadable: map[string]bool{}}
	if d.owner, err = wal.Open(wal.Config{Dir: filepath.Join(dir, "owner"), Owner: owner, SegmentSize: 4 << 10}); err == nil {
		d.files, err = wal.OpenSnapshots(d.dir)
	}
	if err == nil {
		_, err = d.list()
	}
	return d, err
}

func seal(name string, data []byte) []byte {
	piece := bytes.Join([][]byte{[]byte(name + "\n"), data, make([]byte, 4)}, nil)
	piece = piece[:len(piece)-4]
	return binary.BigEndian.AppendUint32(piece, crc32.ChecksumIEEE(piece))
}

// unseal takes a piece apart, without a check.
func unseal(piece []byte) (name string, data []byte) {
	head, data, _ := bytes.Cut(piece[:max(0, len(piece)-4)], []byte("\n"))
	return string(head), data
}

// reserve counts a piece before it is written. It returns nil if the piece does not fit.
func (d *disk) reserve(name string, size int64) (written func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.used.Load()+size-d.sizes[name] > *capacity {
		return nil
	}
	d.used.Add(size - d.sizes[name])
	d.sizes[name], d.touched[name] = size, d.touched[name]+1
	return func() { d.mu.Lock(); d.touched[name]--; d.mu.Unlock() }
}

func (d *disk) write(piece []byte) error {
	name, _ := unseal(piece)
	defer time.AfterFunc(50*time.Second, func() { d.stop(errors.New("the disk hangs")) }).Stop()
	var err error = syscall.ENOSPC
	if written := d.reserve(name, int64(len(piece))); written != nil {
		defer written()
		var w io.WriteCloser
		if w, err = d.files.Create(name); err == nil {
			_, _ = w.Write(piece) // Close returns the error
			err = w.Close()
		}
	}
	if errors.Is(err, syscall.ENOSPC) {
		d.full.Store(true)
		return &rpc.Error{Code: codeFull, Message: "a node is full; delete files, add a node or raise -capacity"}
	}
	return d.check(err)
}

// check ends the node after an error of the disk itself.
func (d *disk) check(err error) error {
	if errno, ok := errors.AsType[syscall.Errno](err); ok && !errno.Temporary() {
		d.stop(err)
	}
	return err
}

// read returns an intact piece, or nil. It removes a damaged piece, which the next sweep makes again.
// A piece that cannot be read may be intact, so it stays until the sweep replaces it.
func (d *disk) read(name string) []byte {
	file := filepath.Join(d.dir, filepath.Base(name))
	piece, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		slog.Warn("files: a piece cannot be read", "piece", name, "err", err)
		d.mu.Lock()
		defer d.mu.Unlock()
		d.unreadable[name] = true
		return nil
	}
	end := len(piece) - 4
	if found, _ := unseal(piece); end < 0 || found != name || crc32.ChecksumIEEE(piece[:end]) != binary.BigEndian.Uint32(piece[end:]) {
		slog.Warn("files: removing a damaged piece", "piece", name, "err", os.Remove(file))
		return nil
	}
	return piece
}

// list begins a sweep. It returns the names of the pieces without a failed read, and counts all bytes again.
func (d *disk) list() (names map[string]bool, err error) {
	d.mu.Lock()
	maps.DeleteFunc(d.touched, func(_ string, writes int) bool { return writes == 0 })
	d.mu.Unlock()
	names, sizes, used := map[string]bool{}, map[string]int64{}, int64(0)
	files, err := d.files.Names()
	for _, name := range files {
		if info, err := os.Stat(filepath.Join(d.dir, name)); err == nil {
			names[name], sizes[name] = true, info.Size()
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(names, func(name string, _ bool) bool { return d.unreadable[name] })
	clear(d.unreadable)
	for name := range d.touched {
		sizes[name] = d.sizes[name]
	}
	for _, size := range sizes {
		used += size
	}
	d.used.Store(used)
	if d.sizes = sizes; errors.Is(err, fs.ErrNotExist) {
		err = nil // the next write makes the directory again
	}
	return names, d.check(err)
}

// remove spares a piece that was written during the sweep, because the sweep may have missed its upload.
func (d *disk) remove(name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, touched := d.touched[name]; touched {
		return nil
	}
	return os.Remove(filepath.Join(d.dir, name))
}
