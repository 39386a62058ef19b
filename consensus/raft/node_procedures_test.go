package raft_test

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/replicatest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport"
)

// The tests of this file run the procedures of docs/operations.md and docs/groups.md, each named after its heading.

func TestProcedureMakeCertificates(t *testing.T) {
	openssl, err := exec.LookPath("openssl")
	if err != nil {
		t.Skip("needs openssl")
	}
	page, err := os.ReadFile(filepath.Join("..", "..", "docs", "operations.md"))
	require.NoError(t, err)
	_, commands, found := strings.Cut(string(page), "```sh\n")
	require.True(t, found)
	commands, _, _ = strings.Cut(commands, "```")
	dir := t.TempDir()
	cmd := exec.Command("sh", "-euc", commands)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "PATH="+filepath.Dir(openssl)+":"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, string(out))
	for _, id := range []string{"a", "b", "c"} {
		identity, err := transport.LoadIdentity(filepath.Join(dir, id+".pem"), filepath.Join(dir, id+"-key.pem"), filepath.Join(dir, "roots.pem"))
		require.NoError(t, err)
		require.NoError(t, identity.Check(coterie.NodeID(id)))
	}
}

// bulky is a counter whose snapshot needs several messages.
type bulky struct{ counter }

const padding = 1 << 20 // bytes

func (b *bulky) Snapshot() (func(io.Writer) error, error) {
	write, err := b.counter.Snapshot()
	return func(w io.Writer) error {
		_, err := w.Write(make([]byte, padding))
		return cmp.Or(err, write(w))
	}, err
}

func (b *bulky) Restore(r io.Reader) error {
	_, err := io.CopyN(io.Discard, r, padding)
	return cmp.Or(err, b.counter.Restore(r))
}

// procedure runs steps on a cluster that has counted to 5. It does so twice: with a few small entries, and with more data than
// one message holds and than the log keeps.
func procedure(t *testing.T, ids []coterie.NodeID, steps func(ctx context.Context, t *testing.T, c *nodes)) {
	t.Helper()
	t.Parallel()
	for _, size := range []string{"small", "large"} {
		t.Run(size, func(t *testing.T) {
			t.Parallel()
			ctx, c := replicatest.Context(t), newNodes(t, ids...)
			if size == "large" {
				c.change = func(cfg *raft.Config) { cfg.StateMachine, cfg.TrailingEntries = &bulky{}, -1 }
			}
			for _, id := range ids {
				c.start(c.config(id, ids...))
			}
			require.Equal(t, "5", c.addOnce(ctx, 5))
			c.awaitCounted(ctx)
			if size == "large" {
				c.fill(ctx)
			}
			steps(ctx, t, c)
		})
	}
}

// fill makes a snapshot take the place of the log on every node, and writes a log of several messages behind it.
func (c *nodes) fill(ctx context.Context) {
	c.t.Helper()
	for id, n := range c.running {
		c.awaitApplied(ctx, id)
		require.NoError(c.t, n.Snapshot(ctx))
		require.Greater(c.t, n.Metrics().FirstIndex, uint64(1))
	}
	session, err := c.running["a"].NewSession(ctx)
	require.NoError(c.t, err)
	for range 2 {
		_, err := session.Propose(ctx, []byte("0"+strings.Repeat(" ", 300<<10)))
		require.NoError(c.t, err)
	}
}

var three = []coterie.NodeID{"a", "b", "c"}

// join starts a node with an empty directory that waits to be added.
func (c *nodes) join(id coterie.NodeID, members ...coterie.NodeID) {
	c.Address[id] = testkit.Address(c.t)
	cfg := c.config(id, members...)
	cfg.Join, cfg.Listen = true, c.Address[id]
	c.start(cfg)
}

func (c *nodes) addVoter(ctx context.Context, id coterie.NodeID) {
	c.admin(ctx, func(n *raft.Node) error {
		return n.AddVoter(ctx, id, c.Address[id])
	})
}

// awaitApplied waits until a node has applied all that the others have.
func (c *nodes) awaitApplied(ctx context.Context, id coterie.NodeID) {
	c.t.Helper()
	want, err := c.onLeader(ctx, func(n *raft.Node) ([]byte, error) { return n.Read(ctx, nil) })
	require.NoError(c.t, err)
	for {
		got, err := replicatest.Read(ctx, c.running[id])
		if err == nil && got == string(want) {
			return
		}
		require.NoError(c.t, ctx.Err())
		time.Sleep(time.Millisecond)
	}
}

func TestProcedureGrowAndShrink(t *testing.T) {
	procedure(t, three, func(ctx context.Context, t *testing.T, c *nodes) {
		c.join("d", "a", "b", "c")
		c.addVoter(ctx, "d")
		c.awaitApplied(ctx, "d")
		c.admin(ctx, func(n *raft.Node) error { return n.Remove(ctx, "d") })
		c.stop("d")
		require.Equal(t, "6", c.add(ctx, 1))
	})
}

func TestProcedureReplaceADeadNode(t *testing.T) {
	procedure(t, three, func(ctx context.Context, t *testing.T, c *nodes) {
		c.stop("c")
		require.NoError(t, os.RemoveAll(c.config("c", "a", "b", "c").Dir))
		cfg := c.config("c", "a", "b") // the name stays
		cfg.Join = true
		c.start(cfg)
		c.awaitApplied(ctx, "c")
		require.Equal(t, "6", c.add(ctx, 1))
		c.stop("c")
		c.join("d", "a", "b") // a new name
		c.addVoter(ctx, "d")
		c.admin(ctx, func(n *raft.Node) error { return n.Remove(ctx, "c") })
		c.stop("a")
		require.Equal(t, "7", c.add(ctx, 1))
	})
}

func TestProcedureMoveANode(t *testing.T) {
	procedure(t, three, func(ctx context.Context, t *testing.T, c *nodes) {
		c.stop("b")
		c.Address["b"] = testkit.Address(t)
		c.admin(ctx, func(n *raft.Node) error { return n.Move(ctx, "b", c.Address["b"]) })
		c.start(c.config("b", "a", "b", "c"))
		c.awaitApplied(ctx, "b")
	})
}

func TestProcedureRestoreFromACopiedDirectory(t *testing.T) {
	testsize.Long(t)
	procedure(t, three, func(ctx context.Context, t *testing.T, c *nodes) {
		c.awaitApplied(ctx, "a")
		c.stop("a")
		backup := t.TempDir()
		dir := c.config("a", "a", "b", "c").Dir
		require.NoError(t, os.CopyFS(filepath.Join(backup, "a"), os.DirFS(dir)))
		c.start(c.config("a", "a", "b", "c"))
		require.Equal(t, "105", c.add(ctx, 100)) // not in the backup
		for _, id := range []coterie.NodeID{"a", "b", "c"} {
			c.stop(id)
			require.NoError(t, os.RemoveAll(c.config(id, "a", "b", "c").Dir))
		}
		require.NoError(t, os.CopyFS(dir, os.DirFS(filepath.Join(backup, "a"))))
		a := c.start(c.config("a", "a", "b", "c"))
		require.NoError(t, a.UnsafeRecover(ctx, "a"))
		for _, id := range []coterie.NodeID{"b", "c"} {
			c.join(id, "a")
			c.addVoter(ctx, id)
		}
		require.Equal(t, "6", c.add(ctx, 1))
		c.stop("a")
		require.Equal(t, "7", c.add(ctx, 1))
	})
}

func TestProcedureRecoverFromALostMajority(t *testing.T) {
	testsize.Long(t)
	procedure(t, []coterie.NodeID{"a", "b", "c", "d", "e"}, func(ctx context.Context, t *testing.T, c *nodes) {
		c.awaitApplied(ctx, "a")
		c.awaitApplied(ctx, "b")
		for _, id := range []coterie.NodeID{"c", "d", "e"} {
			c.stop(id)
		}
		require.Eventually(t, func() bool {
			err := c.running["a"].UnsafeRecover(ctx, "a", "b")
			if errors.Is(err, raft.ErrInvalidChange) {
				err = c.running["b"].UnsafeRecover(ctx, "a", "b")
			}
			return err == nil
		}, time.Minute, 10*time.Millisecond)
		c.join("f", "a", "b")
		c.addVoter(ctx, "f")
		c.awaitApplied(ctx, "f")
		require.Equal(t, "6", c.addOnce(ctx, 1))
	})
}
