package crdt

import (
	"strconv"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/wire"
)

// EWFlag is a flag that is on after a concurrent Enable and Disable (enable wins; Almeida, Shoker and Baquero, 2018,
// §7.3). It is an ORSet with one possible element.
//
// The zero value is off, ready to use. Call Clone to copy it. Concurrent reads are safe, but a write needs exclusive
// access.
//
//nolint:recvcheck // read methods have a value receiver, to work on results and map elements, as with clock.Vector
type EWFlag struct{ s ORSet[struct{}] }

// Enable switches the flag on at replica id and returns the delta.
func (f *EWFlag) Enable(id coterie.NodeID) (delta EWFlag) { return EWFlag{f.s.Add(id, struct{}{})} }

// Disable switches the flag off and returns the delta. An Enable that this replica has not seen survives it.
func (f *EWFlag) Disable() (delta EWFlag) { return EWFlag{f.s.Remove(struct{}{})} }

// Enabled reports whether the flag is on.
func (f EWFlag) Enabled() bool { return f.s.Contains(struct{}{}) }

// Merge merges another replica's state or delta into f.
func (f *EWFlag) Merge(o EWFlag) { f.s.Merge(o.s) }

// Clone returns a copy that shares no memory with f.
func (f EWFlag) Clone() EWFlag { return EWFlag{f.s.Clone()} }

// Context returns a copy of the events that the flag has seen.
func (f EWFlag) Context() clock.DotSet { return f.s.Context() }

// AppendBinary appends the encoding of f. It never fails. Equal states have equal encodings.
func (f EWFlag) AppendBinary(b []byte) ([]byte, error) { return f.s.appendKind(b, kindEWFlag) }

// MarshalBinary returns the encoding of f.
func (f EWFlag) MarshalBinary() ([]byte, error) { return f.AppendBinary(nil) }

// UnmarshalBinary sets f from an encoding. It returns an error for malformed bytes and leaves f unchanged. For a newer
// format it returns a *coterie.FormatError.
func (f *EWFlag) UnmarshalBinary(b []byte) error { return f.s.unmarshalKind(b, kindEWFlag) }

// MarshalJSON returns true or false.
func (f EWFlag) MarshalJSON() ([]byte, error) { return strconv.AppendBool(nil, f.Enabled()), nil }

// UnmarshalJSON returns an error, because JSON does not hold the whole state. Use a coterie.Stored.
func (f *EWFlag) UnmarshalJSON([]byte) error { return wire.RefuseJSON(f) }

// DWFlag is a flag that is off after a concurrent Enable and Disable (disable wins). It is an RWSet with one possible
// element.
//
// The zero value is off, ready to use. Call Clone to copy it. Concurrent reads are safe, but a write needs exclusive
// access.
//
//nolint:recvcheck // read methods have a value receiver, to work on results and map elements, as with clock.Vector
type DWFlag struct{ s RWSet[struct{}] }

// Enable switches the flag on at replica id and returns the delta.
func (f *DWFlag) Enable(id coterie.NodeID) (delta DWFlag) { return DWFlag{f.s.Add(id, struct{}{})} }

// Disable switches the flag off at replica id and returns the delta. It wins over every Enable that had not seen it.
func (f *DWFlag) Disable(id coterie.NodeID) (delta DWFlag) { return DWFlag{f.s.Remove(id, struct{}{})} }

// Enabled reports whether the flag is on.
func (f DWFlag) Enabled() bool { return f.s.Contains(struct{}{}) }

// Merge merges another replica's state or delta into f.
func (f *DWFlag) Merge(o DWFlag) { f.s.Merge(o.s) }

// Stable drops the data of a Disable that frontier covers, and returns the number of dropped items; see RWSet.Stable.
func (f DWFlag) Stable(frontier clock.Vector) int { return f.s.Stable(frontier) }

// Clone returns a copy that shares no memory with f.
func (f DWFlag) Clone() DWFlag { return DWFlag{f.s.Clone()} }

// Context returns a copy of the events that the flag has seen.
func (f DWFlag) Context() clock.DotSet { return f.s.Context() }

// AppendBinary appends the encoding of f. It never fails. Equal states have equal encodings.
func (f DWFlag) AppendBinary(b []byte) ([]byte, error) { return f.s.appendKind(b, kindDWFlag) }

// MarshalBinary returns the encoding of f.
func (f DWFlag) MarshalBinary() ([]byte, error) { return f.AppendBinary(nil) }

// UnmarshalBinary sets f from an encoding. It returns an error for malformed bytes and leaves f unchanged. For a newer
// format it returns a *coterie.FormatError.
func (f *DWFlag) UnmarshalBinary(b []byte) error { return f.s.unmarshalKind(b, kindDWFlag) }

// MarshalJSON returns true or false.
func (f DWFlag) MarshalJSON() ([]byte, error) { return strconv.AppendBool(nil, f.Enabled()), nil }

// UnmarshalJSON returns an error, because JSON does not hold the whole state. Use a coterie.Stored.
func (f *DWFlag) UnmarshalJSON([]byte) error { return wire.RefuseJSON(f) }
