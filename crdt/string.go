package crdt

import (
	"encoding/json"
	"fmt"
)

// The methods of this file print the value of a CRDT for people. They omit the data that a merge needs.

// show returns the JSON of v, or the reason why it has none.
func show(v json.Marshaler) string {
	text, err := v.MarshalJSON()
	if err != nil {
		return fmt.Sprintf("%T(%v)", v, err)
	}
	return string(text)
}

// String returns the sum.
func (c GCounter) String() string { return fmt.Sprint(c.Value()) }

// String returns the value.
func (c PNCounter) String() string { return fmt.Sprint(c.Value()) }

// String returns the value.
func (c CausalCounter) String() string { return fmt.Sprint(c.Value()) }

// String returns the value.
func (c BoundedCounter) String() string { return fmt.Sprint(c.Value()) }

// String returns "true" or "false".
func (f EWFlag) String() string { return show(f) }

// String returns "true" or "false".
func (f DWFlag) String() string { return show(f) }

// String returns the elements as a JSON array.
func (s GSet[E]) String() string { return show(s) }

// String returns the elements as a JSON array.
func (s TwoPhaseSet[E]) String() string { return show(s) }

// String returns the elements as a JSON array.
func (s LWWSet[E]) String() string { return show(s) }

// String returns the elements as a JSON array.
func (s ORSet[E]) String() string { return show(s) }

// String returns the elements as a JSON array.
func (s RWSet[E]) String() string { return show(s) }

// String returns the value as JSON.
func (r LWWRegister[T]) String() string { return show(r) }

// String returns the values as a JSON array.
func (s MVRegister[T]) String() string { return show(s) }

// String returns the values as a JSON array.
func (l List[T]) String() string { return show(l) }

// String returns the entries as a JSON object.
func (m LWWMap[K, V]) String() string { return show(m) }

// String returns the entries as a JSON object.
func (m ORMap[K, V]) String() string { return show(m) }

// String returns the fields as a JSON object.
func (r Record[T]) String() string { return show(r) }
