package text

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/internal/cputime"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// site is a replica with what it knows of the others.
type site struct {
	id        coterie.NodeID
	text      Text
	history   *History
	stability crdt.Stability
	given     clock.Vector
}

// collect gives the text its frontiers.
func (s *site) collect() {
	s.given.Merge(s.stability.Frontier(s.text.Version()))
	s.text.Stable(s.given, s.stability.Settled(s.given))
}

// Sites type, delete, undo, exchange deltas late or states, and collect at any moment. No site ever rejects what another
// one sends, equal versions are equal texts, and nothing that was deleted stays forever.
func TestStableAtAnyMoment(t *testing.T) {
	for seed := range testsize.Seeds(t, 50, 20_000) {
		rng := rand.New(rand.NewPCG(seed, 3))
		sites := make([]*site, 2+rng.IntN(3))
		for i := range sites {
			s := &site{id: coterie.NodeID(fmt.Sprint("s", i))}
			s.history = NewHistory(&s.text, s.id)
			sites[i] = s
			for j := range sites {
				if j != i {
					s.stability.Join(coterie.NodeID(fmt.Sprint("s", j)))
				}
			}
		}
		type sent struct {
			d  Delta
			to *site
		}
		var late []sent
		for range 150 {
			s := sites[rng.IntN(len(sites))]
			o := sites[rng.IntN(len(sites))]
			switch what := rng.IntN(12); {
			case what < 6:
				d := drawEdit(t, rng, s)
				for _, o := range sites {
					if o != s && !d.IsEmpty() {
						late = append(late, sent{d, o})
					}
				}
			case what < 9 && len(late) > 0:
				i := rng.IntN(len(late))
				require.NoError(t, late[i].to.text.Merge(recode(t, late[i].d)), "seed %d", seed)
				late[i] = late[len(late)-1]
				late = late[:len(late)-1]
			case what < 10 && o != s:
				d, err := s.text.Since(o.text.Version())
				require.NoError(t, err, "seed %d", seed)
				require.NoError(t, o.text.Merge(recode(t, d)), "seed %d", seed)
			default:
				o.stability.AckStable(s.id, s.text.Version(), s.given)
				o.collect()
			}
			require.NoError(t, s.text.check(), "seed %d", seed)
			require.NoError(t, o.text.check(), "seed %d", seed)
			for _, x := range sites {
				if x.text.Version().Compare(s.text.Version()) == clock.Equal {
					require.Equal(t, x.text.String(), s.text.String(), "seed %d", seed)
				}
			}
		}
		requireCollected(t, sites, seed)
	}
}

// Backspace grows a deleted block at its front. A concurrent insertion then splits that front off.
func TestBothHalvesOfADeletedBlockAreCollected(t *testing.T) {
	x, y := &site{id: "x"}, &site{id: "y"}
	x.stability.Join(y.id)
	y.stability.Join(x.id)
	edit := func(_ Delta, err error) { require.NoError(t, err) }
	edit(x.text.Insert(x.id, 0, "abcd"))
	requireCollected(t, []*site{x, y}, 0)

	edit(x.text.Delete(x.id, 3, 1))
	edit(x.text.Delete(x.id, 2, 1))
	edit(y.text.Insert(y.id, 3, "X"))
	exchange(t, &x.text, &y.text)
	edit(x.text.Delete(x.id, 2, 1))
	require.Equal(t, "ab", x.text.String())
	requireCollected(t, []*site{x, y}, 0)
}

// requireCollected lets all sites exchange everything, and requires that no deleted block stays but for its children.
func requireCollected(t *testing.T, sites []*site, seed uint64) {
	t.Helper()
	for range 4 {
		for _, s := range sites {
			for _, o := range sites {
				if o != s {
					exchange(t, &s.text, &o.text)
					o.stability.AckStable(s.id, s.text.Version(), s.given)
					o.collect()
				}
			}
		}
	}
	for _, s := range sites {
		dead := 0
		for at := root + 1; at < len(s.text.blocks); at++ {
			if b := &s.text.blocks[at]; b.dead && b.left == 0 && b.right == 0 {
				dead++
			}
		}
		require.Zero(t, dead, "seed %d: deleted blocks without children stay", seed)
	}
}

func drawEdit(t *testing.T, rng *rand.Rand, s *site) (d Delta) {
	var err error
	n, most := s.text.Len(), 4
	if rng.IntN(16) == 0 {
		most = 3 * stride
	}
	switch pos := rng.IntN(n + 1); {
	case rng.IntN(5) == 0:
		d, _, err = s.history.Undo()
	case rng.IntN(8) == 0:
		d, _, err = s.history.Redo()
	case pos < n && rng.IntN(2) == 0:
		d, err = s.history.Delete(pos, 1+rng.IntN(min(n-pos, most)))
	default:
		d, err = s.history.Insert(pos, strings.Repeat("abcd", stride)[:1+rng.IntN(most)])
	}
	if rng.IntN(3) == 0 {
		s.history.Commit()
	}
	require.NoError(t, err)
	return d
}

// Collecting a cleared log takes less time than typing it, whether its oldest line stays or not. A quadratic collection
// takes about sixty times as long. The best of five tries counts, because the garbage collector also takes processor time.
func TestCollectionIsProportional(t *testing.T) {
	for _, kept := range []string{"", "the end"} {
		ratio := collectionOverTyping(t, kept)
		for try := 1; try < 5 && ratio >= 10; try++ {
			ratio = collectionOverTyping(t, kept)
		}
		require.Less(t, ratio, 10.0, "kept %q", kept)
	}
}

func collectionOverTyping(t *testing.T, kept string) float64 {
	t.Helper()
	var x Text
	began := cputime.Used()
	insert(t, &x, "a", 0, "the end")
	for range testsize.N(100_000, 100_000) {
		if _, err := x.Insert("a", 0, "something happened\n"); err != nil {
			t.Fatal(err)
		}
	}
	typing, n := cputime.Since(began), x.Len()-len(kept)
	_, err := x.Delete("a", 0, n)
	require.NoError(t, err)
	began = cputime.Used()
	require.Equal(t, n, x.Stable(x.Version(), x.Version()))
	collection := cputime.Since(began)
	require.NoError(t, x.check())
	require.Equal(t, kept, x.String())
	return float64(collection) / float64(typing)
}
