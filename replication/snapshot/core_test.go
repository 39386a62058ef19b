package snapshot

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
)

var epoch = time.Unix(1, 0)

func alone() (*Core, *script) {
	s := new(script)
	c, _ := Wrap(s, Config{ID: "a", Members: members[:1], State: func(coterie.Core) ([]byte, error) { return []byte("state"), nil }})
	return c, s
}

// loop passes a lone node's messages back to it.
func loop(c *Core, ready coterie.Ready) coterie.Ready {
	for _, e := range ready.Send {
		c.Step(epoch, "a", e.Payload)
	}
	return ready
}

func TestColourIsDurableBeforeAnEarlyMessageBearsIt(t *testing.T) {
	c, s := alone()
	loop(c, c.Ready())
	c.Take(epoch)
	saving := c.Ready()
	s.SendEarly("a", nil)
	confirmation := saving.Send[1].Payload
	require.False(t, c.Ready().Send[0].Early)
	require.Equal(t, "Durable cut=0", c.Describe(confirmation))
	require.NoError(t, c.Step(epoch, "a", confirmation))
	s.SendEarly("a", nil)
	require.True(t, c.Ready().Send[0].Early)
}

func TestKeepSparesTheColourAndTheWrappedRecords(t *testing.T) {
	c, s := alone()
	var journal [][]byte
	for i := range byte(20) {
		s.Save([]byte{i})
		if s.Keep(3); i%7 < 2 {
			c.Take(epoch)
		}
		ready := c.Ready()
		journal = append(journal, ready.Save...)
		journal = journal[max(0, len(journal)-ready.Keep):]
		restarted, inner := alone()
		for _, record := range journal {
			require.NoError(t, restarted.Replay(record))
		}
		require.Equal(t, c.colour, restarted.colour)
		require.Len(t, inner.replayed, min(int(i)+1, 3))
	}
}

func TestLargeStatesArriveInChunks(t *testing.T) {
	state := bytes.Repeat([]byte("1234567"), 100_000)
	c := newCluster(t, 1, badLinks, func(_ *cluster, _ *Config, s *script) { s.state = func() []byte { return state } })
	c.take(t, "a", 2*time.Second)
	require.Equal(t, state, c.cuts[0].States["e"])
	require.Empty(t, c.cores["e"].recordings)
}

func TestFailedCutNamesTheMemberAndTheReason(t *testing.T) {
	for reason, spoil := range map[string]func(*cluster, *Config){
		"Config.Timeout":  func(c *cluster, _ *Config) { c.After(0, func() { c.Crash("c") }) },
		"Config.Members":  func(_ *cluster, cfg *Config) { cfg.Members = members[:4] },
		"Config.MaxBytes": func(_ *cluster, cfg *Config) { cfg.MaxBytes = 1 },
		"Config.State: no": func(_ *cluster, cfg *Config) {
			cfg.State = func(coterie.Core) ([]byte, error) { return nil, errors.New("no") }
		},
	} {
		c := newCluster(t, 1, sim.Link{}, func(c *cluster, cfg *Config, s *script) {
			if s.state = func() []byte { return []byte("state") }; cfg.ID == "c" {
				spoil(c, cfg)
			}
		})
		c.take(t, "a", 2*time.Second)
		require.ErrorIs(t, c.errs[0], ErrIncomplete)
		require.Regexp(t, `node "c".*`+reason, c.errs[0].Error())
	}
}

// The node a sends a message and loses its journal. A cut would show that message as received, but not as sent.
func TestFIFOCutFailsIfAMarkerIsBehindAReceivedMessage(t *testing.T) {
	start := func(id coterie.NodeID, inner *script) *Core {
		c, err := Wrap(inner, Config{ID: id, Members: members[:2], FIFO: true, State: func(coterie.Core) ([]byte, error) { return nil, nil }})
		require.NoError(t, err)
		return c
	}
	sender := new(script)
	a, b := start("a", sender), start("b", new(script))
	deliver := func() {
		for _, e := range a.Ready().Send {
			if e.To == "b" {
				require.NoError(t, b.Step(epoch, "a", e.Payload))
			}
		}
	}
	sender.Send("b", nil)
	deliver()

	a = start("a", new(script))
	_, err := a.Take(epoch)
	require.NoError(t, err)
	deliver()
	require.Contains(t, b.recordings[0].rejection, "came before its marker")
}

// The marker of a is lost, and b takes the next message. A cut would show that message as received, but not as sent.
func TestFIFOCutFailsIfAMessageFollowsALostMarker(t *testing.T) {
	for name, tc := range map[string]struct {
		restarts bool
		reason   string
	}{
		"plain":             {reason: "came before its marker"},
		"receiver restarts": {restarts: true, reason: "lost its part by a restart"},
	} {
		t.Run(name, func(t *testing.T) {
			start := func(id coterie.NodeID, inner *script) *Core {
				c, err := Wrap(inner, Config{ID: id, Members: members[:2], FIFO: true, State: func(coterie.Core) ([]byte, error) { return nil, nil }})
				require.NoError(t, err)
				return c
			}
			sender := new(script)
			a, b := start("a", sender), start("b", new(script))
			_, err := a.Take(epoch)
			require.NoError(t, err)
			delayed := slices.Clone(a.Ready().Send)

			sender.Send("b", nil)
			next := a.Ready().Send[0].Payload
			require.NoError(t, b.Step(epoch, "a", next))
			if tc.restarts {
				journal := b.Ready().Save
				b = start("b", new(script))
				for _, record := range journal {
					require.NoError(t, b.Replay(record))
				}
			}

			cores := map[coterie.NodeID]*Core{"a": a, "b": b}
			for _, e := range delayed { // as the repeats that b would ask for
				require.NoError(t, cores[e.To].Step(epoch, "a", e.Payload))
			}
			require.ErrorContains(t, exchangeUntilCut(t, cores).Err, tc.reason)
		})
	}
}

func exchangeUntilCut(t *testing.T, cores map[coterie.NodeID]*Core) Cut {
	t.Helper()
	for range 10 {
		for _, id := range members[:len(cores)] {
			ready := cores[id].Ready()
			if len(ready.Events) > 0 {
				return ready.Events[0].(Cut)
			}
			for _, e := range ready.Send {
				require.NoError(t, cores[e.To].Step(epoch, id, e.Payload))
			}
		}
	}
	t.Fatal("the cut has not ended")
	return Cut{}
}

func TestBadInputIsRejected(t *testing.T) {
	_, err := Wrap(nil, Config{MaxCuts: -1})
	require.Regexp(t, "(?s)Config.ID.*Config.State.*Config.MaxCuts.*core is nil", err.Error())
	c, _ := alone()
	require.ErrorAs(t, c.Step(epoch, "a", []byte{2}), new(*coterie.FormatError))
	require.ErrorAs(t, c.Replay([]byte{2}), new(*coterie.FormatError))
	for range 17 {
		_, err = c.Take(epoch)
	}
	require.ErrorIs(t, err, coterie.ErrOverloaded)
}

func TestHeaderHas12BytesAndNoAllocation(t *testing.T) {
	require.Len(t, appendHeader(nil, serial{16_000, 4e12}, 2e6), 12)
	if testsize.Race() {
		t.Skip("the race detector allocates")
	}
	c, s := alone()
	payload := make([]byte, 100)
	require.Zero(t, testing.AllocsPerRun(1000, func() { s.Send("a", payload); loop(c, c.Ready()) }))
}

func TestFormatIsPinned(t *testing.T) {
	c, s := alone()
	s.Save([]byte("record"))
	s.Send("a", []byte("payload"))
	c.Take(epoch)
	var text []byte
	for range 2 {
		ready := loop(c, c.Ready())
		text = fmt.Appendf(text, "save %x\n", ready.Save)
		for _, e := range ready.Send {
			text = fmt.Appendf(text, "send %x\n", e.Payload)
		}
	}
	testkit.EqualGolden(t, "format-1.golden", text)
}

func FuzzMalformedInputChangesNothing(f *testing.F) {
	for kind := range kindDurable + 1 {
		f.Add((&message{kind: kind, cut: 1, chunks: 1, body: make([]byte, 5)}).encode())
	}
	f.Add(appendHeader(nil, serial{1, 1}, 9))
	f.Fuzz(func(t *testing.T, input []byte) {
		c, _ := alone()
		c.Take(epoch)
		c.Ready()
		if c.Step(epoch, "a", input) != nil {
			require.True(t, c.out.Empty() && c.colour == 1)
		}
		c.Tick(epoch.Add(time.Hour))
		if c, _ = alone(); c.Replay(input) != nil {
			require.Zero(t, c.incarnation)
		}
	})
}
