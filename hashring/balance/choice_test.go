package balance

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

const usual = 10 * time.Millisecond

// outcome is the behaviour of a backend for one request.
type outcome struct {
	after time.Duration
	end   func(Picked[string])
}

func succeed(p Picked[string]) { p.Done(Result{}) }
func fail(p Picked[string])    { p.Done(Result{Err: errDown}) }

// callers make one request after another, in virtual time.
type callers struct {
	t       *testing.T
	clock   *clock
	random  *rand.Rand
	l       Balancer[string]
	waiting []call // by the time of their end
}

type call struct {
	ends time.Time
	end  func()
}

// withCallers runs a test for each balancer that looks at load, with few and with many callers.
func withCallers(t *testing.T, backends []string, test func(t *testing.T, c *callers)) {
	t.Helper()
	for _, kind := range []string{"least connections", "power of two", "reported load"} {
		for _, n := range []int{8, 1, 2, 64}[:max(testsize.N(4, 4), 1)] {
			t.Run(fmt.Sprint(kind, "/", n), func(t *testing.T) {
				c := &callers{t: t, clock: newClock(), random: rand.New(rand.NewPCG(1, 2))}
				var err error
				c.l, err = kinds[kind](Config[string]{Now: c.clock.Now, Rand: seeded(7), Decay: 200 * time.Millisecond}, backends...)
				require.NoError(t, err)
				c.waiting = slices.Repeat([]call{{c.clock.Now(), func() {}}}, n)
				test(t, c)
			})
		}
	}
}

// healthy takes from half to one and a half of the usual time.
func (c *callers) healthy(string) outcome {
	return outcome{usual/2 + time.Duration(c.random.Int64N(int64(usual))), succeed}
}

// shares makes requests, and returns the fraction of each backend.
func (c *callers) shares(behave func(backend string) outcome) map[string]float64 {
	const requests = 4000
	shares := map[string]float64{}
	for range requests {
		next := c.waiting[0]
		c.clock.move(next.ends.Sub(c.clock.Now()))
		next.end()
		p, err := c.l.Pick("")
		if err != nil {
			c.t.Fatal(err)
		}
		shares[p.Backend] += 1.0 / requests
		o := behave(p.Backend)
		next = call{c.clock.Now().Add(o.after), func() { o.end(p) }}
		i, _ := slices.BinarySearchFunc(c.waiting[1:], next, func(a, b call) int { return a.ends.Compare(b.ends) })
		c.waiting = slices.Insert(c.waiting[1:], i, next)
	}
	return shares
}

func TestAWeightIsAShareAtEveryLoad(t *testing.T) {
	for _, weights := range [][]float64{{3, 1}, {1, 1, 8}, {50, 49, 1}} {
		names := []string{"a", "b", "c"}[:len(weights)]
		withCallers(t, names, func(t *testing.T, c *callers) {
			total := 0.0
			for i, w := range weights {
				require.NoError(t, c.l.SetWeight(names[i], w))
				total += w
			}
			shares := c.shares(c.healthy)
			for i, w := range weights {
				require.InDelta(t, w/total, shares[names[i]], 0.2*w/total+0.003, "%v for %v", shares, weights)
			}
		})
	}
}

func TestABadBackendGetsLessThanItsShareAndRecovers(t *testing.T) {
	testsize.Long(t)
	for name, fault := range map[string]outcome{
		"fails fast":   {0, fail},
		"rejects fast": {0, Picked[string].Miss},
		"times out":    {time.Second, fail},
		"is given up":  {time.Second, Picked[string].Miss},
	} {
		for _, percent := range []int{50, 100} {
			t.Run(fmt.Sprint(name, "/", percent), func(t *testing.T) {
				withCallers(t, []string{"a", "b", "bad"}, func(t *testing.T, c *callers) {
					shares := c.shares(func(backend string) outcome {
						if backend == "bad" && c.random.IntN(100) < percent {
							return fault
						}
						return c.healthy(backend)
					})
					require.Less(t, shares["bad"], map[int]float64{50: 0.3, 100: 0.07}[percent])
					for until := c.clock.Now().Add(time.Second); c.clock.Now().Before(until); {
						c.shares(c.healthy)
					}
					require.InDelta(t, 1.0/3, c.shares(c.healthy)["bad"], 0.05)
				})
			})
		}
	}
}

func TestSilentBackendsLeaveCallersToTheOthers(t *testing.T) {
	for _, silent := range [][]string{{"a"}, {"a", "b"}} {
		withCallers(t, []string{"a", "b", "c"}, func(t *testing.T, c *callers) {
			if len(c.waiting) < 8 {
				return // no balancer knows of a silence before it has lost a caller
			}
			c.shares(c.healthy)
			began := c.clock.Now()
			c.shares(func(backend string) outcome {
				if slices.Contains(silent, backend) {
					return outcome{time.Hour, fail}
				}
				return c.healthy(backend)
			})
			require.Less(t, c.clock.Now().Sub(began), time.Hour, "all callers waited")
			free := slices.IndexFunc(c.waiting, func(w call) bool { return w.ends.Sub(began) >= time.Hour })
			require.GreaterOrEqual(t, free, len(c.waiting)*(3-len(silent))/5)
		})
	}
}

// The requests that wait may be watches or streams.
func TestABackendWithWaitingRequestsIsAskedAgain(t *testing.T) {
	c := newClock()
	l, err := NewPowerOfTwo(Config[string]{Now: c.Now, Rand: seeded(1)}, "a", "b")
	require.NoError(t, err)
	answer := func() string {
		p, err := l.Pick("")
		require.NoError(t, err)
		c.move(usual)
		succeed(p)
		return p.Backend
	}
	answer()
	for range 6 {
		c.move(time.Hour)
		_, err := l.Pick("")
		require.NoError(t, err)
	}
	c.move(maxShun)
	count := map[string]int{}
	for range 200 {
		count[answer()]++
	}
	require.InDelta(t, 100, count["a"], 30)
}

// A connection delivers its responses in batches, and the batch of the heavier backend takes longer.
func TestAWeightIsAShareWhenAnswersComeInBatches(t *testing.T) {
	for _, kind := range []string{"least connections", "power of two", "reported load"} {
		for _, n := range []int{4, 8, 64} {
			clock, random := newClock(), rand.New(rand.NewPCG(1, 2))
			l, err := kinds[kind](Config[string]{Now: clock.Now, Rand: seeded(7)}, "heavy", "light")
			require.NoError(t, err)
			require.NoError(t, l.SetWeight("heavy", 3))
			waiting, picks := map[string][]Picked[string]{}, map[string]float64{}
			pick := func() {
				p, _ := l.Pick("")
				waiting[p.Backend] = append(waiting[p.Backend], p)
				picks[p.Backend]++
			}
			for range n {
				pick()
			}
			for picks["heavy"]+picks["light"] < 10_000 {
				backend := []string{"heavy", "light"}[random.IntN(2)]
				batch := waiting[backend]
				waiting[backend] = nil
				for _, p := range batch {
					clock.move(time.Microsecond)
					succeed(p)
				}
				for range batch {
					pick()
				}
			}
			assert.InDelta(t, 0.25, picks["light"]/(picks["heavy"]+picks["light"]), 0.03, "%s, %d callers", kind, n)
		}
	}
}

func TestABackendThatWasSlowGetsNoFlood(t *testing.T) {
	withCallers(t, []string{"heavy", "light"}, func(t *testing.T, c *callers) {
		require.NoError(t, c.l.SetWeight("heavy", 3))
		c.shares(func(backend string) outcome {
			return outcome{map[string]time.Duration{"heavy": usual, "light": 50 * usual}[backend], succeed}
		})
		require.Less(t, c.shares(c.healthy)["light"], 1.5*0.25)
	})
}
