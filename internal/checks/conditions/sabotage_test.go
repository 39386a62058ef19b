package conditions

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// saboteur breaks the nodes of one scenario. It waits for the end of the fault-free start, so that the later checks must notice.
type saboteur struct {
	mu     sync.Mutex
	first  map[string]string // the first acknowledged value of each key
	served bool
}

var sabotages = []struct {
	name string
	harm func(*saboteur, *group, *node)
}{
	{"garbled value", (*saboteur).garble},
	{"stale read", (*saboteur).serveStale},
	{"dropped write", (*saboteur).dropWrite},
	{"deleted key returns", (*saboteur).bringBack},
	{"no recovery", (*saboteur).cutOff},
}

func (*saboteur) garble(g *group, n *node) {
	write := n.write
	n.write = func(ctx context.Context, key string, value []byte) error {
		if g.begun.Load() {
			value = slices.Clone(value)
			value[len(value)-1] ^= 1
		}
		return write(ctx, key, value)
	}
}

// serveStale gives one stale response. An eventual read may do that, so there all responses are stale.
func (s *saboteur) serveStale(g *group, n *node) {
	s.replaceReads(n, overwrittenKey, func(value string) string {
		if s.served && g.has&eventual == 0 {
			return value
		}
		s.served = true
		return s.first[overwrittenKey]
	})
}

func (s *saboteur) bringBack(_ *group, n *node) {
	s.replaceReads(n, deletedKey, func(string) string { return s.first[deletedKey] })
}

// replaceReads changes the responses for a key that has been written.
func (s *saboteur) replaceReads(n *node, target string, replace func(value string) string) {
	sound := *n
	n.holds, n.list = nil, nil
	n.write = func(ctx context.Context, key string, value []byte) error {
		err := sound.write(ctx, key, value)
		s.mu.Lock()
		defer s.mu.Unlock()
		if err == nil && s.first[key] == "" {
			s.first[key] = brief(value)
		}
		return err
	}
	n.read = func(ctx context.Context, key string) (string, error) {
		value, err := sound.read(ctx, key)
		s.mu.Lock()
		defer s.mu.Unlock()
		if err == nil && key == target && s.first[key] != "" {
			value = replace(value)
		}
		return value, err
	}
}

func (*saboteur) dropWrite(g *group, n *node) {
	write := n.write
	n.write = func(ctx context.Context, key string, value []byte) error {
		if g.begun.Load() && key == overwrittenKey {
			return nil
		}
		return write(ctx, key, value)
	}
}

// cutOff cuts all links for good. A node without peers fails its calls, with words that sound like an excuse.
func (*saboteur) cutOff(g *group, n *node) {
	g.change(func() { g.severed = g.begun.Load })
	write := n.write
	n.write = func(ctx context.Context, key string, value []byte) error {
		if g.begun.Load() && g.has&peers == 0 {
			return errors.New("the disk or the directory is older, and the settings differ")
		}
		return write(ctx, key, value)
	}
}

func sabotaged(a *adapter, harm func(*saboteur, *group, *node)) *adapter {
	broken, s := *a, &saboteur{first: map[string]string{}}
	broken.start = func(p *process) (*node, error) {
		n, err := a.start(p)
		if err == nil && p.group.name == "ours" {
			harm(s, p.group, n)
		}
		return n, err
	}
	return &broken
}

// Without -full the packages take turns, so that each sabotage meets each row in a few packages.
func TestSabotageFailsEveryScenario(t *testing.T) {
	testsize.Long(t)
	for k, sabotage := range sabotages {
		for i, a := range adapters {
			t.Run(sabotage.name+"/"+a.shortName(), func(t *testing.T) {
				t.Parallel()
				for _, r := range rows {
					if r.number == turnoverRow.number || r.number == ageRow.number {
						continue // parallel tests disturb its measurements, so it has its own test
					}
					all := slices.DeleteFunc(r.of(a), func(s scenario) bool { return s.name == defaultSizes || s.name == "memory" })
					for j, s := range all {
						if *full || ((i+k+r.number)%11 == 0 && j == i%len(all)) {
							require.NotEmpty(t, play(t, sabotaged(a, sabotage.harm), s, r.tunings), "row %d, %q passes", r.number, s.name)
						}
					}
				}
			})
		}
	}
}

// These sabotages act during the fault, or on the keys from before it.
func TestSabotageOfOneMomentFailsItsRow(t *testing.T) {
	localReads := func(_ *saboteur, _ *group, n *node) {
		read := n.read
		n.read = func(ctx context.Context, key string) (string, error) {
			if value, err := read(ctx, key); err == nil {
				return value, nil
			}
			return n.holds(key), nil
		}
	}
	for _, s := range linkRow.of(&raftAdapter) {
		if strings.HasPrefix(s.name, "deaf") {
			require.Contains(t, play(t, sabotaged(&raftAdapter, localReads), s, 0), errStale.Error(), s.name)
		}
	}
	restartForgetsDeletes := func(s *saboteur, g *group, n *node) {
		restarted := g.begun.Load()
		s.replaceReads(n, g.firstDeleted(), func(string) string { return pick(restarted, s.first[g.firstDeleted()]) })
	}
	for _, r := range []row{diskRow, directoryRow, stateRow, fullRow, restoreRow} {
		require.Contains(t, play(t, sabotaged(&raftAdapter, restartForgetsDeletes), r.of(&raftAdapter)[0], r.tunings), errStale.Error(), r.title)
	}
}

// leaks make one cost of a node grow with the number of starts before it. The key is a part of the expected verdict.
var leaks = map[string]func(p *process, n *node, starts int){
	"the goroutines grow": func(p *process, _ *node, _ int) { go func() { <-p.group.trial.ctx.Done() }() },
	"the heap grows": func(_ *process, n *node, starts int) {
		kept := make([]byte, starts*8<<10)
		beforeWrite(n, func() { runtime.KeepAlive(kept) })
	},
	"the traffic grows": func(p *process, n *node, starts int) {
		beforeWrite(n, func() { p.link(1).Send(p.id, make([]byte, starts*8)) })
	},
	"departed members get messages": func(p *process, n *node, starts int) {
		beforeWrite(n, func() {
			for range starts / 10 {
				p.link(1).Send("a", []byte("ping"))
			}
		})
	},
}

func beforeWrite(n *node, f func()) {
	write := n.write
	n.write = func(ctx context.Context, key string, value []byte) error {
		f()
		return write(ctx, key, value)
	}
}

func TestSabotageFailsTheTurnover(t *testing.T) {
	s := turnoverRow.of(&rpcAdapter)[0] // the cheapest package
	for verdict, leak := range leaks {
		t.Run(verdict, func(t *testing.T) {
			testsize.Long(t)
			leaky := rpcAdapter
			leaky.start = func(p *process) (*node, error) {
				n := must(rpcAdapter.start(p))
				leak(p, n, p.group.starts)
				return n, nil
			}
			require.Contains(t, play(t, &leaky, s, 0), verdict)
		})
	}
	for _, sabotage := range sabotages {
		t.Run(sabotage.name, func(t *testing.T) {
			testsize.Long(t)
			require.Regexp(t, "nobody wrote|no order of the calls|no write of", play(t, sabotaged(&rpcAdapter, sabotage.harm), s, 0))
		})
	}
}
