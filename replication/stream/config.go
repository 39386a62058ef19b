package stream

import (
	"cmp"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/valid"
)

// Config describes a Task whose sources have values of the type T.
type Config[T any] struct {
	Name string // 1 to 64 letters, digits, "-" and "_"; required
	// Sources are merged as by Merge. Add new sources at the end, and let a retired source return ErrEnd. Required.
	// A source that is a batch and 10 s of Logged ahead waits for the others, but not for a read of over 2 s.
	Sources []Source[T]
	// Build connects operators to the events. Start calls it once. Required.
	Build func(events *Flow[Event[T]])
	// Parts names each State, Value and Sink that the flows use. The Task saves no other. Operators share these names.
	Parts map[string]Part

	Journal   coterie.Journal   // required, for this task alone; close it after the Task
	Snapshots coterie.Snapshots // required; tasks with different names may share it

	// From names a savepoint with which an empty journal begins. It may stay set for later starts on that journal.
	From string
	// Drop names operators and parts that the program no longer has. Their state and their unsent outputs are deleted.
	Drop []string
	// Shed lets the Task go on without an event that an operator rejects, as for MaxKeys. The event is counted. By default
	// the Task stops, and reads the event again at its next start. See also Pattern.MaxPartial.
	Shed bool

	Batch int           // the most events in one read; default 1,000
	Poll  time.Duration // the time from one read of a silent source to the next; default 250 ms
	// SnapshotBytes is the growth of the journal between two snapshots. It is at least the size of the last snapshot. Default 16 MiB.
	SnapshotBytes int
	// Log gets the start, the reason of a stop, and rare warnings about lost events and held watermarks.
	// Default slog.Default from Warn up.
	Log *slog.Logger
}

var plainName = regexp.MustCompile(`^[\w-]{1,64}$`)

const nameRule = `must have 1 to 64 letters, digits, "-" and "_"`

func (c Config[T]) resolve() (Config[T], error) {
	v := valid.New("stream: Config.")
	v.Require(plainName.MatchString(c.Name), "Name %q %s", c.Name, nameRule)
	v.Require(c.From == "" || plainName.MatchString(c.From), "From %q %s", c.From, nameRule)
	v.Require(len(c.Sources) > 0 && len(c.Sources) <= maxSources, "Sources must have 1 to %d sources", maxSources)
	taken := map[string]bool{"": true}
	for i, s := range c.Sources {
		v.Refuse(taken[s.Name] || s.Read == nil, "Sources[%d] needs Read, and a Name of its own", i)
		taken[s.Name] = true
	}
	v.Require(c.Build != nil, "Build is required")
	v.Require(c.Journal != nil, "Journal is required")
	v.Require(c.Snapshots != nil, "Snapshots is required")
	v.Refuse(c.Batch < 0, "Batch is negative")
	v.Refuse(c.Poll < 0, "Poll is negative")
	v.Refuse(c.SnapshotBytes < 0, "SnapshotBytes is negative")
	c.Batch = valid.Clamp(cmp.Or(c.Batch, 1000), 2) // a source adds it to a position
	c.Poll, c.SnapshotBytes = cmp.Or(c.Poll, 250*time.Millisecond), cmp.Or(c.SnapshotBytes, 16<<20)
	c.Log = notice.Log(c.Log).With("task", c.Name)
	return c, v.Err()
}

// build connects the flows, and empties all parts.
func (c Config[T]) build(progress, sources Part) (*Flow[Event[T]], error) {
	g := &graph{shed: c.Shed, log: c.Log, parts: parts{{Part: progress}, {name: ".sources", Part: sources}}}
	events := &Flow[Event[T]]{graph: g, arrival: new(arrival)}
	c.Build(events)
	for _, name := range slices.Sorted(maps.Keys(c.Parts)) {
		g.parts = append(g.parts, namedPart{name: name, Part: c.Parts[name]})
	}
	v := valid.New("stream: Config.", g.err)
	for i, p := range g.parts {
		twice := slices.ContainsFunc(g.parts[:i], func(q namedPart) bool { return q.name == p.name || q.Part == p.Part })
		v.Refuse(twice, "Parts or Build: %q is not the only name of one operator or part", p.name)
		v.Refuse(slices.Contains(c.Drop, p.name), "Drop has %q, which is in use; give the new operator or part a new name", p.name)
		if v.Require(p.Part != nil, "Parts: %q is nil", p.name) {
			var err error
			g.parts[i].shape, err = p.reset()
			v.Refuse(err != nil, "Parts or Build: %q: %w", p.name, err)
		}
	}
	return events, v.Err()
}
