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

// Unit records the fault of [Unit].
func (f *Faults) Unit(field string, d time.Duration) { f.Add(Unit(f.prefix+field, d)) }

// Unit returns an error for a positive duration that lacks its unit. Zero and negative values are left to the caller.
//
// Call it before a default is derived from the duration. Do not call it for stored values or log entries, which must stay valid.
func Unit(field string, d time.Duration) error {
	if d <= 0 || !LacksUnit(d) {
		return nil
	}
	return fmt.Errorf("%s %v is below 1ms; a number without a unit counts nanoseconds, so give it a unit, as in 30*time.Second", field, d)
}

// LacksUnit reports whether a duration is so short that its author has forgotten the unit.
func LacksUnit(d time.Duration) bool { return d < time.Millisecond }

// ExplainTTL adds advice to the error of a lease whose TTL lacks a unit. It returns other errors unchanged.
func ExplainTTL(err error, ttl time.Duration) error {
	if err == nil || !LacksUnit(ttl) {
		return err
	}
	return fmt.Errorf("%w; the TTL is only %v: give it a unit, as in 30*time.Second", err, ttl)
}
