package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"

	"github.com/coterie-go/coterie/clock"
)

// The kinds of content. In a conflict the later kind keeps the name.
const (
	deleted = iota
	regular
	directory
)

// content describes the thing that stands at a name.
type content struct {
	Kind int
	Hash string // the SHA-256 of a file
	Size int64
	Mode fs.FileMode
}

// version is one state of a name.
type version struct {
	content
	Name    string
	Edit    clock.Dot    // the edit that made the content
	Seen    clock.Vector // all edits of the name that the version replaces, and Edit
	Former  []string     // the starts of the last hashes of the name
	Unknown bool         // a node without a database found the content, so it may be of any age
}

// stale reports whether v is only an old content of the other version, which a node without a database has found.
func (v version) stale(other version) bool {
	return v.Unknown && !other.Unknown && slices.Contains(other.Former, v.mark())
}

func (c content) mark() string { return fmt.Sprintf("%d%.16s", c.Kind, c.Hash) }

// judge decides whether a node takes a peer's version, and whether it keeps its own content as a conflict.
// Of two different versions at least one gives way, so all nodes end with the same version.
func judge(ours, theirs version) (take, conflict bool) {
	weSaw, theySaw := ours.Seen.Contains(theirs.Edit), theirs.Seen.Contains(ours.Edit)
	switch {
	case ours.Edit == theirs.Edit:
		return !ours.Seen.Covers(theirs.Seen), false
	case ours.Edit.IsZero() || !weSaw && (theySaw || ours.stale(theirs)):
		return true, false
	case !theySaw && (weSaw || theirs.stale(ours)):
		return false, false
	}
	known := map[bool]int{false: 1}
	take = cmp.Or(theirs.Kind-ours.Kind, known[theirs.Unknown]-known[ours.Unknown], ours.Edit.Compare(theirs.Edit)) > 0
	return take, take && ours.Kind == regular && ours.Hash != theirs.Hash
}

var unportable = regexp.MustCompile(`(?i)[<>:"\\|?*\x00-\x1f]|[. ]$|^(con|prn|aux|nul|com\d|lpt\d)(\.|$)|^\.sync$`)

// checkName rejects a name that leaves the directory, or that another system cannot store.
func checkName(name string) error {
	if !fs.ValidPath(name) || len(name) > 1000 ||
		slices.ContainsFunc(strings.Split(name, "/"), func(part string) bool { return len(part) > 255 || unportable.MatchString(part) }) {
		return errors.New("not every system can store this name")
	}
	return nil
}
