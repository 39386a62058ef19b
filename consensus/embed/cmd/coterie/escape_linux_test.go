package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"
)

// openTerminal returns a new pseudo-terminal, and the reader of its screen.
func openTerminal(t *testing.T) (device *os.File, screen io.Reader) {
	t.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Skip("no pseudo-terminals:", err)
	}
	t.Cleanup(func() { master.Close() })
	var locked, number uint32
	for request, argument := range map[uintptr]*uint32{syscall.TIOCSPTLCK: &locked, syscall.TIOCGPTN: &number} {
		_, _, errno := syscall.Syscall(syscall.SYS_IOCTL, master.Fd(), request, uintptr(unsafe.Pointer(argument)))
		require.Zero(t, errno)
	}
	device, err = os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	require.NoError(t, err)
	t.Cleanup(func() { device.Close() })
	return device, master
}

func TestJSONOnATerminalIsEscapedAndKeepsItsMeaning(t *testing.T) {
	device, screen := openTerminal(t)
	require.Zero(t, execute(&run{ctx: t.Context(), words: []string{"get", "k", "-json", "-url", serveOddNames(t)}, out: device, log: io.Discard}))
	line, err := bufio.NewReader(screen).ReadString('\n')
	require.NoError(t, err)
	assertHarmless(t, strings.TrimSpace(line))
	require.Equal(t, pair{oddName, oddName}, decode[pair](t, line))
}
