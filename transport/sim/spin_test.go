package sim_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/sim"
)

// ticker is a core whose Tick the test supplies. The argument n counts the Ticks from 1.
type ticker struct {
	coterie.Outbox
	ticks int
	tick  func(out *coterie.Outbox, now time.Time, n int)
}

func (*ticker) Replay([]byte) error                          { return nil }
func (*ticker) Step(time.Time, coterie.NodeID, []byte) error { return nil }
func (c *ticker) Ready() coterie.Ready                       { return c.Take() }
func (c *ticker) Tick(now time.Time) {
	c.ticks++
	c.tick(&c.Outbox, now, c.ticks)
}

func TestSpinningCoreIsAViolation(t *testing.T) {
	past := time.Unix(1, 0)
	for name, c := range map[string]struct {
		spins bool
		tick  func(out *coterie.Outbox, now time.Time, n int)
	}{
		"a fixed time": {true, func(out *coterie.Outbox, _ time.Time, _ int) { out.Wake(past) }},
		"a second ago": {true, func(out *coterie.Outbox, now time.Time, _ int) { out.Wake(now.Add(-time.Second)) }},
		"beside a heartbeat": {true, func(out *coterie.Outbox, _ time.Time, n int) {
			if out.Wake(past); n%10 == 0 {
				out.Emit(n)
			}
		}},
		"now": {false, func(out *coterie.Outbox, now time.Time, _ int) { out.Wake(now) }},
		"with progress": {false, func(out *coterie.Outbox, _ time.Time, n int) {
			out.Wake(past)
			out.Emit(n)
		}},
		"catching up": {false, func(out *coterie.Outbox, _ time.Time, n int) { out.Wake(past.Add(time.Duration(n) * time.Second)) }},
		"in short bursts": {false, func(out *coterie.Outbox, now time.Time, n int) {
			if n%100 == 0 {
				out.Wake(now.Add(time.Millisecond))
			} else {
				out.Wake(past)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			w, err := sim.New(sim.Config{Seed: 1})
			require.NoError(t, err)
			require.NoError(t, w.Add("restless", sim.Node{New: func(uint64) (coterie.Core, sim.App) { return &ticker{tick: c.tick}, nil }}))
			if err := w.Run(20 * time.Second); c.spins {
				require.ErrorContains(t, requireViolation(t, err, "spin"), "restless")
			} else {
				require.NoError(t, err)
			}
		})
	}
}
