//go:build linux

package trial_test

import (
	"fmt"
	"io"
	"os"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/examples/trial"
)

// TestMain lets the test binary be the child, which copies its input to its output.
func TestMain(m *testing.M) {
	if slices.Contains(os.Args, "-echo") {
		io.Copy(os.Stdout, os.Stdin)
		return
	}
	if trial.IsNode() {
		trial.Program{Grows: true, Serve: reportFaults}.Main()
		return
	}
	m.Run()
}

func TestProcess(t *testing.T) {
	lines := make(chan string, 1)
	p, err := trial.Start(t.Context(), os.Stderr, func(line string) { lines <- line }, "-echo")
	require.NoError(t, err)
	fmt.Fprintln(p.Input, "started")
	require.Equal(t, "started", <-lines)

	require.NoError(t, p.Freeze())
	var status syscall.WaitStatus
	_, err = syscall.Wait4(p.Pid, &status, syscall.WUNTRACED, nil) // it returns when the child has stopped
	require.NoError(t, err)
	require.True(t, status.Stopped())
	fmt.Fprintln(p.Input, "thawed")
	require.Empty(t, lines)
	require.NoError(t, p.Thaw())
	require.Equal(t, "thawed", <-lines)

	p.Kill()
	require.ErrorContains(t, p.Wait(), "killed")
}
