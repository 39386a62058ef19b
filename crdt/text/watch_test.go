package text

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/testkit/habittest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// document is a text with its History.
type document struct {
	*History
	id id
}

func newDocument(by id) document { return document{NewHistory(&Text{}, by), by} }

// drawCall returns a call that changes a document with n characters. The call returns the delta of a local edit.
func drawCall(t *rapid.T, n int, remote []Delta) func(document) (Delta, error) {
	pos := rapid.IntRange(0, n).Draw(t, "pos")
	size := rapid.IntRange(0, n-pos).Draw(t, "size")
	s := rapid.StringOfN(rapid.RuneFrom([]rune("abä😀")), 1, 4, -1).Draw(t, "s")
	calls := []func(document) (Delta, error){
		func(x document) (Delta, error) { return x.text.Insert(x.id, pos, s) },
		func(x document) (Delta, error) { return x.text.Delete(x.id, pos, size) },
		func(x document) (Delta, error) { return x.Insert(pos, s) },
		func(x document) (Delta, error) { x.Commit(); return x.Delete(pos, size) },
		func(x document) (Delta, error) { d, _, err := x.Undo(); return d, err },
		func(x document) (Delta, error) { d, _, err := x.Redo(); return d, err },
	}
	if len(remote) > 0 && rapid.Bool().Draw(t, "merges") {
		d := remote[len(remote)-1-rapid.IntRange(0, len(remote)-1).Draw(t, "age")]
		return func(x document) (Delta, error) { return Delta{}, x.text.Merge(d) }
	}
	return calls[rapid.IntRange(0, len(calls)-1).Draw(t, "call")]
}

// An editor follows a text, and saves it at each change, while an earlier watcher reads and panics. The text stays
// equal to a twin without watchers.
func TestWatchersSeeEveryChange(t *testing.T) {
	testsize.Checks(t, 300, 30_000)
	rapid.Check(t, func(t *rapid.T) {
		watched, twin, peer := newDocument("a"), newDocument("a"), newDocument("b")
		x := watched.text
		habits := habittest.Callback{Read: func() {
			_, err := x.Position(x.Anchor(x.Len()/2, true))
			require.NoError(t, err)
			_, _ = x.Since(peer.text.Version())
		}}
		x.Watch(func(Change) { habits.Run() })
		var shown []rune
		var saved Text
		cancel := x.Watch(func(c Change) {
			shown = slices.Replace(shown, c.Pos, c.Pos+c.Deleted, []rune(c.Inserted)...)
			require.Equal(t, string(shown), x.String())
			if b, err := x.MarshalBinary(); err == nil {
				require.NoError(t, saved.UnmarshalBinary(b))
				require.Equal(t, string(shown), saved.String())
			}
		})
		var mirror Text
		x.Watch(func(Change) { // a mirror that keeps up gets no error, and nothing of half an operation
			keptUp := mirror.Version().Covers(x.Version())
			d, err := x.Since(mirror.Version())
			require.True(t, err == nil || !keptUp, err)
			require.NoError(t, mirror.Merge(d))
		})
		var remote []Delta
		for range rapid.IntRange(1, 30).Draw(t, "steps") {
			switch rapid.IntRange(0, 5).Draw(t, "who") {
			case 0, 1:
				d, err := drawCall(t, peer.text.Len(), nil)(peer)
				require.NoError(t, err)
				remote = append(remote, d)
			case 2:
				d, err := x.Since(peer.text.Version())
				require.NoError(t, err)
				require.NoError(t, peer.text.Merge(d))
				remote = append(remote, whole(t, peer.text))
			default:
				call := drawCall(t, x.Len(), remote)
				_, err := call(twin)
				require.NoError(t, err)
				habits.Do(t, func() { _, err = call(watched) })
				require.NoError(t, err)
			}
			require.NoError(t, x.check())
			require.Equal(t, whole(t, twin.text), whole(t, x))
			require.Equal(t, x.String(), string(shown))
			require.Equal(t, x.String(), saved.String())
			require.Equal(t, x.String(), mirror.String())
		}
		cancel()
		insert(t, x, "a", 0, "x")
		require.Len(t, shown, x.Len()-1)
	})
}

func TestWatcherThatSendsDeltasGetsNoError(t *testing.T) {
	var source, hub, peer Text
	insert(t, &source, "a", 0, "hello")
	insert(t, &source, "a", 2, "XX")
	hub.Watch(func(Change) {
		d, err := hub.Since(peer.Version())
		require.NoError(t, err)
		require.NoError(t, peer.Merge(d))
	})
	require.NoError(t, hub.Merge(whole(t, &source)))
	require.Equal(t, "heXXllo", peer.String())
}

func TestVersionRisesWithTheLastChangeOfACatchUp(t *testing.T) {
	var source, absent Text
	insert(t, &source, "a", 0, "abcde")
	require.NoError(t, absent.Merge(whole(t, &source)))
	_, err := source.Delete("a", 3, 2)
	require.NoError(t, err)
	insert(t, &source, "a", 0, "Z")
	all := source.Version()
	source.Stable(all, clock.Vector{})
	source.Stable(all, all)
	var complete []bool
	absent.Watch(func(Change) { complete = append(complete, absent.Version().Covers(all)) })
	require.NoError(t, absent.Merge(whole(t, &source)))
	require.Equal(t, []bool{false, true}, complete)
}

func TestWatchersOutliveAPanicInRewind(t *testing.T) {
	var x Text
	var changes []Change
	empty, err := x.MarshalBinary()
	require.NoError(t, err)
	insert(t, &x, "a", 0, "refused")
	x.Watch(func(c Change) { changes = append(changes, c) })
	require.True(t, habittest.Survive(func() {
		_ = x.Rewind(func() error {
			require.NoError(t, x.UnmarshalBinary(empty))
			panic(habittest.ErrPanic)
		})
	}))
	insert(t, &x, "a", 0, "x")
	require.Equal(t, []Change{{Deleted: 7, By: "a", Remote: true}, {Inserted: "x", By: "a"}}, changes)
}
