package protocols

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/host"
)

// checkedTally is a tally whose limit can travel in the log of a Byzantine group.
type checkedTally struct{ *tally }

func (m checkedTally) CheckSettle(command []byte) error {
	if limit, settles := strings.CutPrefix(string(command), "limit="); settles && limit != strconv.Itoa(m.limit) {
		return errBad
	}
	return nil
}

// One directory passes through the duties in turn, on the protocols that share the Driver with Raft.
func TestDutiesHoldOnEachCoreOfTheDriver(t *testing.T) {
	onEach(t, "paxos "+byzantine, "a", func(g *group) {
		a := g.start("a", checkedTally{&tally{kind: "k", limit: 100}})
		time.Sleep(5 * time.Second)
		g.requireDistinct(g.write(a, 10))
		_, err := patiently(a.Propose, "bad")
		require.ErrorIs(g, err, errBad)
		require.NoError(g, a.Close())

		require.ErrorContains(g, g.tryStart("a", &tally{kind: "other"}), `"k" state machine`)

		g.start("a", checkedTally{&tally{kind: "k", limit: 3}})
		require.Equal(g, "10", g.read(a), "the replay takes the limit from the log")

		_, err = patiently(a.Propose, "newer")
		require.ErrorIs(g, err, coterie.ErrUnknownOutcome)
		<-a.Done()
		require.ErrorAs(g, a.Err(), new(*coterie.FormatError))
	})
}

func TestEachCoreOfTheDriverNeedsTheJournalOfItsSnapshots(t *testing.T) {
	onEach(t, "paxos "+byzantine, "a", func(g *group) {
		g.snapshotBytes = 1000
		a := g.start("a", new(tally))
		g.write(a, 10)
		require.NoError(g, a.Close())
		before := g.names(a)
		a.journal = new(host.MemoryJournal)
		require.ErrorContains(g, g.tryStart("a", new(tally)), "the log is missing")
		require.Equal(g, before, g.names(a))
	})
}

func TestPaxosSpacesSnapshotsByTheSizeOfTheState(t *testing.T) {
	onEach(t, "paxos", "a", func(g *group) {
		g.snapshotBytes = 1000
		a := g.start("a", &tally{state: tallyState{Padding: strings.Repeat("p", 30_000)}})
		g.write(a, 200)
		require.InDelta(g, 3, a.files.created.Load(), 2)
	})
}
