package consistency

import (
	"runtime/debug"
	"testing"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // the tests allocate much and keep little, so the default collects every few megabytes
	m.Run()
}
