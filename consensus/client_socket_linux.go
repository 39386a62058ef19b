package consensus

import (
	"math"
	"syscall"
	"time"
)

// tcpUserTimeout is the socket option TCP_USER_TIMEOUT, which package syscall lacks.
const tcpUserTimeout = 0x12

// limitStall returns a net.Dialer's Control. It makes the kernel end a connection whose peer takes no bytes for a time.
func limitStall(limit time.Duration) func(string, string, syscall.RawConn) error {
	return func(_, _ string, conn syscall.RawConn) error {
		return conn.Control(func(fd uintptr) {
			// A kernel without the option leaves a dead connection to the timeout of the attempt.
			_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpUserTimeout, int(min(limit.Milliseconds(), math.MaxInt32)))
		})
	}
}
