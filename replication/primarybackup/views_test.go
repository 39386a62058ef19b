package primarybackup

import (
	"bytes"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func apply(t *testing.T, s *Views, c Change) (reason string, v View) {
	t.Helper()
	reason, v, err := decodeResponse(s.Apply(coterie.Entry{Command: c.encode()}))
	require.NoError(t, err)
	return reason, v
}

// What could lose an acknowledged write is rejected, and changes nothing; Force takes it.
func TestViewsRejectWhatCouldLose(t *testing.T) {
	sync := View{Epoch: 3, Primary: "a", Backups: []coterie.NodeID{"b", "c"}, Learners: []coterie.NodeID{"d"}}
	semi := View{Epoch: 3, Primary: "a", Backups: []coterie.NodeID{"b", "c"}, Mode: SemiSync, Acks: 1}
	seal := func(id coterie.NodeID, epoch, index uint64) Position {
		return Position{Node: id, Epoch: epoch, Term: Term{3, 1}, Index: index}
	}
	to := func(v View, primary coterie.NodeID, backups ...coterie.NodeID) View {
		v.Epoch, v.Primary, v.Backups, v.Learners = 4, primary, backups, nil
		return v
	}
	for name, x := range map[string]struct {
		have View
		c    Change
		why  string // empty if it is accepted
	}{
		"another epoch before":      {sync, Change{Prev: 2, View: to(sync, "a", "b")}, "not 2"},
		"not a later epoch":         {sync, Change{Prev: 3, View: View{Epoch: 3, Primary: "b"}}, "not after"},
		"a learner":                 {sync, Change{Prev: 3, View: to(sync, "d"), Seals: []Position{seal("d", 4, 9)}}, "not of the group"},
		"a stranger as backup":      {sync, Change{Prev: 3, View: to(sync, "b", "d"), Seals: []Position{seal("b", 4, 9)}}, "not of the group"},
		"without its seal":          {sync, Change{Prev: 3, View: to(sync, "b", "c")}, "not sealed"},
		"by another's seal":         {sync, Change{Prev: 3, View: to(sync, "b", "c"), Seals: []Position{seal("c", 4, 9)}}, "not sealed"},
		"by a seal of before":       {sync, Change{Prev: 3, View: to(sync, "b", "c"), Seals: []Position{seal("b", 3, 9)}}, "does not count"},
		"by a seal of a later one":  {sync, Change{Prev: 3, View: to(sync, "b", "c"), Seals: []Position{seal("b", 5, 9)}}, "does not count"},
		"with less than another":    {sync, Change{Prev: 3, View: to(sync, "b", "c"), Seals: []Position{seal("b", 4, 8), seal("c", 4, 9)}}, "has more"},
		"with most":                 {sync, Change{Prev: 3, View: to(sync, "b", "c"), Seals: []Position{seal("b", 4, 9), seal("c", 4, 9)}}, ""},
		"one seal in Sync":          {sync, Change{Prev: 3, View: to(sync, "b", "c"), Seals: []Position{seal("b", 4, 9)}}, ""},
		"one seal in SemiSync":      {semi, Change{Prev: 3, View: to(semi, "b", "a", "c"), Seals: []Position{seal("b", 4, 9)}}, "2 must"},
		"one seal twice":            {semi, Change{Prev: 3, View: to(semi, "b", "a", "c"), Seals: []Position{seal("b", 4, 9), seal("b", 4, 9)}}, "2 must"},
		"two seals in SemiSync":     {semi, Change{Prev: 3, View: to(semi, "b", "a", "c"), Seals: []Position{seal("b", 4, 9), seal("c", 4, 3)}}, ""},
		"a smaller SemiSync group":  {semi, Change{Prev: 3, View: to(semi, "b", "c"), Seals: []Position{seal("b", 4, 9), seal("c", 4, 3)}}, "group changes"},
		"another mode":              {sync, Change{Prev: 3, View: View{Epoch: 4, Primary: "a", Backups: sync.Backups, Mode: Async}}, "mode changes"},
		"a new backup, unprepared":  {sync, Change{Prev: 3, View: to(sync, "a", "b", "c", "d")}, "not of the group"},
		"a new backup, prepared":    {sync, Change{Prev: 3, View: to(sync, "a", "b", "c", "d"), Prepared: true}, ""},
		"prepared by nobody":        {sync, Change{Prev: 3, View: to(sync, "d"), Prepared: true}, "not of the group"},
		"a backup less":             {sync, Change{Prev: 3, View: to(sync, "a", "b")}, ""},
		"a SemiSync backup less":    {semi, Change{Prev: 3, View: to(semi, "a", "b")}, "group changes"},
		"whatever it costs":         {sync, Change{Prev: 3, View: to(sync, "d"), Force: true}, ""},
		"the same view once more":   {sync, Change{Prev: 2, View: sync}, ""},
		"force in the wrong moment": {sync, Change{Prev: 2, View: to(sync, "d"), Force: true}, "not 2"},
	} {
		t.Run(name, func(t *testing.T) {
			s := Views{groups: map[string]View{"": x.have}}
			reason, v := apply(t, &s, x.c)
			if x.why == "" {
				require.Empty(t, reason)
				require.Equal(t, x.c.View, v)
				return
			}
			require.Contains(t, reason, x.why)
			require.Equal(t, x.have, v)
			require.Equal(t, x.have, s.groups[""])
		})
	}
}

// A snapshot is equal for equal views, and restores them.
func TestViewsSnapshot(t *testing.T) {
	var s, other Views
	for _, group := range []string{"b", "", "a"} {
		reason, _ := apply(t, &s, Change{Group: group, View: someView})
		require.Empty(t, reason)
	}
	for _, group := range []string{"a", "b", ""} {
		apply(t, &other, Change{Group: group, View: someView})
	}
	var texts [2]bytes.Buffer
	for i, x := range []*Views{&s, &other} {
		write, err := x.Snapshot()
		require.NoError(t, err)
		apply(t, x, Change{Group: "later", View: nextView}) // does not touch what was frozen
		require.NoError(t, write(&texts[i]))
	}
	require.Equal(t, texts[0].Bytes(), texts[1].Bytes())
	var back Views
	require.NoError(t, back.Restore(&texts[0]))
	require.Len(t, back.groups, 3)
	require.Error(t, back.Restore(bytes.NewReader([]byte{viewsFormat, 9})))
	require.Len(t, back.groups, 3)
}

// The numbers of each mode fit together: who acknowledged and who sealed always meet, and so do who confirmed a read
// and who sealed. The oracle looks at all sets of nodes.
func TestSetsThatMustMeetDo(t *testing.T) {
	testsize.Checks(t, 200, 5000)
	rapid.Check(t, func(t *rapid.T) {
		v := drawView(t)
		group := append([]coterie.NodeID{v.Primary}, v.Backups...)
		for writers := range 1 << len(group) {
			for sealers := range 1 << len(group) {
				if bits(sealers) < v.seals() {
					continue
				}
				if v.Mode != Async && writers&1 != 0 && bits(writers) > v.acks() {
					require.NotZero(t, writers&sealers, "a write by %b is unknown to %b in %v", writers, sealers, v)
				}
				if writers&1 != 0 && bits(writers) > v.confirms() {
					require.NotZero(t, writers&sealers, "a read confirmed by %b, a failover by %b in %v", writers, sealers, v)
				}
			}
		}
	})
}

func bits(set int) (n int) {
	for ; set > 0; set &= set - 1 {
		n++
	}
	return n
}

// held and everywhere agree with counting.
func TestHeldAgreesWithCounting(t *testing.T) {
	testsize.Checks(t, 500, 20_000)
	rapid.Check(t, func(t *rapid.T) {
		v := drawView(t)
		own := rapid.Uint64Range(0, 9).Draw(t, "own")
		has := map[coterie.NodeID]uint64{}
		for _, id := range v.Backups {
			has[id] = rapid.Uint64Range(0, 9).Draw(t, string(id))
		}
		match := func(id coterie.NodeID) uint64 { return has[id] }
		held, everywhere := uint64(0), uint64(0)
		for i := uint64(1); i <= own; i++ {
			n := 0
			for _, id := range v.Backups {
				if has[id] >= i {
					n++
				}
			}
			if n >= v.acks() {
				held = i
			}
			if n == len(v.Backups) {
				everywhere = i
			}
		}
		require.Equal(t, held, v.held(own, match), "%v %v", v, has)
		require.Equal(t, everywhere, v.everywhere(own, match), "%v %v", v, has)
	})
}

func TestViewIsPrinted(t *testing.T) {
	require.Equal(t, "no view", View{}.String())
	require.Equal(t, "epoch 3: a, backups b c, learners d, semisync 1", someView.String())
	require.Equal(t, "epoch 1: a, backups none, async", View{Epoch: 1, Primary: "a", Mode: Async}.String())
	require.Equal(t, "mode(9)", Mode(9).String())
	require.True(t, slices.IsSorted(View{Backups: []coterie.NodeID{"c", "b"}}.sorted().Backups))
}
