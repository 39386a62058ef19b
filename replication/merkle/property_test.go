package merkle

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/habittest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// modelledTree is a Tree beside a map from keys to versions.
type modelledTree struct {
	tree  *Tree
	model map[string]string
}

func (r *modelledTree) set(key, version string) {
	buffer := []byte(version)
	r.tree.Set(key, buffer)
	habittest.Reuse(buffer)
	r.model[key] = version
}

func (r *modelledTree) delete(t *rapid.T, key string) {
	_, had := r.model[key]
	require.True(t, had == r.tree.Delete(key))
	delete(r.model, key)
}

// repair takes over the state of a key.
func (r *modelledTree) repair(t *rapid.T, key string, from *modelledTree) {
	if version, found := from.model[key]; found {
		r.set(key, version)
	} else {
		r.delete(t, key)
	}
}

// treeMachine changes and compares two trees.
type treeMachine struct {
	left, right *modelledTree
	hash        Hash
	crowded     bool // the keys share three places
}

func TestPropertyTree(t *testing.T) {
	testsize.Checks(t, 60, 3000)
	rapid.Check(t, func(t *rapid.T) {
		m := &treeMachine{
			left: &modelledTree{model: map[string]string{}}, right: &modelledTree{model: map[string]string{}},
			hash: rapid.SampledFrom([]Hash{XXHash, SHA256}).Draw(t, "hash"),
		}
		m.crowded = m.hash == SHA256 && rapid.Bool().Draw(t, "crowded") // with XXHash, some of these keys have equal digests
		m.Restart(t)
		m.Swap(t)
		m.Restart(t)
		t.Repeat(rapid.StateMachineActions(m))
	})
}

// drawKeys draws numbers of keys around the sizes at which pages split and join.
func (m *treeMachine) drawKeys(t *rapid.T) (keys []string) {
	from := rapid.IntRange(0, 100).Draw(t, "from")
	for i := range rapid.SampledFrom([]int{1, 3, minNode, maxPage, maxPage + 1, 4 * maxPage}).Draw(t, "keys") {
		key := fmt.Sprint("k", from+i)
		if m.crowded {
			key = keyAt(uint64((from+i)%3), from+i)
		}
		keys = append(keys, key)
	}
	return keys
}

func (m *treeMachine) Swap(*rapid.T) { m.left, m.right = m.right, m.left }

func (m *treeMachine) Set(t *rapid.T) {
	version := rapid.SampledFrom([]string{"", "1", "2"}).Draw(t, "version")
	for _, key := range m.drawKeys(t) {
		m.left.set(key, version)
	}
}

func (m *treeMachine) Delete(t *rapid.T) {
	for _, key := range m.drawKeys(t) {
		m.left.delete(t, key)
	}
}

func (m *treeMachine) Restart(t *rapid.T) {
	cfg := Config{Hash: m.hash}
	if m.hash == SHA256 {
		cfg.Secret = []byte("secret")
	}
	var err error
	m.left.tree, err = Build(cfg, func(yield func(string, []byte) bool) {
		var buffer []byte
		for key, version := range m.left.model {
			buffer = append(buffer[:0], version...)
			if !yield(key, buffer) {
				return
			}
			habittest.Reuse(buffer)
		}
	})
	require.NoError(t, err)
	habittest.Reuse(cfg.Secret)
}

func (m *treeMachine) Range(t *rapid.T) {
	habittest.Range(t, habittest.Loop[string]{
		Keys: slices.Sorted(maps.Keys(m.left.model)), All: habittest.Keys(m.left.tree.All()),
		Remove: func(key string) { m.left.delete(t, key) },
		Update: func(key string) { // changes the pages, but not the fingerprint
			version := m.left.model[key]
			m.left.delete(t, key)
			m.left.set(key, version)
		},
	})
}

func (m *treeMachine) RangeOverDiff(t *rapid.T) {
	habittest.Range(t, habittest.Loop[string]{
		Keys: slices.Sorted(maps.Keys(naive(m.left.model, m.right.model))), All: habittest.Keys(Diff(m.left.tree, m.right.tree)),
		Remove: func(key string) { m.left.repair(t, key, m.right) },
		Update: func(key string) { m.right.repair(t, key, m.left) },
	})
}

// Exchange repairs the tree inside the loop over the differences. It may leave that loop after each key.
func (m *treeMachine) Exchange(t *rapid.T) {
	want, got := naive(m.left.model, m.right.model), map[string]Side{}
	singly := rapid.Bool().Draw(t, "one key a loop")
	repair := func(differences iter.Seq2[string, Side]) (more bool) {
		for key, side := range differences {
			require.Zero(t, got[key], "%q comes twice", key)
			got[key] = side
			m.left.repair(t, key, m.right)
			if singly {
				return true
			}
		}
		return false
	}
	x := NewExchange(m.left.tree, 1)
	for !x.Done() {
		reply, err := Answer(m.right.tree, x.Request())
		require.NoError(t, err)
		for cut := range min(len(reply), 16) {
			_, err = Answer(m.right.tree, reply[:cut+1])
			require.Error(t, err, "the start of a reply is not a request")
		}
		_, err = x.Receive(reply)
		require.NoError(t, err)
		habittest.Reuse(reply)
		for more := true; more; {
			more = repair(x.Differences())
		}
	}
	require.NoError(t, x.Err())
	require.Equal(t, want, got)
	require.Equal(t, len(want), x.Stats().Differences)
}

func (m *treeMachine) Check(t *rapid.T) {
	check(t, m.left.tree, m.left.model)
	require.Equal(t, naive(m.left.model, m.right.model), maps.Collect(Diff(m.left.tree, m.right.tree)))
	require.Equal(t, maps.Equal(m.left.model, m.right.model), m.left.tree.Root() == m.right.tree.Root())
	for key, digest := range m.left.tree.All() {
		got, found := m.left.tree.Get(key)
		require.True(t, found && got == digest)
	}
}
