package gossip

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// burst is a sender a, and a receiver b that has lost every fifth message of a's burst.
type burst struct {
	t    *testing.T
	a, b *Core
	now  time.Time
}

func newBurst(t *testing.T, mode Mode, messages int, sender func(*Config)) *burst {
	peers := []coterie.NodeID{"a", "b"}
	p := &burst{
		t: t, now: start,
		a: newCore(t, mode, func(cfg *Config) { cfg.Peers = peers }, sender),
		b: newCore(t, mode, func(cfg *Config) { cfg.ID, cfg.Peers, cfg.Seed = "b", peers, 2 }),
	}
	for i := range messages {
		number, err := p.a.Broadcast(start, []byte("invalidate"))
		require.NoError(t, err)
		p.a.Ready()
		if i%5 != 2 {
			require.NoError(t, p.b.Step(start, "a", encodeRumors(kindGive, []*rumor{p.a.store.byID[id{source{"a", 1}, number}]})))
			p.b.Ready()
		}
	}
	return p
}

// run connects the nodes by a perfect link for some time.
func (p *burst) run(d time.Duration) {
	pass := func(from, to *Core) bool {
		sends := from.Ready().Send
		for _, e := range sends {
			require.LessOrEqual(p.t, len(e.Payload), maxChunk)
			require.NoError(p.t, to.Step(p.now, from.cfg.ID, e.Payload))
		}
		return len(sends) > 0
	}
	for end := p.now.Add(d); p.now.Before(end); p.now = p.now.Add(100 * time.Millisecond) {
		p.a.Tick(p.now)
		p.b.Tick(p.now)
		for busy := true; busy; {
			busy = pass(p.a, p.b)
			busy = pass(p.b, p.a) || busy
		}
	}
}

func TestRoundsRepairTheLossesOfABurst(t *testing.T) {
	const messages = 5 * 2 * digestSpans
	for _, mode := range []Mode{Pull, PushPull, Lazy} {
		t.Run(mode.String(), func(t *testing.T) {
			p := newBurst(t, mode, messages, func(*Config) {})
			require.EqualValues(t, messages/5, p.b.Metrics().Missing)
			digest, err := decode(p.b.digest(false))
			require.NoError(t, err)
			require.LessOrEqual(t, len(digest.digests[0].spans), digestSpans)
			p.run(2 * time.Second)
			m := p.b.Metrics()
			require.EqualValues(t, messages, m.Delivered)
			require.Zero(t, m.Missing)
			require.Less(t, m.Duplicates, uint64(messages/1000))
		})
	}
}

// The sender has dropped the older messages. Their gaps must not hide the newer gaps, nor stay forever, nor leave the count.
func TestGapsThatNoNodeCanFill(t *testing.T) {
	const lost, repairable = 2 * digestSpans, digestSpans
	p := newBurst(t, Lazy, 5*(lost+repairable), func(cfg *Config) {
		cfg.MaxMessage, cfg.MaxBytes = 10, 5*repairable*(10+overhead)
	})
	p.run(2 * time.Second)
	require.EqualValues(t, lost, p.b.Metrics().Missing)
	p.now = p.now.Add(time.Minute)
	p.run(time.Second)
	require.EqualValues(t, lost, p.b.Metrics().Missing)
	spans := p.b.store.heard[source{"a", 1}].spans
	require.Len(t, spans, baseSpans)
	require.LessOrEqual(t, p.b.store.heard[source{"a", 1}].peak, 2*baseSpans)
}

func TestGapsAreBoundedAndCounted(t *testing.T) {
	testsize.Checks(t, 20, 400)
	rapid.Check(t, func(t *rapid.T) {
		const numbers = 2003 // a prime, so that each stride visits all numbers
		stride := rapid.OneOf(rapid.SampledFrom([]uint64{2, numbers - 2}), rapid.Uint64Range(1, numbers-1)).Draw(t, "stride")
		room := rapid.IntRange(1, 600).Draw(t, "kept messages")
		var s store
		s.init()
		delivered, first, last := map[uint64]bool{}, uint64(numbers), uint64(1)
		for i := range uint64(2 * numbers) {
			m := id{number: 1 + (i+1)*stride%numbers}
			if s.has(m) {
				continue
			}
			require.False(t, delivered[m.number], "delivered twice")
			delivered[m.number], first, last = true, min(first, m.number), max(last, m.number)
			s.add(&rumor{id: m}, time.Time{}, 1)
			s.evict(time.Time{}, room*overhead)
			require.LessOrEqual(t, len(s.heard[source{}].spans), baseSpans+len(s.kept()))
			require.Equal(t, int64(last-first+1)-int64(len(delivered)), s.missing)
		}
	})
}
