package tcp

import (
	"errors"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport"
)

// shutOut runs the nodes a and c. It checks that shut ends their traffic at once, in both directions, and for good.
func shutOut(t *testing.T, identities [2]*transport.Identity, shut func()) {
	t.Helper()
	var got atomic.Int64
	start := new(pipes).start
	a, c := start(t, Config{ID: "a", Peers: peers("c"), TLS: identities[0]}), start(t, Config{ID: "c", Peers: peers("a"), TLS: identities[1]})
	for _, node := range []*Transport{a, c} {
		defer node.Close()
		node.Receive(func(coterie.NodeID, []byte) { got.Add(1) })
	}
	exchange := func() {
		require.NoError(t, errors.Join(a.Send("c", nil), c.Send("a", nil)))
		time.Sleep(20 * time.Second)
		require.EqualValues(t, 2, got.Load())
	}
	exchange()
	shut()
	synctest.Wait()
	require.Zero(t, a.Metrics().Connected+c.Metrics().Connected)
	require.EqualValues(t, 2, a.Metrics().BadCertificates)
	exchange()
}

func TestARevokedNodeLosesItsConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := mustCA(t)
		a, c := mustIdentity(t, ca, "a"), mustIdentity(t, ca, "c")
		shutOut(t, [2]*transport.Identity{a, c}, func() {
			require.NoError(t, ca.Revoke(c))
			require.NoError(t, a.Renew(mustIdentity(t, ca, "a")))
		})
	})
}

func TestAListPastItsNextUpdateStaysInForce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pipes
		var log journal
		ca := mustCA(t)
		revoked := mustIdentity(t, ca, "c")
		require.NoError(t, ca.Revoke(revoked))
		a := p.start(t, Config{ID: "a", Peers: peers("b", "c"), TLS: mustIdentity(t, ca, "a"), Log: log.logger()})
		defer a.Close()
		got := make(chan coterie.NodeID, 2)
		a.Receive(func(from coterie.NodeID, _ []byte) { got <- from })
		time.Sleep(9 * 24 * time.Hour)
		require.Equal(t, 2, strings.Count(log.String(), "past its next update"))
		for id, identity := range map[coterie.NodeID]*transport.Identity{"b": mustIdentity(t, ca, "b"), "c": revoked} {
			node := p.start(t, Config{ID: id, Peers: peers("a"), TLS: identity})
			defer node.Close()
			require.NoError(t, node.Send("a", nil))
		}
		time.Sleep(20 * time.Second)
		require.Len(t, got, 1)
		require.EqualValues(t, "b", <-got)
	})
}

// TestProcedureShutOutANode runs the commands of docs/operations.md.
func TestProcedureShutOutANode(t *testing.T) {
	testsize.Long(t)
	if _, err := exec.LookPath("openssl"); err != nil {
		t.Skip("needs openssl")
	}
	page, err := os.ReadFile("../../docs/operations.md")
	require.NoError(t, err)
	dir, now := t.TempDir()+"/", time.Now()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(now) + time.Hour) // openssl has the real time
		run := func(heading, node string) {
			commands := regexp.MustCompile("(?s)\n## " + heading + "\n.*?```sh\n(.*?)```").FindSubmatch(page)[1]
			cmd := exec.Command("sh", "-euc", strings.ReplaceAll(string(commands), "c.pem", node+".pem"))
			cmd.Dir = dir
			out, err := cmd.CombinedOutput()
			require.NoError(t, err, string(out))
		}
		open := func(id string) *transport.Identity {
			identity, err := transport.LoadIdentity(dir+id+".pem", dir+id+"-key.pem", dir+"roots.pem")
			require.NoError(t, err)
			return identity
		}
		run("Make certificates", "")
		a := open("a")
		go func() {
			_ = transport.WatchIdentity(t.Context(), a, transport.WatchConfig{CertFile: dir + "a.pem", KeyFile: dir + "a-key.pem", RootsFile: dir + "roots.pem"})
		}()
		run("Shut out a node", "b")
		first := open("a")
		shutOut(t, [2]*transport.Identity{a, open("c")}, func() {
			run("Shut out a node", "c")
			time.Sleep(2 * time.Second)
		})
		require.ErrorContains(t, a.Renew(first), "older than the current list 2")
	})
}
