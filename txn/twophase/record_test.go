package twophase

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/txn"
)

// journaled is the core of participant p with its journal.
type journaled struct {
	*Core
	t           *testing.T
	journal     [][]byte
	checkpoints int
}

func newJournaled(t *testing.T) *journaled {
	t.Helper()
	p := &journaled{t: t}
	p.restart()
	return p
}

// sync ends a batch and saves its records.
func (p *journaled) sync() {
	r := p.Ready()
	p.journal = append(p.journal, r.Save...)
	if r.Keep > 0 {
		p.journal = p.journal[len(p.journal)-r.Keep:]
		p.checkpoints++
	}
}

func (p *journaled) restart() {
	p.t.Helper()
	var err error
	p.Core, err = NewCore(Config{ID: "p"})
	require.NoError(p.t, err)
	for _, record := range p.journal {
		require.NoError(p.t, p.Replay(record))
	}
	p.Tick(testEpoch)
	p.sync()
}

// rejectForPeer lets q ask for the outcome of work on which p has not voted.
func (p *journaled) rejectForPeer(id txn.ID) {
	p.t.Helper()
	require.NoError(p.t, p.Enlist(testEpoch, id))
	require.NoError(p.t, tell(p.Core, "q", message{kind: kindInquire, id: id, peer: true}))
	p.sync()
}

// The second restart finds the rejection only in the checkpoint of the first.
func TestRejectionSurvivesACheckpoint(t *testing.T) {
	p := newJournaled(t)
	p.rejectForPeer("c/1/1")
	p.restart()
	p.restart()
	askForVote(t, p.Core, "c/1/1")
	require.Equal(t, "0 saved, c: Vote c/1/1 no", effects(p.Core))
}

func TestFinishedRejectionDoesNotReturnAfterARestart(t *testing.T) {
	p := newJournaled(t)
	p.rejectForPeer("c/1/1")
	decide(t, p.Core, "c/1/1", aborted)
	require.NoError(t, p.Settled(testEpoch, "c/1/1"))
	p.rejectForPeer("c/1/2") // a forced write
	p.restart()
	require.Equal(t, []Unfinished{{ID: "c/1/2", Coordinator: "c", Phase: Refused}}, p.Status().Taking)
}

func TestEachCheckpointStartsTheCountOfRecordsAgain(t *testing.T) {
	p := newJournaled(t)
	var seq uint64
	write := func(records int) {
		for range records / 2 {
			seq++
			id := makeID("c", position{1, seq})
			commitAt(t, p.Core, id)
			p.sync()
		}
	}
	write(checkpointAfter * 3 / 4)
	p.restart()
	p.checkpoints = 0
	write(checkpointAfter * 3 / 4)
	require.Zero(t, p.checkpoints)
	write(checkpointAfter / 2)
	require.Equal(t, 1, p.checkpoints)
}

func TestCheckpointKeepsTheTimesOfEachRole(t *testing.T) {
	timed := []openTxn{{id: "c/1/1", members: []coterie.NodeID{"c"}, time: 7}}
	for _, rec := range []record{{committed: timed}, {prepared: timed}} {
		rec.kind, rec.node, rec.epoch = recordCheckpoint, "c", 1
		got, err := decodeRecord(rec.encode())
		require.NoError(t, err)
		require.Equal(t, timed, append(got.committed, got.prepared...))
	}
}
