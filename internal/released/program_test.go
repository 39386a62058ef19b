package released

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit"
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

// Node d is down, so each commit needs the node of release 3.
func TestShortPayloadsBesideRelease3(t *testing.T) {
	program, err := filepath.Abs("testdata/narrow/main.go")
	require.NoError(t, err)
	previous, current := build(t, sourceOf(t, 3), program), build(t, today, program)
	for _, protocol := range []string{"pbft", "hotstuff", "tendermint", "broadcast"} {
		t.Run(protocol, func(t *testing.T) {
			t.Parallel()
			addresses := []string{testkit.Address(t), testkit.Address(t), testkit.Address(t), testkit.Address(t)}
			start := func(binary, id string) func(int, int) string {
				ask, _ := startProgram(t, binary, append([]string{protocol, id}, addresses...)...)
				return ask
			}
			a, old := start(current, "a"), start(previous, "c")
			start(current, "b")
			require.Equal(t, "<nil>", old(1, 1))
			a(1, 0)
			require.Contains(t, a(1, 20_000), "c joins no fragments")
			require.Equal(t, "<nil>", a(1, 15_000))
			require.Equal(t, "<nil>", a(40, 1000))
			old(42, 0)
		})
	}
}
