package session_test

import (
	"testing"

	"github.com/coterie-go/coterie/internal/workload"
)

// One operation is a read at a primary that has the session's last write.
func BenchmarkRead(b *testing.B) {
	read := workload.SessionReader(b, workload.SessionPrimary(b), []byte("value"))
	b.ReportAllocs()
	for b.Loop() {
		workload.Check(b, read())
	}
}
