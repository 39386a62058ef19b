package heartbeat

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/membership"
	"github.com/coterie-go/coterie/membership/phi"
)

// A link with jitter delivers the heartbeats of a member in bursts. The receiver stops suspecting it, and still finds its crash.
func TestEstimatorsLearnBurstsAndSlowRhythms(t *testing.T) {
	for _, interval := range []time.Duration{500 * time.Millisecond, 10 * time.Second, time.Hour} {
		for name, estimator := range map[string]func() membership.Estimator{
			"default":     nil,
			"normal":      func() membership.Estimator { a, _ := phi.New(phi.Config{}); return a },
			"exponential": func() membership.Estimator { a, _ := phi.New(phi.Config{Model: phi.Exponential}); return a },
			"chen": func() membership.Estimator {
				c, _ := phi.NewChen(phi.ChenConfig{Interval: interval, Margin: 3 * interval})
				return c
			},
		} {
			for _, burst := range []int{1, 3} {
				t.Run(fmt.Sprint(name, "/", interval, "/", burst), func(t *testing.T) {
					for _, ring := range []bool{false, true} {
						followRhythm(t, Config{Members: ids(2), Seed: 1, Ring: ring, Interval: interval, New: estimator}, burst, 50)
					}
				})
			}
		}
	}
}

func TestAccrualThatKnowsTheIntervalSuspectsNoFirstHeartbeat(t *testing.T) {
	estimator := func() membership.Estimator { a, _ := phi.New(phi.Config{First: time.Minute}); return a }
	followRhythm(t, Config{Members: ids(2), Seed: 1, Interval: time.Minute, New: estimator}, 1, 1)
}

// followRhythm permits suspicions during the first heartbeats, whose number is learning.
func followRhythm(t *testing.T, cfg Config, burst, learning int) {
	t.Helper()
	member := func(i int) *Core {
		cfg.ID = cfg.Members[i]
		core, err := NewCore(cfg)
		require.NoError(t, err)
		return core
	}
	receiver, sender, random := member(0), member(1), rand.New(rand.NewPCG(1, 2))
	var held [][]byte
	now := start
	for beat := range 200 {
		now = now.Add(cfg.Interval)
		receiver.Tick(now)
		if beat >= learning {
			require.Equal(t, membership.Alive, receiver.Members()[1].State, "heartbeat %d", beat)
		}
		sender.Tick(now)
		held = append(held, sender.encode())
		if len(held) < burst {
			continue
		}
		arrival := now.Add(time.Duration(random.Int64N(int64(cfg.Interval / 10))))
		for _, payload := range held {
			require.NoError(t, receiver.Step(arrival, cfg.Members[1], payload))
		}
		held = nil
	}
	receiver.Tick(now.Add(200 * cfg.Interval))
	require.Equal(t, membership.Unreachable, receiver.Members()[1].State)
}
