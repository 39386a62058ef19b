package notice

import (
	"hash/maphash"
	"sync"
	"time"
)

// These limits apply to each period of Every.
const (
	maxCallers      = 1024 // callers that get a line
	maxFurtherLines = 1024 // lines of all callers together, beside the first line of each caller
	linesPerCaller  = 10
	linesPerKind    = 3 // of one caller, so that its many objects of one kind do not hide another kind
)

// Callers bounds the warnings that callers cause, for each caller and in total. The first line of a caller does not depend on the
// noise of other callers. Callers keeps only hashes, so long names take no memory.
//
// The zero value is ready to use. Every method is safe for concurrent use.
type Callers struct {
	mu       sync.Mutex
	seed     maphash.Seed
	begun    time.Time // the start of the current period
	current  map[uint64]*caller
	previous map[uint64]*caller // the callers of the previous period, for their counts of suppressed lines
	further  int                // see maxFurtherLines
}

type caller struct {
	lines      []line // the lines of this period
	suppressed uint64 // the warnings since the caller's last line
}

type line struct{ kind, object uint64 }

// Due reports whether a warning should be logged now. If so, it also returns the number of the caller's warnings that were
// suppressed since its last line. That count is lost when a whole period passes without a warning about the caller.
func (c *Callers) Due(name, kind, object string) (suppressed uint64, due bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current == nil {
		c.seed = maphash.MakeSeed()
	}
	if now := time.Now(); c.current == nil || now.Sub(c.begun) >= Every {
		c.previous = c.current
		c.current = map[uint64]*caller{}
		c.begun = now
		c.further = 0
	}
	known := c.find(maphash.String(c.seed, name))
	if known == nil {
		return 0, false
	}
	next := line{maphash.String(c.seed, kind), maphash.String(c.seed, object)}
	if len(known.lines) > 0 {
		if c.further >= maxFurtherLines || !known.permits(next) {
			known.suppressed++
			return 0, false
		}
		c.further++
	}
	known.lines = append(known.lines, next)
	suppressed = known.suppressed
	known.suppressed = 0
	return suppressed, true
}

// find returns nil for a new caller if the period has maxCallers already.
func (c *Callers) find(name uint64) *caller {
	if known := c.current[name]; known != nil || len(c.current) >= maxCallers {
		return known
	}
	added := new(caller)
	if earlier := c.previous[name]; earlier != nil {
		added.suppressed = earlier.suppressed
	}
	c.current[name] = added
	return added
}

// permits reports whether a line is new, and within the limits of one caller.
func (c *caller) permits(next line) bool {
	ofKind := 0
	for _, logged := range c.lines {
		if logged == next {
			return false
		}
		if logged.kind == next.kind {
			ofKind++
		}
	}
	return ofKind < linesPerKind && len(c.lines) < linesPerCaller
}
