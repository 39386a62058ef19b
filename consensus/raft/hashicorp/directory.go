package hashicorp

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	hraft "github.com/hashicorp/raft"
)

// This file reads the directory of a FileSnapshotStore. The store itself is of no use here. It writes a test file when it is opened, and it
// passes over a damaged snapshot.

// storedSnapshot is a directory "TERM-INDEX-MILLISECONDS". Its exported fields are the content of meta.json.
type storedSnapshot struct {
	hraft.SnapshotMeta
	CRC []byte // CRC-64 of state.bin, with the ECMA polynomial

	dir string
}

// snapshotName is a decoded name of such a directory.
type snapshotName struct {
	path                string
	term, index, millis uint64
}

func (s snapshotName) after(other snapshotName) bool {
	return s.index > other.index || s.index == other.index && s.millis > other.millis
}

// newestSnapshots returns the newest snapshot of each kind, or the zero value.
func newestSnapshots(dir string) (finished, unfinished snapshotName, err error) {
	entries, err := os.ReadDir(filepath.Join(dir, "snapshots"))
	for _, e := range entries {
		s := snapshotName{path: filepath.Join(dir, "snapshots", e.Name())}
		if _, err := fmt.Sscanf(e.Name(), "%d-%d-%d", &s.term, &s.index, &s.millis); err != nil || e.Type().IsRegular() {
			continue
		}
		newest := &finished
		if strings.HasSuffix(e.Name(), ".tmp") {
			newest = &unfinished
		}
		if s.after(*newest) {
			*newest = s
		}
	}
	return finished, unfinished, err
}

// findPreviousFile returns a file of hashicorp/raft in a directory, or "".
func findPreviousFile(dir string) string {
	if dir == "" {
		return ""
	}
	log := filepath.Join(dir, defaultLogFile)
	if _, err := os.Stat(log); err == nil {
		return log
	}
	snapshot, _, _ := newestSnapshots(dir) // raft.Start reports a directory that cannot be read
	return snapshot.path
}

// findSnapshot returns the newest snapshot, which must reach the barrier. An older snapshot could lack acknowledged writes.
func findSnapshot(dir string, barrier uint64) (*storedSnapshot, error) {
	newest, unfinished, err := newestSnapshots(dir)
	switch {
	case err != nil:
		return nil, err
	case newest.index >= barrier:
		return readMeta(newest)
	case unfinished.index >= barrier:
		return nil, fmt.Errorf("the snapshot %s is unfinished", unfinished.path)
	case newest.path == "":
		return nil, errors.New("the directory has no snapshot")
	}
	return nil, fmt.Errorf("the newest snapshot, at entry %d, is older than the index %d", newest.index, barrier)
}

func readMeta(name snapshotName) (*storedSnapshot, error) {
	s := &storedSnapshot{dir: name.path}
	text, err := os.ReadFile(filepath.Join(s.dir, "meta.json"))
	if err == nil {
		err = json.Unmarshal(text, s)
	}
	switch {
	case err != nil:
		return nil, s.unusable(fmt.Errorf("meta.json: %w", err))
	case s.Index != name.index || s.Term != name.term:
		return nil, s.unusable(fmt.Errorf("meta.json has the term %d and the index %d", s.Term, s.Index))
	case s.Version < hraft.SnapshotVersionMin || s.Version > hraft.SnapshotVersionMax:
		return nil, fmt.Errorf("the snapshot %s has the unknown version %d", s.dir, s.Version)
	}
	return s, nil
}

// unusable describes why the snapshot cannot be imported. A failed read is no damage, so it must not advise a removal.
func (s *storedSnapshot) unusable(cause error) error {
	if _, failed := errors.AsType[*fs.PathError](cause); failed && !errors.Is(cause, fs.ErrNotExist) {
		return fmt.Errorf("the snapshot %s cannot be read: %w; check the disk and the permissions", s.dir, cause)
	}
	return fmt.Errorf("the snapshot %s is damaged: %w; move it away if its node does not start", s.dir, cause)
}

// open checks the whole state first, so that no part of a damaged snapshot reaches the new cluster.
func (s *storedSnapshot) open(ctx context.Context) (*os.File, error) {
	file, err := os.Open(filepath.Join(s.dir, "state.bin"))
	if err != nil {
		return nil, fmt.Errorf("%w; %s", s.unusable(err), remedy)
	}
	stop := context.AfterFunc(ctx, func() { _ = file.Close() }) // that ends the check
	err = s.verify(file)
	if running := stop(); !running {
		return nil, ctx.Err()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%w; %s", s.unusable(err), remedy), file.Close())
	}
	return file, nil
}

func (s *storedSnapshot) verify(file *os.File) error {
	sum := crc64.New(crc64.MakeTable(crc64.ECMA))
	switch size, err := io.Copy(sum, file); {
	case err != nil:
		return err
	case size != s.Size:
		return fmt.Errorf("state.bin has %d bytes instead of %d", size, s.Size)
	case !bytes.Equal(sum.Sum(nil), s.CRC):
		return errors.New("the checksum of state.bin is wrong")
	}
	_, err := file.Seek(0, io.SeekStart)
	return err
}
