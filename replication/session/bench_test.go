package session_test

import (
	"testing"

	"github.com/coterie-go/coterie/internal/workload"
	"github.com/coterie-go/coterie/replication/primarybackup"
	"github.com/coterie-go/coterie/replication/session"
	"github.com/coterie-go/coterie/transport/host"
)

// One operation is a read at a primary that has the session's last write.
func BenchmarkRead(b *testing.B) {
	node, err := primarybackup.Start(primarybackup.Config{
		ID: "p", Initial: primarybackup.View{Primary: "p", MinBackups: -1}, StateMachine: workload.Nothing{},
		Transport: workload.GroupNetwork().Join("p"), Journal: &host.MemoryJournal{}, Snapshots: &host.MemorySnapshots{},
	})
	workload.Check(b, err)
	workload.Cleanup(b, node.Close)
	s, err := session.Open(session.Config{Store: primarybackup.SessionStore{
		Node: node, Command: func(_ string, value []byte) []byte { return value }, Query: func(key string) []byte { return []byte(key) },
	}}, nil)
	workload.Check(b, err)
	workload.Check(b, s.Write(b.Context(), "key", []byte("value")))
	b.ReportAllocs()
	for b.Loop() {
		_, err := s.Read(b.Context(), "key")
		workload.Check(b, err)
	}
}
