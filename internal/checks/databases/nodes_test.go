package databases

import (
	"context"
	"database/sql"
	"io"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/twophase"
	"github.com/coterie-go/coterie/txn/twophase/sqltxn"
)

// services are two Nodes, each with one database.
type services struct {
	coordinator  *twophase.Node
	participants map[string]*sqltxn.Participant
	resources    []io.Closer
}

var bothNodes = []coterie.NodeID{"east", "west"}

func (w *world) startServices(dir string) *services {
	s := &services{participants: map[string]*sqltxn.Participant{}}
	network := transport.NewNetwork(transport.NetworkConfig{})
	for _, name := range both {
		c := w.openConfig(sqltxn.Config{Dir: filepath.Join(dir, name), Databases: map[string]*sql.DB{name: w.pools[name]}})
		journal, err := wal.Open(wal.Config{Dir: filepath.Join(dir, name+"-node")})
		require.NoError(w, err)
		s.participants[name], err = c.Participant(name)
		require.NoError(w, err)
		link := network.Join(coterie.NodeID(name))
		s.coordinator, err = twophase.Start(twophase.Config{
			ID: link.LocalID(), Peers: twophase.NewPeers(bothNodes...), Transport: link, Journal: journal, Resource: s.participants[name],
		})
		require.NoError(w, err)
		s.resources = append(s.resources, s.coordinator, c, journal, link)
	}
	w.Cleanup(s.stop)
	return s
}

func (s *services) stop() {
	for _, r := range s.resources {
		r.Close()
	}
}

func (s *services) run(ctx context.Context, f work) error {
	return s.coordinator.RunVisible(ctx, bothNodes, func(ctx context.Context, id txn.ID) (err error) {
		tx := map[string]*sql.Tx{}
		for _, name := range both {
			if tx[name], err = s.participants[name].Join(ctx, id); err != nil {
				return err
			}
		}
		return f(ctx, tx)
	})
}

func TestNodesCommitThroughARestartAndASecondInstance(t *testing.T) {
	atEachServer(t, func(w *world, c *sqltxn.Coordinator, name string) {
		dir := w.TempDir()
		s := w.startServices(dir)
		require.NoError(w, s.run(w.ctx(), insert("first")))
		require.Len(w, w.transfers(name), 1)

		deliver := w.latePrepare(name)
		require.ErrorIs(w, s.run(w.ctx(), insert("late")), txn.ErrAborted)
		deliver()
		w.endsWith("first")

		ctx, cancel := context.WithCancel(w.ctx())
		defer cancel()
		w.proxies[name].at("COMMIT", func(caught) { w.proxies[name].down.Store(true); cancel() })
		require.ErrorIs(w, s.run(ctx, insert("stranded")), txn.ErrNotVisible)
		s.stop()
		w.proxies[name].down.Store(false)
		require.NoError(w, w.startServices(w.TempDir()).run(w.ctx(), insert("second")))
		stranger, err := c.Participant(name)
		require.NoError(w, err)
		require.ErrorContains(w, stranger.Commit(w.ctx(), "west/1/3"), "another Config.Dir")
		w.startServices(dir)
		w.endsWith("first", "stranded", "second")
	})
}

func TestNodeReleasesABranchWithoutAVote(t *testing.T) {
	atEachServer(t, func(w *world, _ *sqltxn.Coordinator, name string) {
		const id, odd = "west/1/99", `o'reilly \ ü/1/1`
		dir := w.TempDir()
		s := w.startServices(dir)
		p := s.participants[name]
		require.NoError(w, s.run(w.ctx(), insert("first")))
		require.ErrorIs(w, second(p.Prepare(w.ctx(), id)), txn.ErrUnknown)
		require.ErrorIs(w, second(p.Join(w.ctx(), odd+odd+odd)), coterie.ErrTooLarge)
		require.NoError(w, second(p.Join(w.ctx(), odd)))
		require.NoError(w, second(p.Prepare(w.ctx(), odd)))
		require.NoError(w, p.Abort(w.ctx(), odd))
		tx, err := p.Join(w.ctx(), id)
		require.NoError(w, err)
		require.NoError(w, second(tx.Exec("DELETE FROM transfers")))
		require.NoError(w, second(p.Prepare(w.ctx(), id)))
		s.stop()
		require.Len(w, w.prepared(), 1)

		p = w.startServices(dir).participants[name]
		w.endsWith("first")
		require.ErrorIs(w, second(p.Join(w.ctx(), id)), txn.ErrUnknown)
	})
}
