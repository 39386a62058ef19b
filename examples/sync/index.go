package main

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/merkle"
	"github.com/coterie-go/coterie/replication/wal"
)

// index is the database of a node. Only the holder of syncedDir.work changes it, and may read it without mu.
type index struct {
	log      *wal.Log
	unsaved  [][]byte
	records  int
	promised map[string]version         // a peer's version that a crash may have left in the directory
	spelling map[string]string          // the existing names, by their lower case
	holders  map[string]map[string]bool // the names of the files, by their hash

	mu       sync.Mutex // guards the following fields
	versions map[string]version
	tree     *merkle.Tree
	problems map[string][]string
}

type record struct {
	version
	Promise bool
}

func (x *index) open(id coterie.NodeID, dir string) (err error) {
	x.promised, x.spelling, x.versions, x.problems = map[string]version{}, map[string]string{}, map[string]version{}, map[string][]string{}
	x.holders = map[string]map[string]bool{}
	x.tree, _ = merkle.New(merkle.Config{}) // the zero Config is valid
	if x.log, err = wal.Open(wal.Config{Dir: dir, Owner: id}); err != nil {
		return err
	}
	return x.log.Replay(func(text []byte) error {
		var r record
		err := json.Unmarshal(text, &r)
		x.note(r)
		x.unsaved = nil
		return err
	})
}

// note takes a record, which the next save makes durable.
func (x *index) note(r record) {
	text, _ := json.Marshal(r) // all fields can be encoded
	if x.unsaved, x.records, x.promised[r.Name] = append(x.unsaved, text), x.records+1, r.version; r.Promise {
		return
	}
	delete(x.promised, r.Name)
	if lower := strings.ToLower(r.Name); r.Kind != deleted {
		x.spelling[lower] = r.Name
	} else if x.spelling[lower] == r.Name {
		delete(x.spelling, lower)
	}
	x.noteHolder(r.version)
	x.mu.Lock()
	defer x.mu.Unlock()
	x.versions[r.Name] = r.version
	x.tree.Set(r.Name, text)
}

func (x *index) noteHolder(v version) {
	previous := x.versions[v.Name].Hash
	delete(x.holders[previous], v.Name)
	if len(x.holders[previous]) == 0 {
		delete(x.holders, previous)
	}
	if v.Kind != regular {
		return
	}
	if x.holders[v.Hash] == nil {
		x.holders[v.Hash] = map[string]bool{}
	}
	x.holders[v.Hash][v.Name] = true
}

func (x *index) save() (err error) {
	if len(x.unsaved) > 0 {
		x.unsaved, err = nil, x.log.Append(x.unsaved...)
	}
	return err
}

// compact rewrites a log that is mostly outdated.
func (x *index) compact() error {
	if x.records < 4*len(x.versions)+1000 {
		return nil
	}
	x.records = 0
	for _, v := range x.versions {
		x.note(record{version: v})
	}
	if err := x.save(); err != nil {
		return err
	}
	return x.log.Keep(x.records)
}

// checkCase rejects a second spelling of a name.
func (x *index) checkCase(name string) error {
	if other := x.spelling[strings.ToLower(name)]; other != "" && other != name {
		return fmt.Errorf("it differs only in case from %q", other)
	}
	return nil
}

// report replaces the problems of one activity, and logs the first new problem. GET / lists all.
func (x *index) report(activity string, problems []string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	slices.Sort(problems)
	for _, problem := range problems {
		if _, old := slices.BinarySearch(x.problems[activity], problem); !old {
			slog.Warn("sync: skipped", "in", activity, "reason", problem, "of", len(problems))
			break
		}
	}
	x.problems[activity] = problems
}
