package released

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// startProgram starts a program that responds to each line of two numbers with one line.
func startProgram(t *testing.T, binary string, args ...string) (ask func(int, int) string, kill func()) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	kill = func() {
		cancel()
		_ = cmd.Wait() // it was killed
	}
	t.Cleanup(kill)
	responses := bufio.NewScanner(out)
	return func(count, bytes int) string {
		_, err := fmt.Fprintln(in, count, bytes)
		require.NoError(t, err)
		require.True(t, responses.Scan(), "%v gives no response to %d %d", args, count, bytes)
		return responses.Text()
	}, kill
}
