package testkit

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
)

// TB is the part of testing.TB that Address needs.
type TB interface {
	Helper()
	Fatal(args ...any)
}

var given sync.Map // ports

// Address returns a loopback address on which no server listens, or fails the test. Its port is below the ports of
// outgoing connections (32768 on Linux). Otherwise a connection could take the port while the server is stopped.
func Address(t TB) string {
	t.Helper()
	for range 1000 {
		port := 10_000 + rand.IntN(22_000)
		if _, taken := given.LoadOrStore(port, true); taken {
			continue
		}
		address := fmt.Sprintf("127.0.0.1:%d", port)
		if l, err := net.Listen("tcp", address); err == nil {
			_ = l.Close()
			return address
		}
	}
	t.Fatal("testkit: no port is free")
	return ""
}
