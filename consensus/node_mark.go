package consensus

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/wholefile"
	"github.com/coterie-go/coterie/internal/disk"
	"github.com/coterie-go/coterie/replication/sealed"
)

// placeMark tells the next start where a directory has last run; see displacement. The zero value is no mark.
type placeMark struct {
	Configured map[coterie.NodeID]string
	Logged     map[coterie.NodeID]string
	Former     map[string]bool // the addresses that the node must not dial; empty unless it was displaced
}

// exists reports whether a run has left a mark, even a damaged one.
func (m *placeMark) exists() bool { return m.Configured != nil }

// isLone reports whether the mark is from a Config with the address of this node only. Such a mark may permit a start, but
// never delays one; see displacement.mayHaveOldConfig.
func (m *placeMark) isLone(self coterie.NodeID) bool {
	for id, address := range m.Configured {
		if id != self && address != "" {
			return false
		}
	}
	return m.Configured[self] != ""
}

// isFull reports whether the mark is from a Config with peers, or is damaged.
func (m *placeMark) isFull(self coterie.NodeID) bool { return m.exists() && !m.isLone(self) }

// describes reports whether the mark belongs to a log. A restore may have replaced the log, and left the mark.
//
// The mark of another log could permit the Config of a copy; see displacement.mayBeCopy for the failure.
func (m *placeMark) describes(logged map[coterie.NodeID]string) bool {
	for id, address := range m.Logged {
		if logged[id] == address {
			return true
		}
	}
	return false
}

// permits reports whether the node has worked in its cluster under a Config. A copy would have another address of its own there.
//
// The mark of a displaced run permits nothing. Otherwise a copy would dial the originals after a restart; see displacement.mayBeCopy.
func (m *placeMark) permits(self coterie.NodeID, configured map[coterie.NodeID]string) bool {
	if len(m.Former) > 0 {
		return false
	}
	sameNode := configured[self] != "" && configured[self] == m.Configured[self]
	return sameNode || maps.Equal(configured, m.Configured)
}

// The file of a mark is: format | JSON.
const (
	markName   = "placed"
	markFormat = 1
)

// markFile keeps the mark in the node's directory, or else among its snapshots.
type markFile struct {
	dir     string
	files   coterie.Snapshots
	journal coterie.Journal // if it has moved, dir may belong to a copy
	content []byte          // as it was last read or written
}

// openMark takes a damaged mark for a mark that permits nothing. A failed read is an error, because save would replace the mark.
// It must look where save writes. A copy that missed its mark could dial an original; see displacement.wasDisplaced.
func openMark(dir string, files coterie.Snapshots) (f markFile, m placeMark, err error) {
	var content []byte
	f.files = files
	if _, err = os.Stat(dir); err == nil {
		content, err = os.ReadFile(filepath.Join(dir, markName))
		f.dir = dir
		f.content = content
	} else {
		content, err = readMark(files) // the start of the driver removes this file, so the next save must write it again
	}
	_, sealedWrongly := errors.AsType[*sealed.Error](err) // that is damage, or a wrong key, which Start reports
	if err != nil && !sealedWrongly && !errors.Is(err, fs.ErrNotExist) {
		return f, m, fmt.Errorf("consensus: the file %q cannot be read: %w; check the disk and the permissions", markName, err)
	}
	if content == nil {
		return f, placeMark{}, nil
	}
	// A misread mark could lack Former, and a directory without a mark may dial at once; see mayHaveOldConfig.
	// In both cases a copy could dial its original; see displacement.mayBeCopy.
	if len(content) == 0 || content[0] != markFormat || json.Unmarshal(content[1:], &m) != nil {
		return f, placeMark{Configured: map[coterie.NodeID]string{}}, nil
	}
	return f, m, nil
}

// readMark returns the content of the mark among the snapshots, or nil.
func readMark(files coterie.Snapshots) ([]byte, error) {
	names, err := files.Names()
	if err != nil || !slices.Contains(names, markName) {
		return nil, err
	}
	file, err := files.Open(markName)
	if err != nil {
		return nil, err
	}
	content, err := io.ReadAll(file)
	_ = file.Close() // read only: nothing is lost
	return content, err
}

// save writes a changed mark where openMark looks. With a stale mark, a copy could dial an original; see displacement.wasDisplaced.
func (f *markFile) save(m placeMark) error {
	text, _ := json.Marshal(m) // these types have no errors
	content := append([]byte{markFormat}, text...)
	if bytes.Equal(content, f.content) {
		return nil
	}
	if err := f.write(content); err != nil {
		return err
	}
	f.content = content
	return nil
}

func (f *markFile) write(content []byte) error {
	if err := disk.PlaceOf(f.journal).CheckPlace(); err != nil {
		return err
	}
	if f.dir != "" {
		mode := fs.FileMode(0o600)
		if log, err := os.Stat(filepath.Join(f.dir, "log")); err == nil { // a backup agent that reads the log must read the mark too
			mode = log.Mode() & 0o644
		}
		return wholefile.Write(filepath.Join(f.dir, markName), content, mode, os.Rename)
	}
	file, err := f.files.Create(markName)
	if err != nil {
		return err
	}
	_, err = file.Write(content)
	return errors.Join(err, file.Close())
}
