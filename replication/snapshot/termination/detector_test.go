package termination

import (
	"errors"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

type constructor func(Config) (*Node, error)

var (
	members      = []coterie.NodeID{"a", "b", "c", "d"}
	constructors = map[string]constructor{"scholten": NewDijkstraScholten, "huang": NewHuang, "safra": NewSafra}
	errEarly     = errors.New("announced early")
)

// runJob runs a job with so many pieces of work over bad links. Each piece causes from one to width more pieces.
// The first skip members get no work.
func runJob(t *testing.T, build constructor, seed uint64, pieces, width, skip int) error {
	var network, tasks []func()
	rng, nodes, open, unfinished := rand.New(rand.NewPCG(seed, 0)), map[coterie.NodeID]*Node{}, map[coterie.NodeID]int{}, 1
	begin := func(id coterie.NodeID) {
		open[id]++
		tasks = append(tasks, func() {
			for range min(pieces, 1+rng.IntN(width)) {
				pieces, unfinished = pieces-1, unfinished+1
				require.NoError(t, nodes[id].Sent(members[skip+rng.IntN(len(members)-skip)], nil))
			}
			unfinished--
			if open[id]--; open[id] == 0 {
				nodes[id].Idle()
			}
		})
	}
	for _, id := range members {
		nodes[id], _ = build(Config{ID: id, Members: members, Root: "a", Send: func(to coterie.NodeID, message []byte) {
			for range []int{0, 1, 1, 1, 2}[rng.IntN(5)] {
				network = append(network, func() {
					if _, ok, err := nodes[to].Received(id, message); err != nil {
						t.Fatal(err)
					} else if ok {
						begin(to)
					}
				})
			}
		}})
	}
	begin("a")
	for range 1_000_000 {
		if queue := []*[]func(){&network, &network, &network, &tasks}[rng.IntN(4)]; len(*queue) > 0 {
			i := rng.IntN(len(*queue))
			event := (*queue)[i]
			*queue = slices.Delete(*queue, i, i+1)
			event()
		} else if len(network) == 0 {
			nodes[members[rng.IntN(len(members))]].Resend()
		}
		if nodes["a"].Terminated() {
			if unfinished != 0 {
				return errEarly
			}
			return nil
		}
	}
	return errors.New("never announced")
}

func TestTerminationIsNeverEarlyAndAlwaysComes(t *testing.T) {
	for name, build := range constructors {
		for seed := range testsize.Seeds(t, 200, 20000) {
			require.NoError(t, runJob(t, build, seed, int(seed%25), 1+int(seed%3), 0), "%s, seed %d", name, seed)
		}
	}
}

func TestHuangAsksForMoreWhenTheShareRunsOut(t *testing.T) {
	require.NoError(t, runJob(t, NewHuang, 1, 1200, 1, 1))
}

// halves is a broken copy of Huang's algorithm: its weights are floating-point numbers.
type halves struct {
	*Node
	weight float64
}

func (h *halves) sent(to coterie.NodeID, work []byte) {
	h.weight /= 2
	h.send(to, kindWeightedWork, math.Float64bits(h.weight), work)
}

func (h *halves) received(_ coterie.NodeID, _ byte, value uint64) bool {
	h.weight += math.Float64frombits(value)
	return true
}

func (h *halves) passive() {
	if h.done = h.weight >= 1; !h.isRoot() && h.weight > 0 {
		h.send("a", kindReturn, math.Float64bits(h.weight), nil)
		h.weight = 0
	}
}

func TestFloatingPointHalvesAnnounceEarly(t *testing.T) {
	build := func(cfg Config) (*Node, error) {
		return newNode(cfg, func(n *Node) algorithm { return &halves{n, map[bool]float64{true: 1}[n.isRoot()]} })
	}
	require.NoError(t, runJob(t, build, 1, 20, 1, 1))
	require.ErrorIs(t, runJob(t, build, 1, 1200, 1, 1), errEarly)
}

func TestFormatAndBadInput(t *testing.T) {
	_, err := NewSafra(Config{MaxBytes: -1})
	require.Regexp(t, "(?s)Config.ID.*Config.Root.*Config.Send.*Config.MaxBytes", err.Error())

	var last []byte
	n, _ := NewHuang(Config{ID: "a", Members: members, Root: "a", Job: 7, MaxBytes: 9, Send: func(_ coterie.NodeID, m []byte) { last = m }})
	require.NoError(t, n.Sent("b", []byte("work")))
	golden, _ := os.ReadFile("testdata/message-1.golden")
	require.Equal(t, golden, last)
	require.ErrorIs(t, n.Sent("b", nil), coterie.ErrOverloaded)
	require.ErrorIs(t, n.Sent("b", golden), coterie.ErrTooLarge)
	require.ErrorContains(t, n.Sent("z", nil), "Config.Members")
	n.Idle()
	require.ErrorIs(t, n.Sent("b", nil), ErrIdle)
	_, _, err = n.Received("b", []byte{2})
	require.ErrorAs(t, err, new(*coterie.FormatError))
	_, _, err = n.Received("b", []byte{1, 8, 1, kindReturn, 1})
	require.ErrorContains(t, err, "belongs to 8")
}

func FuzzReceived(f *testing.F) {
	f.Add([]byte{1, 0, 1, kindWeightedWork, 1, 'w'})
	f.Fuzz(func(t *testing.T, message []byte) {
		for _, build := range constructors {
			sent := false
			n, _ := build(Config{ID: "b", Members: members, Root: "a", Send: func(coterie.NodeID, []byte) { sent = true }})
			if _, _, err := n.Received("a", message); err != nil {
				require.False(t, sent || n.busy)
			}
		}
	})
}
