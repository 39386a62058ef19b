package session_test

import (
	"testing"

	"github.com/coterie-go/coterie/internal/workload"
	"github.com/coterie-go/coterie/internal/workload/stores"
)

// One operation is a read at a primary that has the session's last write.
func BenchmarkRead(b *testing.B) {
	read := stores.SessionReader(b, stores.SessionPrimary(b), []byte("value"))
	b.ReportAllocs()
	for b.Loop() {
		workload.Check(b, read())
	}
}
