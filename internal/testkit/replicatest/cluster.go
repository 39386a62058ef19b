// Package replicatest holds the parts that tests of whole Nodes share: clusters in memory and on loopback TCP, and a faulty journal.
// It imports no protocol, so the internal tests of each protocol can use it. Simulations use consensus/internal/swarmtest.
package replicatest

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
)

// Group is the environment of a cluster in memory and in virtual time.
type Group struct {
	*testing.T
	Protocol       string
	InitialMembers []coterie.NodeID
	Network        *transport.Network
}

// OnEach runs a test for each word of protocols. Each letter of initialMembers names a node. The test starts the nodes.
func OnEach(t *testing.T, protocols, initialMembers string, test func(Group)) {
	t.Helper()
	for protocol := range strings.FieldsSeq(protocols) {
		t.Run(protocol, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := Group{T: t, Protocol: protocol, Network: transport.NewNetwork(transport.NetworkConfig{})}
				for _, letter := range initialMembers {
					g.InitialMembers = append(g.InitialMembers, coterie.NodeID(letter))
				}
				test(g)
			})
		})
	}
}

// Voters returns the initial members, without addresses.
func (g *Group) Voters() map[coterie.NodeID]string {
	voters := map[coterie.NodeID]string{}
	for _, id := range g.InitialMembers {
		voters[id] = ""
	}
	return voters
}

// Loopback is the environment of a cluster on loopback TCP, with TLS and real disks.
type Loopback struct {
	CA      *transport.ThrowawayCA
	Address map[coterie.NodeID]string

	t    *testing.T
	root string
}

// NewLoopback gives each node a free address.
func NewLoopback(t *testing.T, ids ...coterie.NodeID) *Loopback {
	t.Helper()
	ca, err := transport.NewThrowawayCA()
	require.NoError(t, err)
	l := &Loopback{CA: ca, Address: map[coterie.NodeID]string{}, t: t, root: t.TempDir()}
	for _, id := range ids {
		l.Address[id] = testkit.Address(t)
	}
	return l
}

// Dir returns the path of a node's directory.
func (l *Loopback) Dir(id coterie.NodeID) string { return filepath.Join(l.root, string(id)) }

// TLS returns a new certificate for a node.
func (l *Loopback) TLS(id coterie.NodeID) *transport.Identity {
	l.t.Helper()
	identity, err := l.CA.Identity(id)
	require.NoError(l.t, err)
	return identity
}

// Voters returns the current addresses of some nodes.
func (l *Loopback) Voters(ids ...coterie.NodeID) map[coterie.NodeID]string {
	voters := map[coterie.NodeID]string{}
	for _, id := range ids {
		voters[id] = l.Address[id]
	}
	return voters
}

// Context ends after a minute, or with the test.
func Context(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// Read asks a node the empty query. It retries while the node knows no leader, because a busy machine can depose the leader.
func Read(ctx context.Context, node coterie.Replica) (string, error) {
	for {
		result, err := node.Read(ctx, nil)
		if !errors.Is(err, coterie.ErrNotLeader) || ctx.Err() != nil {
			return string(result), err
		}
		time.Sleep(5 * time.Millisecond)
	}
}
