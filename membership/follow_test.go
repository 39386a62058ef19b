package membership_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/membership"
)

// scriptedGroup has the members a, b and c. At first only a is alive.
type scriptedGroup struct {
	feed    membership.Feed[[]byte]
	mu      sync.Mutex
	members []membership.Member[[]byte]
}

func newScriptedGroup() *scriptedGroup {
	return &scriptedGroup{members: []membership.Member[[]byte]{{ID: "a"}, {ID: "b", State: membership.Left}, {ID: "c", State: membership.Dead}}}
}

func (g *scriptedGroup) Members() []membership.Member[[]byte] {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.members)
}

func (g *scriptedGroup) Events() iter.Seq[membership.Event[[]byte]] { return g.feed.Events(g.Members) }

func (*scriptedGroup) Update(context.Context, []byte) error { return nil }

func (g *scriptedGroup) Watch(f func(coterie.NodeID, coterie.Liveness)) func() {
	return g.feed.Watch(g.Members, f)
}

// change sets a member's state, and waits for the effects.
func (g *scriptedGroup) change(id byte, state membership.State) {
	synctest.Wait()
	g.mu.Lock()
	g.members[id-'a'].State = state
	g.mu.Unlock()
	g.feed.Publish(membership.Event[[]byte]{Kind: membership.EventUpdate, Member: g.Members()[id-'a']})
	synctest.Wait()
}

// withAndWithoutWatch runs a test on both kinds of group. Package synctest fails it if a goroutine outlives the group.
func withAndWithoutWatch(t *testing.T, test func(*testing.T, *scriptedGroup, membership.Group)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		g := newScriptedGroup()
		test(t, g, g)
	})
	synctest.Test(t, func(t *testing.T) {
		g := newScriptedGroup()
		defer g.feed.Close()
		test(t, g, struct{ membership.Group }{g})
	})
}

// calls records the lists that a target gets.
type calls []string

func (c *calls) set(ids ...coterie.NodeID) error {
	*c = append(*c, fmt.Sprint(ids))
	clear(ids) // the target owns the slice
	return nil
}

func TestFollowPassesEachNewListOfLiveMembers(t *testing.T) {
	withAndWithoutWatch(t, func(t *testing.T, script *scriptedGroup, group membership.Group) {
		var got calls
		stop, err := membership.Follow(group, func(err error) { t.Error(err) }, got.set)
		require.NoError(t, err)
		require.Equal(t, calls{"[a]"}, got)
		script.change('c', membership.Suspect)
		script.change('b', membership.Alive)
		script.change('b', membership.Suspect)
		script.change('b', membership.Unreachable)
		stop()
		stop()
		script.change('b', membership.Alive)
		require.Equal(t, calls{"[a]", "[a c]", "[a b c]", "[a c]"}, got)
	})
}

func TestFollowIsolatesSlowAndFailingTargets(t *testing.T) {
	withAndWithoutWatch(t, func(t *testing.T, script *scriptedGroup, group membership.Group) {
		var slow, failing, healthy calls
		var reported error
		errFull, resume := errors.New("full"), make(chan struct{})
		_, err := membership.Follow(group, func(err error) { reported = err }, func(ids ...coterie.NodeID) error {
			if len(ids) > 1 {
				<-resume
			}
			return slow.set(ids...)
		}, func(ids ...coterie.NodeID) error {
			if len(ids) > 1 && reported == nil {
				return errFull
			}
			return failing.set(ids...)
		}, healthy.set)
		require.NoError(t, err)

		script.change('b', membership.Alive)
		require.ErrorIs(t, reported, errFull)
		script.change('b', membership.Suspect)
		script.change('c', membership.Alive)
		script.change('b', membership.Left)
		require.Equal(t, calls{"[a]", "[a b]", "[a b c]", "[a c]"}, healthy)
		require.Equal(t, healthy, failing)
		close(resume)
		synctest.Wait()
		require.Equal(t, calls{"[a]", "[a b]", "[a c]"}, slow)
	})
}

func TestFollowSeesAChangeDuringTheFirstCall(t *testing.T) {
	withAndWithoutWatch(t, func(t *testing.T, script *scriptedGroup, group membership.Group) {
		var got calls
		_, err := membership.Follow(group, func(err error) { t.Error(err) }, func(ids ...coterie.NodeID) error {
			if len(got) == 0 {
				script.change('b', membership.Alive)
			}
			return got.set(ids...)
		})
		require.NoError(t, err)
		synctest.Wait()
		require.Equal(t, calls{"[a]", "[a b]"}, got)
	})
}

func TestFollowReturnsTheErrorOfAFirstCall(t *testing.T) {
	withAndWithoutWatch(t, func(t *testing.T, script *scriptedGroup, group membership.Group) {
		var got calls
		_, err := membership.Follow(group, nil, got.set)
		require.ErrorContains(t, err, "onError")
		_, err = membership.Follow(group, func(err error) { t.Error(err) }, got.set, func(...coterie.NodeID) error { return coterie.ErrClosed })
		require.ErrorIs(t, err, coterie.ErrClosed)
		script.change('b', membership.Alive)
		require.Equal(t, calls{"[a]"}, got)
	})
}

func TestFollowIfFollowsTheMetadata(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type member = membership.Member[[]byte]
		g := newScriptedGroup()
		defer g.feed.Close()
		var got calls
		ready := []byte("ready")
		stop, err := membership.FollowIf(g, func(m member) bool { return m.Err == nil && bytes.Equal(m.Meta, ready) }, func(err error) { t.Error(err) }, got.set)
		require.NoError(t, err)
		defer stop()
		for i, step := range []struct {
			b    member
			want string
		}{
			{member{Err: membership.ErrPending}, "[]"},
			{member{Meta: ready}, "[b]"},
			{member{Err: membership.ErrPending}, "[b]"},
			{member{Err: membership.ErrPending, State: membership.Suspect}, "[b]"},
			{member{Meta: []byte("stopping")}, "[]"},
			{member{Meta: ready}, "[b]"},
			{member{Err: membership.ErrPending, Life: 1}, "[]"},
			{member{Meta: ready, State: membership.Unreachable}, "[]"},
		} {
			synctest.Wait()
			step.b.ID = "b"
			step.b.Incarnation = uint64(i + 1)
			g.members[1] = step.b
			g.change('b', step.b.State)
			require.Equal(t, step.want, got[len(got)-1], "step %d", i)
		}
		require.Len(t, got, 5, "an unchanged list causes no call")
	})
}
