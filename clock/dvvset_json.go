package clock

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// dvvJSON is one replica of a DVVSet in JSON.
type dvvJSON struct {
	Writes uint64          `json:"writes"`
	Values json.RawMessage `json:"values"`
}

// MarshalJSON returns an object of replicas, {"a":{"writes":3,"values":["x"]}}. A value that came from JSON keeps the fields that
// T lacks.
func (s DVVSet[T]) MarshalJSON() ([]byte, error) {
	m := make(map[coterie.NodeID]dvvJSON)
	for _, e := range s.entries.Get() {
		values, err := e.marshalValues()
		if err != nil {
			return nil, err
		}
		m[e.id] = dvvJSON{e.n, values}
	}
	return json.Marshal(m)
}

func (s *siblings[T]) marshalValues() ([]byte, error) {
	if len(s.newer) == 0 {
		return json.Marshal(append([]T{}, s.values...))
	}
	values := make([]any, len(s.values))
	for i := range values {
		values[i] = &s.values[i]
	}
	for write, text := range s.newer {
		values[write-s.removed()-1] = text
	}
	return json.Marshal(values)
}

// UnmarshalJSON sets s from an object of replicas. An error leaves s unchanged.
func (s *DVVSet[T]) UnmarshalJSON(b []byte) error {
	var m map[coterie.NodeID]dvvJSON
	if err := json.Unmarshal(b, &m); err != nil {
		return fmt.Errorf("clock: sibling set: %w", err)
	}
	var read DVVSet[T]
	for _, id := range slices.Sorted(maps.Keys(m)) {
		e := siblings[T]{id: id, n: m[id].Writes}
		if err := e.unmarshalValues(m[id].Values); err != nil {
			return fmt.Errorf("clock: sibling set: %w", err)
		}
		if e.n == 0 || e.n >= MaxTime || uint64(len(e.values)) > e.n {
			return fmt.Errorf("clock: sibling set: %w: invalid entry with %d values and %d writes for replica %q", wire.ErrMalformed, len(e.values), e.n, id)
		}
		read.entries.Append(e)
	}
	*s = read
	return nil
}

func (s *siblings[T]) unmarshalValues(list []byte) error {
	strict := json.NewDecoder(bytes.NewReader(list))
	strict.DisallowUnknownFields()
	if list == nil || strict.Decode(&s.values) == nil {
		return nil
	}
	s.values = nil
	if err := json.Unmarshal(list, &s.values); err != nil {
		return err
	}
	var texts []json.RawMessage
	err := json.Unmarshal(list, &texts)
	for i, text := range texts {
		s.keep(s.removed()+uint64(i)+1, text)
	}
	return err
}
