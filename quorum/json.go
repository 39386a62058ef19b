package quorum

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

type systemJSON struct {
	Quorums string           `json:"quorums"`
	Nodes   []coterie.NodeID `json:"nodes"` // the text of Quorums omits the nodes that take part in no decision
}

// MarshalJSON returns {"quorums":"2 of (a, b, c)","nodes":["a","b","c"]}. A System with an error has no quorums, and is {}.
func (q System) MarshalJSON() ([]byte, error) {
	if len(q.impl().ids) == 0 {
		return []byte("{}"), nil
	}
	return json.Marshal(systemJSON{q.String(), q.s.ids})
}

// UnmarshalJSON sets q from the result of MarshalJSON, in which "nodes" is optional. After an error, and for null and
// {}, q is unchanged.
func (q *System) UnmarshalJSON(text []byte) error {
	var fields systemJSON
	if err := json.Unmarshal(text, &fields); err != nil {
		return fmt.Errorf(`quorum: the JSON of a System is an object such as {"quorums":"a & b"}: %w`, err)
	}
	if fields.Quorums == "" {
		return wire.SkipJSON(q, text)
	}
	read, err := Parse(fields.Quorums)
	if err != nil {
		return err
	}
	if fields.Nodes == nil {
		*q = read
		return nil
	}
	slices.Sort(fields.Nodes)
	ids := slices.Compact(fields.Nodes)
	for _, id := range read.s.ids {
		if !slices.Contains(ids, id) {
			return fmt.Errorf(`quorum: the JSON has node %q in "quorums", but not in "nodes"`, id)
		}
	}
	if err := Majority(ids...).Err(); err != nil { // it checks the ids and their number
		return err
	}
	*q = newSystem(ids, read.s.over(ids))
	return nil
}

type readWriteJSON struct {
	Read  System `json:"read,omitzero"`
	Write System `json:"write,omitzero"`
}

// MarshalJSON returns an object with the Systems "read" and "write". The zero ReadWrite is {}.
func (rw ReadWrite) MarshalJSON() ([]byte, error) {
	return json.Marshal(readWriteJSON{rw.read, rw.write})
}

// UnmarshalJSON sets rw from the result of MarshalJSON, with the errors of [NewReadWrite]. After an error, and for null and {},
// rw is unchanged.
func (rw *ReadWrite) UnmarshalJSON(text []byte) error {
	var fields readWriteJSON
	if err := json.Unmarshal(text, &fields); err != nil {
		return err
	}
	if fields == (readWriteJSON{}) {
		return wire.SkipJSON(rw, text)
	}
	read, err := NewReadWrite(fields.Read, fields.Write)
	if err == nil {
		*rw = read
	}
	return err
}
