// Package sessionload holds the shared benchmark work of replication/session.
package sessionload

import (
	"testing"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/replication/primarybackup"
	"github.com/coterie-go/coterie/replication/session"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// register is a state machine of one value. The benchmarks write too little for a snapshot.
type register struct {
	workload.Nothing
	value []byte
}

func (r *register) Apply(e coterie.Entry) []byte { r.value = e.Command; return nil }
func (r *register) Query([]byte) ([]byte, error) { return r.value, nil }

// SessionPrimary starts a primary in memory that has no backups and keeps one value.
func SessionPrimary(b *testing.B) primarybackup.SessionStore {
	b.Helper()
	link := transport.NewNetwork(transport.NetworkConfig{}).Join("p")
	workload.Cleanup(b, link.Close)
	node, err := primarybackup.Start(primarybackup.Config{
		ID: "p", Initial: primarybackup.View{Primary: "p", MinBackups: -1}, StateMachine: new(register),
		Transport: link, Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots),
	})
	workload.Check(b, err)
	workload.Cleanup(b, node.Close)
	return primarybackup.SessionStore{
		Node: node, Command: func(_ string, value []byte) []byte { return value }, Query: func(key string) []byte { return []byte(key) },
	}
}

// SessionReader opens a session, and writes the value to "key". It returns the session's read of that key.
func SessionReader(b *testing.B, store session.Store, value []byte) func() error {
	b.Helper()
	ctx := b.Context()
	s, err := session.Open(session.Config{Store: store}, nil)
	workload.Check(b, err)
	workload.Check(b, s.Write(ctx, "key", value))
	return func() error {
		_, err := s.Read(ctx, "key")
		return err
	}
}
