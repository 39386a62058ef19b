package main

import (
	"net/http"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// oldBank is the state of version 1, which lacks the field Frozen.
type oldBank struct {
	Balances map[string]int64 `json:",omitzero"`
}

// oldSpec is version 1, which lacks Freeze and ListFrozen.
func oldSpec() *Spec[oldBank] {
	spec := &Spec[oldBank]{Errors: []error{ErrInvalid, ErrNoAccount, ErrFunds, ErrOverflow}}
	Command(spec, "deposit", 1, onOldBank((*Bank).deposit))
	Command(spec, "transfer", 1, onOldBank((*Bank).transfer))
	Query(spec, "balance", 1, func(b *oldBank, account string) (int64, error) {
		return (&Bank{Balances: b.Balances}).balance(account)
	})
	return spec
}

func onOldBank[In any](apply func(*Bank, coterie.Entry, In) (int64, error)) func(*oldBank, coterie.Entry, In) (int64, error) {
	return func(old *oldBank, entry coterie.Entry, in In) (int64, error) {
		b := &Bank{Balances: old.Balances}
		out, err := apply(b, entry, in)
		old.Balances = b.Balances
		return out, err
	}
}

func TestDeployNodeByNodeUnderLoad(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.startAll(oldSpec())
	writes := c.startLoad()
	deploy := func(id coterie.NodeID, v version) {
		writes.pause(id)
		require.NoError(t, c.nodes[id].stop())
		writes.waitForWrites()
		c.start(id, v)
		c.waitReady(id)
		writes.resume(id)
		writes.waitForWrites()
	}

	deploy("a", bankSpec)
	require.NotEqual(t, coterie.NodeID("a"), c.leader(), "the new command must go through a new follower to an old leader")
	expectNotYet(c)
	deploy("b", bankSpec)

	// The old version starts on a snapshot of the new version, and on a log with the new command behind that snapshot.
	require.NoError(t, c.nodes["a"].node.Snapshot(c.ctx))
	if c.leader() != "b" {
		require.NoError(t, c.nodes[c.leader()].node.TransferLeadership(c.ctx, "b"))
	}
	expectNotYet(c)
	deploy("a", oldSpec())

	deploy("a", bankSpec)
	deploy("c", bankSpec)
	writes.finish()
	for _, id := range ids {
		status, text := c.send(id, "PUT /frozen/"+string(id), "")
		assert.Equal(t, http.StatusOK, status, text)
	}
	for _, id := range ids {
		c.expect(id, "GET /frozen", "", `["a","b","c"]`)
	}
}

// expectNotYet wants the same rejection of the new command and the new query at old and new nodes.
func expectNotYet(c *cluster) {
	var calls sync.WaitGroup
	for _, id := range ids {
		for route, name := range map[string]string{"PUT /frozen/a": "freeze", "GET /frozen": "list-frozen"} {
			calls.Go(func() {
				status, text := c.send(id, route, "")
				assert.Equal(c.t, http.StatusServiceUnavailable, status)
				assert.Equal(c.t, `not yet available: "`+name+`" needs version 2 on all members`, text)
			})
		}
	}
	calls.Wait()
}

func TestFirstCommandOfNewClusterMayHaveTheNewVersion(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	for _, id := range ids {
		c.start(id, bankSpec)
	}
	_, err := Freeze(c.ctx, c.nodes["a"].proposer, "nobody")
	assert.ErrorIs(t, err, ErrNoAccount)
}

func TestOldVersionStopsAfterTheSwitch(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.startAll(bankSpec)
	for _, id := range ids {
		c.expect(id, "GET /frozen", "", "[]")
	}
	require.NoError(t, c.nodes["b"].node.Snapshot(c.ctx))

	for _, id := range []coterie.NodeID{"a", "b"} { // a finds the switch in its log, and b in its snapshot
		require.NoError(t, c.nodes[id].stop())
		err := c.tryStart(id, oldSpec())
		if err == nil {
			c.eventually(func() bool { return c.nodes[id].stopping.Load() }, "node %s does not shut down", id)
			err = c.nodes[id].stop()
		}
		assert.ErrorContains(t, err, "the cluster has switched to version 2, and this program has version 1; upgrade this node")

		c.start(id, bankSpec)
		c.expect(id, "GET /frozen", "", "[]")
	}
}
