package consensus

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
)

// configMark names the configured addresses under which a folder has last worked in its cluster; see displacement.
// It is a file in the node's folder, or else an empty file among its snapshots.
type configMark struct {
	dir   string
	files coterie.Snapshots
	own   string // the mark of the present Config
	found string // the mark in the folder; empty for none
}

const (
	markFile   = "placed"
	markPrefix = markFile + "-"
)

// readMark takes an unreadable mark for none. Start reports a folder that cannot be read.
func readMark(dir string, files coterie.Snapshots, peers map[coterie.NodeID]string) configMark {
	m := configMark{files: files, own: fmt.Sprintf("%s%016x", markPrefix, xxhash.Sum64(fmt.Append(nil, peers)))}
	if _, err := os.Stat(dir); err == nil {
		content, _ := os.ReadFile(filepath.Join(dir, markFile))
		m.dir = dir
		m.found = string(content)
		return m
	}
	names, _ := files.Names()
	for _, name := range names {
		if strings.HasPrefix(name, markPrefix) && !m.matches() {
			m.found = name
		}
	}
	return m
}

func (m *configMark) matches() bool { return m.found == m.own }

func (m *configMark) save(name string) error {
	if m.dir != "" && name == m.found {
		return nil
	}
	m.found = name
	if m.dir != "" {
		mode := fs.FileMode(0o600)
		if log, err := os.Stat(filepath.Join(m.dir, "log")); err == nil { // a backup agent that reads the log must read the mark too
			mode = log.Mode() & 0o644
		}
		return os.WriteFile(filepath.Join(m.dir, markFile), []byte(name), mode)
	}
	file, err := m.files.Create(name)
	if err != nil {
		return err
	}
	return file.Close()
}
