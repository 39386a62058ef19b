//go:build !race

package raft

import (
	"flag"
	"runtime/debug"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func TestMain(m *testing.M) {
	checked = true
	// Tests with real nodes wait for elections most of the time, so that more of them than processors can run at once.
	if err := flag.Set("test.parallel", "6"); err != nil {
		panic(err)
	}
	// The simulations allocate much and keep little. Benchmarks and the long form measure memory, so they keep the default.
	if flag.Parse(); flag.Lookup("test.bench").Value.String() == "" && !testsize.Soak() {
		debug.SetGCPercent(400)
	}
	m.Run()
}
