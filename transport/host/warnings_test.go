package host_test

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// clockwork is a core that rejects every message, and whose Tick the test supplies.
type clockwork struct {
	coterie.Outbox
	tick func(out *coterie.Outbox, now time.Time)
}

func (*clockwork) Replay([]byte) error                          { return nil }
func (*clockwork) Step(time.Time, coterie.NodeID, []byte) error { return errors.New("unreadable") }
func (c *clockwork) Ready() coterie.Ready                       { return c.Take() }
func (c *clockwork) Tick(now time.Time) {
	if c.tick != nil {
		c.tick(&c.Outbox, now)
	}
}

// logged starts a host. The returned function closes it and counts the log lines with a text.
func logged(t *testing.T, core *clockwork, cfg host.Config) (h *host.Host[*clockwork], lines func(text string) int) {
	t.Helper()
	var log bytes.Buffer
	cfg.Log = slog.New(slog.NewTextHandler(&log, nil))
	h, err := host.Start(core, cfg)
	require.NoError(t, err)
	t.Cleanup(func() { _ = h.Close() })
	return h, func(text string) int {
		require.NoError(t, h.Close())
		return strings.Count(log.String(), text)
	}
}

func TestBadMessagesAreAllCountedAndRarelyLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &wire{diary: new(diary)}
		h, lines := logged(t, &clockwork{}, host.Config{Transport: w, Check: func(_ coterie.NodeID, payload []byte) error {
			if string(payload) == "unsigned" {
				return errors.New("no signature")
			}
			return nil
		}})
		for range 2 {
			for range 100 {
				w.deliver("b", "unsigned", "garbled")
				w.deliver("c", "garbled")
			}
			time.Sleep(notice.Every)
		}
		require.EqualValues(t, 200, h.Metrics().Refused)
		require.EqualValues(t, 400, h.Metrics().Malformed)
		require.Equal(t, 2, lines(`"message rejected" node=a from=b`))
		require.Equal(t, 2, lines(`"malformed message" node=a from=b`))
		require.Equal(t, 2, lines(`"malformed message" node=a from=c`))
	})
}

func TestPanicThatStopsTheHostIsLoggedWithItsStack(t *testing.T) {
	var log bytes.Buffer
	core := &clockwork{tick: func(*coterie.Outbox, time.Time) { panic("bug") }}
	h, err := host.Start(core, host.Config{Transport: &wire{diary: new(diary)}, Log: slog.New(slog.NewTextHandler(&log, nil))})
	require.NoError(t, err)
	require.Error(t, h.Close())
	require.Contains(t, log.String(), "warnings_test.go")
}

func TestPanicOfCheckIsLoggedWithItsStack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &wire{diary: new(diary)}
		_, lines := logged(t, &clockwork{}, host.Config{Transport: w, Check: func(_ coterie.NodeID, payload []byte) error {
			if string(payload) == "crash" {
				panic("bug")
			}
			return errors.New("no signature")
		}})
		w.deliver("b", "unsigned", "crash", "crash")
		synctest.Wait()
		require.Equal(t, 1, lines("warnings_test.go"), "an earlier rejection does not hide the panic")
	})
}

func TestMessagesOverTheLimitAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		warnings := func(tooLarge func(time.Time, coterie.NodeID, int) bool) int {
			network := transport.NewNetwork(transport.NetworkConfig{MaxPayload: 10})
			network.Join("b")
			_, lines := logged(t, &clockwork{tick: func(out *coterie.Outbox, _ time.Time) {
				for size := 10; size <= 12; size++ {
					out.Send("b", make([]byte, size))
				}
				out.Send("unknown", nil)
			}}, host.Config{Transport: network.Join("a"), TooLarge: tooLarge})
			synctest.Wait()
			return lines("level=WARN")
		}
		require.Equal(t, 1, warnings(nil))
		require.Equal(t, 1, warnings(func(time.Time, coterie.NodeID, int) bool { return false }))
		var sizes []int
		require.Zero(t, warnings(func(_ time.Time, _ coterie.NodeID, bytes int) bool {
			sizes = append(sizes, bytes)
			return true
		}))
		require.Equal(t, []int{11, 12}, sizes)
	})
}

func TestSpinningCoreIsReportedAndSlowedDown(t *testing.T) {
	const enough = 5000 // Ticks; without this end a spin would stop virtual time
	for name, c := range map[string]struct {
		wake     func(now time.Time) time.Time
		sends    bool
		warnings int
		slowed   bool
	}{
		"a fixed time":            {wake: func(time.Time) time.Time { return time.Unix(1, 0) }, warnings: 1, slowed: true},
		"a second ago":            {wake: func(now time.Time) time.Time { return now.Add(-time.Second) }, warnings: 1, slowed: true},
		"now":                     {wake: func(now time.Time) time.Time { return now }, slowed: true},
		"now, and sends":          {wake: func(now time.Time) time.Time { return now }, sends: true},
		"a fixed time, and sends": {wake: func(time.Time) time.Time { return time.Unix(1, 0) }, sends: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ticks := 0
				h, lines := logged(t, &clockwork{tick: func(out *coterie.Outbox, now time.Time) {
					if ticks++; ticks <= enough {
						out.Wake(c.wake(now))
					}
					if c.sends {
						out.Send("b", nil)
					}
				}}, host.Config{Transport: &wire{diary: new(diary)}})
				time.Sleep(time.Second)
				require.Equal(t, c.slowed, h.Metrics().Ticks < 1600, "%d Ticks in a second", h.Metrics().Ticks)
				time.Sleep(5 * time.Second)
				require.EqualValues(t, enough, h.Metrics().Ticks, "the core goes on")
				require.Equal(t, c.warnings, lines("level=WARN"))
			})
		})
	}
}
