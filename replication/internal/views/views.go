// Package views holds the code that the masters of chain, primarybackup and cache/fleet share. A master is a state
// machine that decides on numbered lists of nodes, the views. The rules for the next view stay with each protocol.
package views

import (
	"fmt"
	"io"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// MaxIDBytes is the length of the longest node id that CheckNodes accepts.
const MaxIDBytes = 255

// CheckNodes returns an error if the list is longer than limit, or if an id is empty, too long or repeated.
func CheckNodes(nodes []coterie.NodeID, limit int) error {
	if len(nodes) > limit {
		return fmt.Errorf("it has %d nodes, over %d", len(nodes), limit)
	}
	for i, id := range nodes {
		switch {
		case id == "" || len(id) > MaxIDBytes:
			return fmt.Errorf("a node id of %d bytes is not within 1 and %d", len(id), MaxIDBytes)
		case slices.Contains(nodes[:i], id):
			return fmt.Errorf("it names %q twice", id)
		}
	}
	return nil
}

// AppendNodes appends the number of nodes and their ids.
func AppendNodes(b []byte, nodes []coterie.NodeID) []byte {
	b = wire.AppendUvarint(b, uint64(len(nodes)))
	for _, id := range nodes {
		b = wire.AppendString(b, id)
	}
	return b
}

// ReadNodes reads the ids that AppendNodes wrote. The caller has read their count. A count over limit fails the Reader.
func ReadNodes(r *wire.Reader, count, limit int) []coterie.NodeID {
	if count > limit {
		r.Fail("%d nodes", count)
	}
	if count == 0 || r.Err() != nil {
		return nil
	}
	nodes := make([]coterie.NodeID, count)
	for i := range nodes {
		nodes[i] = coterie.NodeID(r.String())
	}
	return nodes
}

// Snapshot returns the write function of a coterie.StateMachine whose state is already encoded.
func Snapshot(state []byte) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write(state)
		return err
	}
}
