package chain

import (
	"bytes"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// Whatever is asked of a master, epochs rise by one, every chain has nodes, its head has been in every chain since the
// last that settled, and nobody comes into a chain but a learner of one that has; a restored master decides alike.
func TestMasterKeepsToTheRules(t *testing.T) {
	testsize.Checks(t, 300, 20_000)
	rapid.Check(t, func(t *rapid.T) {
		m, err := NewMaster("a", "b", "c")
		if err != nil {
			t.Fatal(err)
		}
		whole := slices.Clone(m.view.Chain) // in every chain since the last that settled
		for range rapid.IntRange(1, 40).Draw(t, "steps") {
			d := decree{
				kind: decreeKind(rapid.IntRange(1, 4).Draw(t, "kind")), id: rapid.SampledFrom([]coterie.NodeID{"a", "b", "c", "d", "e"}).Draw(t, "id"),
				epoch: m.view.Epoch - uint64(rapid.IntRange(0, 1).Draw(t, "late")),
			}
			before := *m
			result, err := decodeResult(m.Apply(coterie.Entry{Command: d.encode()}))
			if result.View.Epoch != m.view.Epoch {
				t.Fatalf("told %v, is in %v", result.View, m.view)
			}
			if err != nil {
				if m.active != before.active || m.full != before.full || !m.view.Equal(before.view) {
					t.Fatalf("rejected, and changed: %v", err)
				}
				continue
			}
			if d.kind == decreeActivate {
				whole = slices.Clone(m.view.Chain)
				continue
			}
			if m.view.Epoch != before.view.Epoch+1 || m.active {
				t.Fatalf("%v follows %v", m.view, before.view)
			}
			whole = slices.DeleteFunc(whole, func(id coterie.NodeID) bool { return !slices.Contains(m.view.Chain, id) })
			if !slices.Contains(whole, m.view.Head()) {
				t.Fatalf("%v is headed by one that lacks something; %v do not", m.view, whole)
			}
			for _, id := range m.view.Chain {
				if !slices.Contains(before.view.Chain, id) && (!before.active || !slices.Contains(before.view.Learners, id)) {
					t.Fatalf("%q came into %v from %v", id, m.view, before.view)
				}
			}
			write, err := m.Snapshot()
			if err != nil {
				t.Fatal(err)
			}
			var b bytes.Buffer
			if err := write(&b); err != nil {
				t.Fatal(err)
			}
			again := new(Master)
			if err := again.Restore(&b); err != nil || again.full != m.full || again.active != m.active || !again.view.Equal(m.view) {
				t.Fatalf("restored as %+v, was %+v: %v", again, m, err)
			}
		}
	})
}

func TestMasterConfig(t *testing.T) {
	_, err := NewMaster()
	require.ErrorContains(t, err, "Chain is empty")
	_, err = NewMaster("a", "a")
	require.ErrorContains(t, err, "twice")
	_, err = NewMaster("")
	require.ErrorContains(t, err, "0 bytes")
}

// A node that was left out, cut off from the others but not from the master, takes them for dead: they are not.
func TestNodeOutsideTheChainAccusesNobody(t *testing.T) {
	d := Decision{View: View{Epoch: 2, Chain: []coterie.NodeID{"a", "c"}, Learners: []coterie.NodeID{"d"}}, Active: true}
	for _, id := range []coterie.NodeID{"b", "d"} {
		a := newAttendant(id, false)
		a.dead["a"], a.dead["c"] = true, true
		require.Empty(t, a.nextRequests(d), id)
	}
	a := newAttendant("a", false)
	a.dead["c"] = true
	require.Len(t, a.nextRequests(d), 1)
}
