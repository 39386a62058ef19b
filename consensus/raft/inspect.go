package raft

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/snap"
	"github.com/coterie-go/coterie/replication/sealed"
	"github.com/coterie-go/coterie/replication/wal"
)

// Inspection describes a stopped node's data directory. If the log is corrupt, it describes the records before the damage.
type Inspection struct {
	ID            coterie.NodeID // the owner of the log
	Members       Membership     // the newest configuration in the log, committed or not; its Identity may be 0
	Term          uint64         // the newest term that the node has seen
	LastIndex     uint64         // the index of the last entry, committed or not
	LastTerm      uint64         // the term of the last entry
	SnapshotIndex uint64         // the last index that the snapshot covers; 0 without a snapshot
	DiskLost      bool           // the node began with an empty or older disk, and has not caught up
	TornBytes     int64          // an unfinished write at the end of the log; Start truncates it, so it is not damage
	Damage        []string       // why Start would reject the directory, with each file's name; empty if it is intact
}

// Inspect reads the Config.Dir of a stopped node. It writes nothing, so the directory may be read-only. A node cannot start
// on the directory during the call.
//
// It reads the whole journal into memory, as Start does, and verifies the snapshot's size and checksum in constant memory. It
// runs no state machine. Corruption is reported in [Inspection].Damage, not as an error. So is a log that was lost before the first
// snapshot, although Start accepts that for a node with peers. The errors are:
//   - fs.ErrNotExist: the directory is missing, or is not a Raft data directory.
//   - [wal.ErrLocked]: a running node has locked the directory.
//   - *coterie.FormatError: a newer version has written the directory.
//   - fs.ErrPermission: the process may not read a file.
func Inspect(dir string) (Inspection, error) { return InspectSealed(dir, nil) }

// InspectSealed is [Inspect] for a directory that package sealed has encrypted, with the node's ID as the owner. Pass nil
// keys for an unencrypted directory. Wrong keys are not reported as damage: they give an error for which [sealed.Mismatch] is
// true.
func InspectSealed(dir string, keys *sealed.Keys) (Inspection, error) {
	logDir := filepath.Join(dir, "log")
	snapshotDir := filepath.Join(dir, "snapshots")
	var files coterie.Snapshots = wal.InspectSnapshots(snapshotDir)
	c, _ := NewCore(Config{ID: "unknown", Join: true, Seed: 1}) // the config is valid
	var in Inspection
	log, logErr := wal.Inspect(logDir)
	if logErr == nil {
		defer func() { _ = log.Close() }() // read only: nothing is lost
		in.ID = log.Owner
		in.TornBytes = log.TornBytes
		c.state.cfg.ID = log.Owner
		var journal coterie.Journal = stoppedJournal{log}
		if keys != nil && log.Owner != "" {
			var err error
			if journal, files, err = unseal(journal, files, sealed.Config{Keys: keys, Owner: log.Owner}); err != nil {
				return Inspection{}, err
			}
		}
		logErr = c.replayStopped(journal, logDir)
	} else if !errors.Is(logErr, fs.ErrNotExist) {
		return in, logErr
	}
	in.Members = c.state.conf.clone()
	in.Term = c.state.term
	in.LastIndex = c.state.log.last()
	in.LastTerm = c.state.log.lastTerm()
	in.SnapshotIndex = c.state.base.index
	in.DiskLost = c.admission.diskLoss() != 0

	names, listErr := files.Names()
	if errors.Is(listErr, fs.ErrNotExist) {
		listErr = nil // Start makes the directory
	}
	if c.state.journal.records == 0 && len(names) > 0 && (log == nil || logErr == nil) {
		logErr = fmt.Errorf("%s: %w, but the directory of the snapshots has %q", logDir, consensus.ErrLogMissing, names)
	} else if log == nil || errors.Is(logErr, errNoRaft) && !sealed.Mismatch(logErr) {
		return Inspection{}, fmt.Errorf("raft: %s is not a Raft data directory; pass the node's Config.Dir: %w", dir, logErr)
	}
	snapshotErr := checkSnapshot(files, snapshotDir, c.state.base)
	if logErr != nil && errors.Is(snapshotErr, fs.ErrNotExist) {
		snapshotErr = nil // a record behind the damage may have replaced the snapshot
	}
	faults := []error{logErr, listErr, snapshotErr}
	if keys == nil || in.ID != "" { // sealed settings do not open without the name of their owner
		faults = append(faults, checkSettings(files, snapshotDir))
	}
	for _, err := range faults {
		if _, newer := errors.AsType[*coterie.FormatError](err); newer || sealed.Mismatch(err) || errors.Is(err, fs.ErrPermission) {
			return Inspection{}, err
		} else if err != nil {
			in.Damage = append(in.Damage, err.Error())
		}
	}
	return in, nil
}

// stoppedJournal is a journal for reading only.
type stoppedJournal struct{ *wal.Inspection }

func (stoppedJournal) Append(...[]byte) error { return fs.ErrPermission }
func (stoppedJournal) Keep(int) error         { return fs.ErrPermission }

func unseal(journal coterie.Journal, files coterie.Snapshots, cfg sealed.Config) (coterie.Journal, coterie.Snapshots, error) {
	journal, err := sealed.NewJournal(journal, cfg)
	if err != nil {
		return nil, nil, err
	}
	files, err = sealed.NewSnapshots(files, cfg)
	return journal, files, err
}

var errNoRaft = fmt.Errorf("its log belongs to another protocol%.0w", fs.ErrNotExist)

// replayStopped replays and boots the Core. It turns a panic into an error, as the host of a Node does.
func (c *Core) replayStopped(log coterie.Journal, dir string) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%s: %v", dir, p)
		}
	}()
	err = log.Replay(func(record []byte) error {
		err := c.Replay(record)
		if _, newer := errors.AsType[*coterie.FormatError](err); err != nil && !newer && c.state.journal.records == 0 {
			return errNoRaft
		} else if err != nil {
			return fmt.Errorf("%s: %w", dir, err)
		}
		return nil
	})
	if err == nil && c.state.journal.records > 0 {
		c.boot(time.Time{})
	}
	return err
}

// checkSnapshot compares the snapshot with its record. It judges only the format byte of the content.
func checkSnapshot(files coterie.Snapshots, dir string, b base) error {
	if b.snapshot.Name == "" {
		return nil
	}
	directory := snap.Directory{Files: files, Package: dir, Corrupt: fmt.Errorf("%s: corrupt snapshot", dir)}
	return directory.Load(snap.File(b.snapshot), func(r io.Reader) error {
		if replica.IsStub(b.snapshot.Name) {
			return nil
		}
		var first [1]byte
		if n, _ := io.ReadFull(r, first[:]); n == 0 {
			return nil // an empty file has no format, and Load reports a failed read
		}
		return replica.CheckSnapshotFormat(first[0])
	})
}

// checkSettings decodes the stored settings of the state machine, if there are any.
func checkSettings(files coterie.Snapshots, dir string) error {
	if _, err := replica.LoadSettings(files); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s: settings file: %w", dir, err)
	}
	return nil
}
