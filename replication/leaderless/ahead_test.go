package leaderless

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// effects are those of all rounds so far.
type effects struct {
	saved  []string
	kept   int // records that may be forgotten
	sent   map[coterie.NodeID][]string
	events []string
}

func (e *effects) add(r coterie.Ready) {
	for _, b := range r.Save {
		e.saved = append(e.saved, string(b))
	}
	if r.Keep > 0 {
		e.kept = len(e.saved) - r.Keep
	}
	for _, m := range r.Send {
		if len(m.Payload) > 0 {
			e.sent[m.To] = append(e.sent[m.To], fmt.Sprintf("%v %x", m.Early, m.Payload))
		}
	}
	for _, event := range r.Events {
		e.events = append(e.events, fmt.Sprintf("%+v", event))
	}
}

// What goes ahead changes the order of nothing that is bound to one: records, what leaves after them, and events.
func TestAheadHoldsBackWhatRestsOnTheDisk(t *testing.T) {
	testsize.Checks(t, 60, 3000)
	held, kept, table := 0, 0, ring(t, "a", "b", "c")
	rapid.Check(t, func(t *rapid.T) {
		const id = "a"
		now := time.Unix(1000, 0)
		start := func() *Core {
			core, err := NewCore(Config{
				ID: id, Seed: 1, Ring: table, Clock: func() time.Time { return now },
				Merge: func(_ string, _, b []byte) []byte { return b }, MaxPending: 2000,
			})
			require.NoError(t, err)
			return core
		}
		plain, behind := start(), &ahead{Core: start()}
		want, got := effects{sent: map[coterie.NodeID][]string{}}, effects{sent: map[coterie.NodeID][]string{}}
		var mail [][]byte
		number := uint64(0)
		both := func(f func(c *Core) error) {
			require.Equal(t, f(plain), f(behind.Core))
		}
		for range 1100 { // so that the journal is long enough to be shortened
			number++
			both(func(c *Core) error { return c.Put(now, number, "x", []byte("v"), nil, Quorum{W: 1}) })
		}
		for range rapid.IntRange(1, 200).Draw(t, "rounds") {
			now = now.Add(time.Millisecond)
			for range rapid.IntRange(0, 3).Draw(t, "writes") {
				number++
				n, key := number, rapid.SampledFrom([]string{"x", "y", "z"}).Draw(t, "key")
				both(func(c *Core) error { return c.Put(now, n, key, []byte("v"), nil, Quorum{W: 1}) })
			}
			for _, b := range mail {
				both(func(c *Core) error { return c.Step(now, id, b) })
			}
			mail = nil
			require.NoError(t, behind.Step(now, id, nil))
			if rapid.Bool().Draw(t, "tick") {
				both(func(c *Core) error { c.Tick(now); return nil })
			}
			r := plain.Ready()
			want.add(r)
			for _, m := range r.Send {
				if m.To == id {
					mail = append(mail, m.Payload)
				}
			}
			r = behind.Ready()
			got.add(r)
			if behind.holding {
				held++
				plain.batches = behind.batches // in both, the next requests wait behind the held ones
				require.Empty(t, r.Save)
				for _, e := range r.Events {
					require.IsType(t, Done{}, e, "what is not a response to a client was told before its record was durable")
				}
				for _, m := range r.Send {
					require.True(t, m.Early || m.To == id && len(m.Payload) == 0, "%v", m)
				}
				continue
			}
			require.Equal(t, want.saved, got.saved)
			require.Equal(t, want.kept, got.kept)
			kept += got.kept
			require.Equal(t, want.events, got.events)
			for to := range want.sent {
				require.ElementsMatch(t, want.sent[to], got.sent[to])
			}
		}
	})
	if !testsize.Reduced() {
		require.NotZero(t, held)
		require.NotZero(t, kept)
	}
}
