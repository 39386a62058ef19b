package session_test

import (
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/sessionload"
)

// One operation is a read at a primary that has the session's last write.
func BenchmarkRead(b *testing.B) {
	read := sessionload.SessionReader(b, sessionload.SessionPrimary(b), []byte("value"))
	b.ReportAllocs()
	for b.Loop() {
		workload.Check(b, read())
	}
}
