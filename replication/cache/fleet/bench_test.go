package fleet_test

import (
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload/fleetload"
)

// One operation is a hit of 64 bytes by one of 64 callers, at the key's home or at another node over TCP on loopback.
func BenchmarkGet(b *testing.B) {
	atReader, atHome := fleetload.Fleet(b)
	b.Run("node=home", func(b *testing.B) { fleetload.ReadFleet(b, atHome) })
	b.Run("node=other", func(b *testing.B) { fleetload.ReadFleet(b, atReader) })
}
