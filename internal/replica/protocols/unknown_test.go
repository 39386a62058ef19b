package protocols

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// In these tests, d runs an old version of the state machine, and the other members run a new version.

const everyProtocol = "paxos " + trusting + " " + byzantine

func newVersion() *tally {
	return &tally{lenient: true, atNewer: func(s *tallyState) []byte { s.Count++; return nil }}
}

// proposeBeside commits a command through a new version, while d runs the old version.
func (g *group) proposeBeside(old *tally, command string) (current *tally) {
	g.Helper()
	current = newVersion()
	g.start("a", current)
	g.start("b", newVersion())
	g.start("c", newVersion())
	if g.Protocol == "raft" || g.Protocol == "paxos" {
		time.Sleep(2 * time.Minute) // d must not win the first election
	}
	g.start("d", old)
	time.Sleep(10 * time.Second)
	for _, id := range g.InitialMembers[:3] { // only the leader of raft and paxos takes the command
		if _, err := once(g.members[id].Propose, command); err == nil {
			break
		}
	}
	time.Sleep(10 * time.Second)
	return current
}

// countOf stops a member, so that the test may read its state.
func (g *group) countOf(id coterie.NodeID, machine *tally) int {
	g.Helper()
	require.NoError(g, g.members[id].Err())
	g.crash(id)
	return machine.state.Count
}

func TestOldReplicaThatSkipsACommandDivergesSilently(t *testing.T) {
	for name, result := range map[string][]byte{"no result": nil, "error result": []byte("unknown command")} {
		t.Run(name, func(t *testing.T) {
			onEach(t, everyProtocol, "abcd", func(g *group) {
				old := &tally{atNewer: func(*tallyState) []byte { return result }}
				current := g.proposeBeside(old, "newer")
				require.NotRegexp(g, "level=ERROR|diverge", g.members["d"].log.String())
				require.Equal(g, 0, g.countOf("d", old))
				require.Equal(g, 1, g.countOf("a", current))
			})
		})
	}
}

func TestCheckCommandOfAnOldReplicaDoesNotProtectIt(t *testing.T) {
	onEach(t, everyProtocol, "abcd", func(g *group) {
		old := new(tally)
		g.proposeBeside(old, "bad")
		require.Equal(g, 1, g.countOf("d", old), "Apply has got the command")
	})
}

func TestFormatErrorStopsOnlyTheOldReplicaUntilItsUpgrade(t *testing.T) {
	onEach(t, everyProtocol, "abcd", func(g *group) {
		g.proposeBeside(new(tally), "newer")
		const text = "coterie: tally command has format 2; this version reads up to 1; upgrade this node"
		require.ErrorContains(g, g.members["d"].Err(), text)
		for _, id := range g.InitialMembers[:3] {
			require.NoError(g, g.members[id].Err())
		}

		_ = g.members["d"].Close() // it may repeat the error
		upgraded := newVersion()
		g.start("d", upgraded)
		time.Sleep(time.Minute)
		require.Equal(g, 1, g.countOf("d", upgraded))
	})
}

func TestOtherPanicOfApplyEndsTheProcess(t *testing.T) {
	const child = "COTERIE_TEST_PANIC"
	if os.Getenv(child) != "" {
		onEach(t, os.Getenv(child), "a", func(g *group) {
			wrapped := fmt.Errorf("wrapped: %w", &coterie.FormatError{})
			a := g.start("a", &tally{atNewer: func(*tallyState) []byte { panic(wrapped) }})
			_, err := patiently(a.Propose, "newer")
			g.Fatalf("the process has survived: %v", err)
		})
		return
	}
	for protocol := range strings.FieldsSeq(everyProtocol) {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), child+"="+protocol)
		output, err := cmd.CombinedOutput()
		require.Error(t, err, protocol)
		require.Contains(t, string(output), "panic: wrapped", protocol)
	}
}
