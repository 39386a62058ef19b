package catalog

import (
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/coterie-go/coterie/membership/registry"
)

// StaleError comes with the instances that Find has taken from memory, because the store does not answer. They may lack any
// change within Age, also a write of this Catalog. See Config.MaxStale.
type StaleError struct {
	Age time.Duration // the time since the store last confirmed the instances
	Err error         // the error of the store, or of the context
}

// Error returns the age and the cause.
func (e *StaleError) Error() string {
	return fmt.Sprintf("catalog: the instances are %v old: %v", e.Age.Round(time.Millisecond), e.Err)
}

// Unwrap returns Err.
func (e *StaleError) Unwrap() error { return e.Err }

// apply changes the table, and remembers the view for an outage. A write of this Catalog replaces its views, also a failed
// write. So the memory must outlive them.
func (v *view) apply(u registry.Update) {
	v.table.Apply(u)
	c := v.catalog
	if c.cfg.MaxStale == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	v.confirmed = time.Now()
	if c.known[v.name] == nil && len(c.known) >= maxViews {
		maps.DeleteFunc(c.known, func(_ string, old *view) bool { return old.age() > c.cfg.MaxStale })
	}
	if c.known[v.name] != nil || len(c.known) < maxViews {
		c.known[v.name] = v
	}
}

// age asks both clocks, because the monotonic clock stands still while a machine is suspended. The caller holds Catalog.mu.
func (v *view) age() time.Duration {
	return max(time.Since(v.confirmed), time.Since(v.confirmed.Round(0)))
}

// findStale answers a Find that has failed, if the cause is an outage and the memory is young enough.
func (c *Catalog) findStale(q registry.Query, cause error) ([]registry.Instance, error) {
	if q.Validate() != nil || c.ctx.Err() != nil || errors.Is(cause, ErrChain) || errors.Is(cause, ErrUnknownCluster) {
		return nil, cause
	}
	stale := &StaleError{Err: cause}
	c.mu.Lock()
	v := c.known[q.Service]
	if v != nil {
		stale.Age = v.age()
	}
	c.mu.Unlock()
	if v == nil || stale.Age > c.cfg.MaxStale {
		return nil, cause
	}
	return v.table.FindStale(q), stale
}
