package replica

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/sealed"
)

// Settings are the settings of a state machine that decide its results and cannot travel in the log, by name.
type Settings map[string]string

// Shared returns the settings and the rules of a state machine for a handshake. The machine may be nil.
//
// Without that comparison, a node with other settings would join, and could reject a write that the others accept.
func Shared(machine coterie.StateMachine) (list []greeting.Setting) {
	if settings := Find(machine).Settings; settings != nil {
		values := settings()
		for _, name := range slices.Sorted(maps.Keys(values)) {
			list = append(list, greeting.Equal(name, values[name]))
		}
	}
	rules := RulesOf(machine)
	return rules.Announce(list...)
}

// Append encodes the settings. Equal settings give equal bytes.
func (s Settings) Append(b []byte) []byte {
	b = wire.AppendUvarint(b, uint64(len(s)))
	for _, name := range slices.Sorted(maps.Keys(s)) {
		b = wire.AppendString(wire.AppendString(b, name), s[name])
	}
	return b
}

// ReadSettings decodes the result of Append.
func ReadSettings(r *wire.Reader) Settings {
	s := Settings{}
	for range r.Count(2) {
		name := r.String()
		s[name] = r.String()
	}
	return s
}

// Differs returns the first setting that has another value in other. A setting that only one side has is not compared, so
// that a new version can add one.
//
// With different values, one replica could reject a write that the other accepts.
func (s Settings) Differs(other Settings) (name string, differs bool) {
	for _, name := range slices.Sorted(maps.Keys(s)) {
		if value, both := other[name]; both && value != s[name] {
			return name, true
		}
	}
	return "", false
}

// DefaultSessionTTL is the default time for which an unused session lasts.
const DefaultSessionTTL = time.Hour

// MaxSessionBytes is the largest limit on the results of sessions that an entry can carry.
const MaxSessionBytes = min(1<<60, math.MaxInt)

// SessionLimits fills in the default limits of a table of sessions. It lowers the values that no release can read from the log.
func SessionLimits(ttl time.Duration, sessions, bytes int) (time.Duration, int, int) {
	return cmp.Or(ttl, DefaultSessionTTL), min(cmp.Or(sessions, 1<<16), wire.MaxCount), min(cmp.Or(bytes, 64<<20), MaxSessionBytes)
}

// Logged is an event: the newest address of each member in the replayed log. A Core that names older addresses first emits it before them.
type Logged map[coterie.NodeID]string

// Warning is an event for the log. The same Text about the same Peer is logged rarely.
type Warning struct {
	Text string
	Peer coterie.NodeID // may be empty
	Err  error          // the cause and the remedy; nil without a Peer
}

func (a *Applier) warn(w Warning) {
	switch {
	case !a.warnings.Due(w.Text + string(w.Peer)):
	case w.Peer == "":
		a.cfg.Log.Warn(w.Text, "node", a.cfg.Node)
	default:
		a.cfg.Log.Warn(w.Text, "node", a.cfg.Node, "peer", w.Peer, "err", w.Err)
	}
}

// A replay under other settings would give other results than the callers have got. So a file beside the snapshots holds
// the settings: format byte | Settings.
const (
	settingsFile   = "settings"
	settingsFormat = 1
)

const settingsRemedy = "start with the previous settings; to change them on purpose, make sure that the new settings decide " +
	"all earlier commands as before, and remove the file %q from the directory of the snapshots"

// readSettings compares the stored settings with the state machine's settings, and returns the names of the other files.
//
// If the comparison were skipped, or its file removed as an orphan, a replay under other settings could drop acknowledged writes.
func (a *Applier) readSettings(names []string) (others []string, err error) {
	others = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == settingsFile || name == resultsFile })
	a.staleResults = slices.Contains(names, resultsFile)
	if a.cfg.Machine.Settings == nil || a.cfg.Simulator != nil {
		return others, nil
	}
	own := a.ownSettings()
	stored := Settings{}
	if slices.Contains(names, settingsFile) {
		// Unreadable settings must not pass for none. A changed setting would go unnoticed; see admitChange for the failure.
		if stored, err = LoadSettings(a.cfg.Directory.Files); sealed.Mismatch(err) {
			return nil, fmt.Errorf("%s: %w", a.cfg.Directory.Package, err)
		} else if err != nil {
			return nil, fmt.Errorf("%s: stored settings: %w; if the file %q in the directory of the snapshots is damaged, remove it, "+
				"and start with the previous settings", a.cfg.Directory.Package, err, settingsFile)
		}
	}
	a.followResults(own, len(stored) == 0)
	for _, name := range slices.Sorted(maps.Keys(own)) {
		if previous, known := stored[name]; known && previous != own[name] && name != HasValidate {
			if err := a.admitChange(name, previous, own[name]); err != nil {
				return nil, fmt.Errorf("%s: %w", a.cfg.Directory.Package, err)
			}
		}
	}
	if r := a.cfg.Machine.results; r != nil && stored[ValidateVersion] == own[ValidateVersion] {
		r.recheck(own, stored)
	}
	merged := maps.Clone(stored)
	maps.Copy(merged, own)
	// A setting that is not stored could change unnoticed at the next start; see admitChange.
	if !maps.Equal(merged, stored) {
		a.labels = append(a.labels, label{settingsFile, merged.Append([]byte{settingsFormat})})
	}
	return others, nil
}

// ownSettings returns the settings of the state machine, as the directory stores them.
func (a *Applier) ownSettings() Settings {
	own := Settings(maps.Clone(a.cfg.Machine.Settings()))
	if _, has := own[ValidateVersion]; has {
		own[HasValidate] = cmp.Or(own[HasValidate], "false")
	}
	return own
}

// admitChange returns an error for a changed setting, unless the replay can prove the change harmless.
//
// Under another setting, the replay could reject a write that this node has acknowledged.
func (a *Applier) admitChange(name, previous, value string) error {
	change := fmt.Sprintf("%s is %s, but the log in this directory was applied with %s", name, value, previous)
	results := a.cfg.Machine.results
	switch {
	case name != ValidateVersion || results == nil:
		return fmt.Errorf("%s: "+settingsRemedy, change, settingsFile)
	// The directory has a refuted state, which the replica would serve again; see results.outlivesRestart.
	case previous == divergedVersion:
		return errMarkedDiverged
	case value == "0": // see MayHaveChanged
		return fmt.Errorf(`%s: give this Validate a number other than 0; to undo a failed change, see "Change Validate" in docs/groups.md`, change)
	// Without a checksum no trial could fail, so a stricter Validate would drop acknowledged writes unnoticed.
	case results.previous == nil:
		return fmt.Errorf("%s, and the last run has left no results to compare: %s", change, validateRemedy)
	}
	results.beginTrial(change)
	return nil
}

// LoadSettings reads the stored settings. Without them the error is fs.ErrNotExist.
// Unreadable settings must not pass for none, or a changed setting could drop writes in the replay; see Applier.admitChange.
func LoadSettings(files coterie.Snapshots) (Settings, error) {
	content, err := readLabel(files, settingsFile)
	if err != nil {
		return nil, err
	}
	r := wire.NewReader(content)
	_, err = r.Format(settingsFormat, "settings")
	stored := ReadSettings(&r)
	return stored, cmp.Or(err, r.Done())
}
