package paxos

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
)

// heir returns the leader of a cluster without an identity. It has proposed again a change in slot 2, which decides from slot 6.
func heir(t *testing.T) *lone {
	t.Helper()
	n := newLone(t, "a", "b", "c")
	n.cfg.Alpha = 4
	n.legacy()
	change := changeTo("a", "b")
	n.receive("b", message{kind: kindAccept, ballot: leaderB, first: 2, count: 1, body: appendOwn(nil, &change)})
	n.wins("b")
	return n
}

func TestReconfigureIsBusyUntilAnInheritedChangeIsInForce(t *testing.T) {
	n := heir(t)
	for _, slots := range []span{{2, 2}, {3, 5}} {
		n.events = nil
		n.reconfigure(1, "a")
		require.Equal(t, []Done{{ID: 1, Err: ErrBusy}}, emitted[Done](n.events))
		n.echo("b", slots)
	}
	n.events = nil
	n.reconfigure(1, "a")
	require.Empty(t, emitted[Done](n.events))
}

func TestLeaderProposesOneIdentityAfterAnInheritedChange(t *testing.T) {
	n := heir(t)
	for _, last := range []uint64{2, 5, 6} {
		n.pass(3 * beatTime)
		require.Equal(t, last, n.Metrics().LastSlot)
		n.echo("b", span{2, last})
	}
	require.NotEqual(t, "none", n.Metrics().Cluster)
}

func TestReadsGoOnDuringAChange(t *testing.T) {
	n := heir(t)
	n.echo("b", span{2, 2})
	n.reads()
	n.echo("b")
	require.True(t, n.hasRead())
}

func TestRemovedLeaderCompletesTheChangeOfItsPredecessorAndResigns(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.cfg.Alpha = 4
	n.boot()
	n.teach(changeTo("b", "c"))
	b := n.wins("b", "c")
	n.submit("x")
	n.echo("b", span{2, 4})
	require.EqualValues(t, 4, n.Metrics().Chosen, "the leader's own vote does not count in slot 5")
	for _, id := range []coterie.NodeID{"b", "c"} {
		require.True(t, n.Metrics().Leads)
		n.receive(id, message{kind: kindAccepted, ballot: b, chosen: 4})
	}
	require.False(t, n.Metrics().Leads)
}

func TestChosenSlotsAreSavedOnlyWhenAChangeComesIntoForce(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.cfg.Alpha = 4
	n.boot()
	n.teach(changeTo("a", "b"))
	for i, saves := range []bool{false, false, true} {
		slot := uint64(i + 2)
		n.receive("b", acceptOf(leaderB, slot, "x"))
		saved := len(n.journal)
		n.receive("b", heartbeatOf(leaderB, slot))
		require.Equal(t, saves, len(n.journal) > saved, "slot %d", slot)
	}
}

// identityOf is the value of an identity.
func identityOf(group greeting.ID, members ...coterie.NodeID) consensus.Entry {
	b := wire.AppendUvarint(wire.AppendUint64([]byte{0}, uint64(group)), 4096)
	return consensus.Entry{Internal: true, Command: appendMembers(append(b, 0), membersOf(members...))}
}

func TestMalformedMembersAndIdentitiesAreSkipped(t *testing.T) {
	for name, command := range map[string][]byte{
		"no members":               changeTo().Command,
		"identity 0":               identityOf(0, "a", "b").Command,
		"identity without members": identityOf(cluster).Command,
		"identity behind members":  append(changeTo("a").Command, identityOf(cluster, "a").Command[1:]...),
	} {
		n := newLone(t, "a", "b", "c")
		n.legacy()
		n.teach(consensus.Entry{Internal: true, Command: command})
		m := n.Metrics()
		require.EqualValues(t, 2, m.Chosen, name)
		require.Equal(t, membersOf("a", "b", "c"), m.Members, name)
		require.Equal(t, "none", m.Cluster, name)
	}
}
