package replica

import (
	"strings"

	"github.com/coterie-go/coterie/internal/snap"
)

// chunks reads and writes the snapshots that travel. Only the functions of runner.files use it.
type chunks struct {
	*snap.ChunkIO
	lastFailed bool // the last chunk could not be written
}

// write also reports whether an error is a cause of its own. The chunks after a failed chunk fail only because of it.
func (p *chunks) write(file snap.File, offset int64, data []byte) (isCause bool, err error) {
	followsFailure := offset != 0 && p.lastFailed
	err = p.Write(file, offset, data)
	p.lastFailed = err != nil
	return p.lastFailed && !followsFailure, err
}

// Expect makes ReadChunk compare a snapshot with its size and checksum. Call it for an installed snapshot before the Core
// can ask for a chunk. Any goroutine may call it.
func (a *Applier) Expect(file snap.File) { a.runner.files(func() { a.chunks.Expect(file) }) }

// ReadChunk reads a chunk of a snapshot for a peer. A damaged snapshot is logged and replaced. Any goroutine may call
// ReadChunk, and another one calls answer.
func (a *Applier) ReadChunk(name string, offset int64, limit int, answer func(data []byte, err error)) {
	a.runner.files(func() {
		var data []byte
		err := errStub
		// A stub has no state. A peer that took it for a snapshot would drop its log, and could not restore the entries.
		if !IsStub(name) {
			data, err = a.chunks.Read(name, offset, limit)
		}
		if err != nil {
			a.Put(func() { a.reportDamage(name, err) }) // before the response, which may make the Core supersede the file
		}
		answer(data, err)
		if err == nil {
			if a.keeper.stubs { // it never changes
				a.Put(func() { a.keeper.offer.chunkRead(offset + int64(len(data))) })
			}
			return
		}
		a.Put(func() { a.keeper.unreadable(name) }) // after the response: the Core accepts the replacement because of the error
	})
}

func (a *Applier) reportDamage(name string, err error) {
	first := a.keeper.catalog.markReported(name)
	if first {
		a.cfg.Log.Error("snapshot is damaged or gone; a new snapshot replaces it; check the disk", "node", a.cfg.Node, "name", name, "err", err)
	}
}

// SpoolPrefix begins the names of the files in which a Core keeps the log for a peer.
const SpoolPrefix = "spool-"

// WriteChunk writes a chunk of an incoming snapshot. Any goroutine may call it, and another one calls answer.
func (a *Applier) WriteChunk(file snap.File, offset int64, data []byte, answer func(err error)) {
	a.runner.files(func() {
		isCause, err := a.chunks.write(file, offset, data)
		if isCause && a.warnings.Due("write") {
			text := "incoming snapshot cannot be written, so this node stays behind; check the disk"
			if strings.HasPrefix(file.Name, SpoolPrefix) {
				text = "the log for a peer cannot be written; check the disk"
			}
			a.cfg.Log.Warn(text, "node", a.cfg.Node, "err", err)
		}
		answer(err)
	})
}
