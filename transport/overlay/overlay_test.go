package overlay

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/wire"
)

func TestSameSeedGivesTheSameRun(t *testing.T) {
	for _, protocol := range protocols {
		run := func() []any {
			n := start(t, protocol, graphOf("ab ac bc bd cd"), 3, lossy)
			switch protocol {
			case "bfs":
				n.build("a")
				n.build("b")
			case "flood", "super":
				n.settle()
				n.search("d", "all", 3)
			}
			n.shake()
			return []any{n.sent, n.events, n.Records("a")}
		}
		require.Equal(t, run(), run(), protocol)
	}
}

// samples returns the messages and records of a short exchange between b and a.
func samples(protocol string) (messages, records [][]byte) {
	a := must(NewSuperPeer(Config{ID: "a", Links: Links{"b": 1}, Names: []string{"all"}, SuperPeers: 1}))
	cores := []core{a, newCore(protocol, "b", Links{"a": 2})}
	if protocol != "super" {
		cores[0] = newCore(protocol, "a", Links{"b": 1})
	}
	cores[0].Tick(epoch)
	cores[1].Tick(epoch)
	switch c := cores[0].(type) {
	case *Flood:
		must(c.Search(epoch, "all", 2))
	case *BFS:
		c.Search(epoch)
	}
	for turn := range 4 {
		if turn == 3 {
			cores[1].SetLinks(epoch, Links{"a": 3, "c": 1})
		}
		ready := cores[turn%2].Ready()
		records = append(records, ready.Save...)
		for _, e := range ready.Send {
			messages = append(messages, e.Payload)
			cores[1-turn%2].Step(epoch, nth(turn%2), e.Payload)
		}
	}
	return messages, records
}

func TestFormatsAreStable(t *testing.T) {
	var text []byte
	kinds := map[byte]bool{}
	for _, protocol := range protocols {
		messages, records := samples(protocol)
		text = fmt.Appendf(text, "%s messages %x\n%[1]s records %[3]x\n", protocol, messages, records)
		for _, m := range messages {
			kinds[m[1]] = true
		}
	}
	require.Len(t, kinds, int(kindAdvertisement)+1)
	testkit.EqualGolden(t, "formats.golden", text)
}

func FuzzDecoders(f *testing.F) {
	for _, protocol := range protocols {
		for _, data := range slices.Concat(samples(protocol)) {
			f.Add(data)
		}
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, protocol := range protocols {
			c, untouched := alone(protocol), alone(protocol)
			if c.Step(epoch, "b", data) != nil {
				baseOf(untouched).dropped++
				require.Equal(t, untouched, c)
			}
			for _, e := range c.Ready().Send {
				require.NoError(t, untouched.Step(epoch, "b", e.Payload))
			}
			if c = newCore(protocol, "a", Links{"b": 1}); c.Replay(data) == nil {
				c.Tick(epoch)
				c.Ready()
			}
		}
	})
}

func TestBadInputIsDroppedAndCounted(t *testing.T) {
	crowd, long := Links{}, vector{}
	for i := range maxNodes + 1 {
		crowd[nth(i)], long[nth(i)] = 1, distance{}
	}
	for _, protocol := range protocols {
		c := alone(protocol)
		c.SetLinks(epoch, Links{"a": 1, "b": 1, "c": 0, "d": -1, "e": math.MaxInt, "": 1})
		require.Equal(t, Links{"b": 1}, baseOf(c).links)
		for _, payload := range [][]byte{
			nil, frame(99, 1, nil), frame(kindHello, 1, []byte{0}), frame(kindVector, 1, long.encode()),
			frame(kindAdvertisement, 1, appendLinks(appendEntry(nil, "b", 1), Links{"a": 0})),
			frame(kindAdvertisement, 1, appendLinks(appendEntry(nil, "b", 1), crowd)),
		} {
			require.ErrorIs(t, c.Step(epoch, "b", payload), wire.ErrMalformed)
		}
		require.ErrorAs(t, c.Step(epoch, "b", []byte{format + 1}), new(*coterie.FormatError))
		require.EqualValues(t, 5+7, c.Dropped())
	}
}

func TestJournalOfAnotherNodeIsRejected(t *testing.T) {
	for _, protocol := range protocols {
		_, records := samples(protocol)
		require.NoError(t, newCore(protocol, "a", nil).Replay(records[0]))
		require.ErrorContains(t, newCore(protocol, "b", nil).Replay(records[0]), `belongs to node "a"`)
	}
}

func TestBadArgumentsAreRejected(t *testing.T) {
	_, err := NewBFS(Config{Resend: -1, Names: []string{""}, SuperPeers: -1, Infinity: -1})
	for _, field := range []string{"ID", "Resend", "Names", "SuperPeers", "Infinity"} {
		require.ErrorContains(t, err, "Config."+field)
	}
	for name, hops := range map[string]int{"": 1, "x": -1, "y": maxNodes + 1} {
		_, err = alone("flood").(*Flood).Search(epoch, name, hops)
		require.Error(t, err)
	}
}

func TestForgottenSearchIsNotDeliveredAgain(t *testing.T) {
	f := alone("flood").(*Flood)
	for i := range 200 {
		f.query("b", Query{"b", uint64(i % 100), "x"}, 1)
	}
	require.Len(t, f.Ready().Events, 100)
	require.Len(t, f.searches["b"], maxSearches)
}

func TestFullQueueLosesNoProfile(t *testing.T) {
	s := alone("super").(*SuperPeer)
	s.peers["b"].pending = slices.Repeat([]*message{{kind: kindResponse}}, maxPending)
	s.SetLinks(epoch, Links{"b": 1})
	require.True(t, slices.ContainsFunc(s.Ready().Send, func(e coterie.Envelope) bool { return e.Payload[1] == kindProfile }))
}

func TestStateIsBounded(t *testing.T) {
	f, b, l, d := alone("flood").(*Flood), alone("bfs").(*BFS), alone("linkstate").(*LinkState), alone("babel").(*DistanceVector)
	v := vector{}
	for i := 1; i <= maxNodes+1; i++ {
		f.query("b", Query{nth(i), 1, "x"}, 0)
		b.Step(epoch, "b", frame(kindProbe, i, appendEntry(nil, nth(i), 1, 1, 0)))
		l.Step(epoch, "b", frame(kindAdvertisement, i, appendEntry(nil, nth(i), 1, 0)))
		v[nth(min(i, maxNodes))] = distance{}
	}
	d.Step(epoch, "b", frame(kindVector, 1, v.encode()))
	require.Equal(t, slices.Repeat([]int{maxNodes}, 4), []int{len(f.searches), len(b.trees), len(l.graph), len(d.best)})

	f.peers["b"].pending = slices.Repeat(f.peers["b"].pending, maxPending)
	f.query("c", Query{"c", 2, "x"}, 1)
	require.Len(t, f.peers["b"].pending, maxPending)
	require.EqualValues(t, 2, f.Dropped())
}
