package paxos

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus"
)

func TestAlphaInAStoredRunIsChecked(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	change := appendOwn(nil, &consensus.Entry{Internal: true, Command: appendMembers(nil, membersOf("a", "b"))})
	base := message{kind: kindBase, confs: []savedConf{{0, n.cfg.members()}}}
	run := message{kind: kindChosen, ballot: leaderB, first: 1, alpha: 4096, count: 1, body: change}
	journal := [][]byte{base.encode(nil), run.encode(nil)}
	require.NoError(t, replay(n.cfg, journal))
	n.cfg.Alpha = 8
	require.ErrorContains(t, replay(n.cfg, journal), "Config.Alpha is 8, but 4096")
}
