package twophase_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/twophase"
)

// hangingResource blocks in one method.
type hangingResource struct {
	method string
	block  func()
}

func (r hangingResource) enter(method string) error {
	if method == r.method {
		r.block()
	}
	return nil
}

func (r hangingResource) Prepare(context.Context, txn.ID) (txn.Vote, error) {
	return txn.Yes, r.enter("Prepare")
}
func (r hangingResource) Commit(context.Context, txn.ID) error       { return r.enter("Commit") }
func (r hangingResource) Abort(context.Context, txn.ID) error        { return r.enter("Abort") }
func (r hangingResource) Prepared(context.Context) ([]txn.ID, error) { return nil, r.enter("Prepared") }

func TestAHangingResourceIsLogged(t *testing.T) {
	for _, method := range []string{"Prepare", "Commit", "Abort", "Prepared"} {
		testkit.Overdue(t, "callback="+method+` node=a id=\S+`, func(t *testing.T, block func()) {
			node, err := twophase.Start(twophase.Config{
				ID: "a", Peers: twophase.NewPeers("a"), Transport: transport.NewNetwork(transport.NetworkConfig{}).Join("a"),
				Journal: new(host.MemoryJournal), Resource: hangingResource{method, block},
			})
			require.NoError(t, err)
			defer node.Close()
			_ = node.Run(t.Context(), []coterie.NodeID{"a"}, func(context.Context, txn.ID) error {
				if method == "Abort" {
					return context.Canceled
				}
				return nil
			})
			time.Sleep(15 * time.Minute)
		})
	}
}
