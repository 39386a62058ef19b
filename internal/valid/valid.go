// Package valid collects the faults of a Config, so that a constructor returns all of them at once:
//
//	v := valid.New("abd: Config.")
//	v.Require(c.ID != "", "ID is required")
//	v.Refuse(c.Resend < 0, "Resend %v is negative", c.Resend)
//	return v.Err()
//
// Each text begins with the name of its field, and may wrap an error by %w.
package valid

import (
	"errors"
	"fmt"
	"time"
)

// Faults are the faults of one Config.
type Faults struct {
	prefix string
	errs   []error
}

// New begins a check. The prefix stands before each text. The errors of earlier checks come first, and may be nil.
func New(prefix string, earlier ...error) *Faults { return &Faults{prefix, earlier} }

// Fail records a fault.
func (f *Faults) Fail(format string, args ...any) {
	f.Add(fmt.Errorf("%s%w", f.prefix, fmt.Errorf(format, args...)))
}

// Require records a fault unless ok is true. It returns ok, for checks that depend on this one.
func (f *Faults) Require(ok bool, format string, args ...any) bool {
	if !ok {
		f.Fail(format, args...)
	}
	return ok
}

// Refuse records a fault if bad is true.
func (f *Faults) Refuse(bad bool, format string, args ...any) { f.Require(!bad, format, args...) }

// Add records errors that name their field already. It ignores nil.
func (f *Faults) Add(errs ...error) { f.errs = append(f.errs, errs...) }

// Err returns all faults joined, or nil.
func (f *Faults) Err() error { return errors.Join(f.errs...) }

// LacksUnit reports whether a duration for a call over the network is so short that its author has forgotten the unit.
func LacksUnit(d time.Duration) bool { return d < time.Millisecond }

// ExplainTTL adds advice to the error of a lease whose TTL lacks a unit. It returns other errors unchanged.
func ExplainTTL(err error, ttl time.Duration) error {
	if err == nil || !LacksUnit(ttl) {
		return err
	}
	return fmt.Errorf("%w; the TTL is only %v: give it a unit, as in 30*time.Second", err, ttl)
}
