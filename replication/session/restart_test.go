package session_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/replication/primarybackup"
	"github.com/coterie-go/coterie/replication/session"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// deployment is a group of primarybackup whose nodes keep their disks.
type deployment struct {
	t       *testing.T
	network *transport.Network
	view    primarybackup.View
	configs map[coterie.NodeID]primarybackup.Config
	nodes   map[coterie.NodeID]*primarybackup.Node
}

func deploy(t *testing.T, mode primarybackup.Mode) *deployment {
	d := &deployment{
		t, transport.NewNetwork(transport.NetworkConfig{}), primarybackup.View{Epoch: 1, Primary: "a", Backups: members[1:], Mode: mode},
		map[coterie.NodeID]primarybackup.Config{}, map[coterie.NodeID]*primarybackup.Node{},
	}
	for _, id := range members {
		d.start(primarybackup.Config{ID: id, Initial: d.view, Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots)})
		t.Cleanup(func() { d.stop(id) })
	}
	return d
}

func (d *deployment) start(cfg primarybackup.Config) {
	cfg.Transport, cfg.StateMachine = d.network.Join(cfg.ID), registers{}
	node, err := primarybackup.Start(cfg)
	require.NoError(d.t, err)
	d.configs[cfg.ID], d.nodes[cfg.ID] = cfg, node
}

func (d *deployment) stop(id coterie.NodeID) {
	d.nodes[id].Close()
	d.configs[id].Transport.Close()
}

func (d *deployment) promote(id coterie.NodeID) {
	d.view.Epoch, d.view.Primary = d.view.Epoch+1, id
	d.view.Backups = slices.DeleteFunc(slices.Clone(members), func(n coterie.NodeID) bool { return n == id })
	require.NoError(d.t, d.nodes[id].Install(d.t.Context(), d.view))
}

func (d *deployment) session(at coterie.NodeID, token session.Token) *session.Session {
	return open(d.t, session.Config{Store: storeOf(d.nodes[at])}, token)
}

// After each step of maintenance, all earlier tokens read on all nodes, and one of them writes.
func TestTokensSurviveRestartsSnapshotsAndNewPrimaries(t *testing.T) {
	for seed := range testsize.Seeds(t, 5, 300) {
		synctest.Test(t, func(t *testing.T) {
			ctx, rng := t.Context(), rand.New(rand.NewPCG(seed, 1))
			d := deploy(t, []primarybackup.Mode{primarybackup.Sync, primarybackup.Async}[seed%2])
			tokens := []session.Token{nil}
			for step := range 20 {
				passTime(5 * time.Second)
				s := d.session(d.view.Primary, tokens[rng.IntN(len(tokens))])
				require.NoError(t, s.Write(ctx, fmt.Sprint(step), []byte("kept")), "seed %d, step %d", seed, step)
				tokens = append(tokens, s.Token())
				passTime(time.Second)
				for i, token := range tokens[1:] {
					for _, id := range members {
						value, err := d.session(id, token).Read(ctx, fmt.Sprint(i))
						require.NoError(t, err, "seed %d, step %d, token %d at %s", seed, step, i, id)
						require.Equal(t, "kept", string(value))
					}
				}
				switch id := members[rng.IntN(len(members))]; rng.IntN(3) {
				case 0:
					d.promote(id)
				case 1:
					require.NoError(t, d.nodes[id].Snapshot(ctx))
					fallthrough
				default:
					d.stop(id)
					d.start(d.configs[id])
				}
			}
		})
	}
}
