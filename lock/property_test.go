package lock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// fenceMachine runs a Fence for weeks, beside a map of the largest tokens.
type fenceMachine struct {
	fence   *Fence
	journal *journal // nil for a Fence in memory
	model   map[string]lastUse
	largest map[string]uint64 // also of the expired names
	guarded map[string]bool
}

type lastUse struct {
	token uint64
	at    time.Time
}

var anyName = rapid.SampledFrom([]string{"a", "b", ""})

func TestPropertyFence(t *testing.T) {
	testsize.Checks(t, 100, 5000)
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			m := &fenceMachine{model: map[string]lastUse{}, largest: map[string]uint64{}, guarded: map[string]bool{}}
			if rapid.Bool().Draw(t, "durable") {
				m.journal = &journal{slack: rapid.IntRange(0, 5).Draw(t, "slack")}
			}
			m.Restart(t)
			t.Repeat(rapid.StateMachineActions(m))
		})
	})
}

// expect applies a token to the model, and returns the error that the Fence must return.
func (m *fenceMachine) expect(name string, token uint64) error {
	seen := m.model[name].token
	if token < seen || token == 0 {
		return &StaleError{Name: name, Token: token, Seen: seen}
	}
	m.model[name] = lastUse{token, time.Now()}
	m.largest[name] = max(m.largest[name], token)
	if token > seen {
		now := time.Now()
		maps.DeleteFunc(m.model, func(name string, use lastUse) bool { return now.Sub(use.at) >= defaultRetain && !m.guarded[name] })
	}
	return nil
}

func (m *fenceMachine) drawToken(t *rapid.T, name string) uint64 {
	return max(m.model[name].token, 1) - 1 + rapid.Uint64Range(0, 2).Draw(t, "token")
}

func (m *fenceMachine) Use(t *rapid.T) {
	name := anyName.Draw(t, "name")
	token := m.drawToken(t, name)
	require.Equal(t, m.expect(name, token), m.fence.Check(name, token))
}

// UseMany writes enough records for a summary.
func (m *fenceMachine) UseMany(t *rapid.T) {
	newNames := rapid.Bool().Draw(t, "new names")
	for range rapid.SampledFrom([]int{5, 70}).Draw(t, "tokens") {
		name := "busy"
		if newNames {
			name = fmt.Sprint("order/", len(m.largest))
		}
		token := m.largest[name] + 1
		require.Equal(t, m.expect(name, token), m.fence.Check(name, token))
	}
	if m.journal != nil {
		require.LessOrEqual(t, len(m.journal.records), max(64, 2*len(m.model))+m.journal.slack)
	}
}

// Guard has a write that takes days, and calls the Fence meanwhile.
func (m *fenceMachine) Guard(t *rapid.T) {
	name := anyName.Draw(t, "name")
	token := m.drawToken(t, name)
	want := cmp.Or(m.expect(name, token), errFull)
	require.Equal(t, want, m.fence.Guard(name, token, func() error {
		m.guarded[name] = true
		defer clear(m.guarded)
		m.Sleep(t)
		m.Use(t)
		return errFull
	}))
}

func (m *fenceMachine) Sleep(t *rapid.T) {
	time.Sleep(time.Duration(rapid.IntRange(1, 8).Draw(t, "days")) * 24 * time.Hour)
}

// Restart resets the ages. An expired name returns if the journal still has one of its records.
func (m *fenceMachine) Restart(t *rapid.T) {
	if m.journal == nil {
		m.fence = newFence(t, nil)
		clear(m.model)
		return
	}
	synctest.Wait()
	m.fence = newFence(t, m.journal)
	for name, largest := range m.largest {
		seen := m.fence.Seen(name)
		if seen < m.model[name].token || seen > largest {
			t.Fatalf("%q returns with token %d, not from %d to %d", name, seen, m.model[name].token, largest)
		}
		if seen > 0 {
			m.model[name] = lastUse{seen, time.Now()}
		}
	}
}

func (m *fenceMachine) Check(t *rapid.T) {
	for name := range m.largest {
		if seen := m.fence.Seen(name); seen != m.model[name].token {
			t.Fatalf("%q has token %d at %v, but its last use is %+v", name, seen, time.Now(), m.model[name])
		}
	}
}

// leaseMachine has one Lease at a time, and the service behind it.
type leaseMachine struct {
	lease    *Lease
	response error // the next response of the service
	calls    int   // the releases that the service has received

	expires  time.Time
	state    error // the result of Lease.Err
	final    bool  // Release has its final result
	result   error
	expected int // the model of calls
}

func TestPropertyLease(t *testing.T) {
	testsize.Checks(t, 100, 5000)
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			m := new(leaseMachine)
			m.Acquire(t)
			t.Repeat(rapid.StateMachineActions(m))
		})
	})
}

func (m *leaseMachine) Acquire(t *rapid.T) {
	*m = leaseMachine{}
	if !rapid.Bool().Draw(t, "never expires") {
		m.expires = time.Now().Add(10 * time.Second)
	}
	m.lease = NewLease(LeaseConfig{Name: "x", Token: 7, Expires: m.expires, Release: func(ctx context.Context) error {
		m.lease.Lose() // a Locker may call back in; the lease is no longer held
		m.calls++
		return cmp.Or(ctx.Err(), m.response)
	}})
}

func (m *leaseMachine) Sleep(t *rapid.T) {
	time.Sleep(rapid.SampledFrom([]time.Duration{5 * time.Second, 10*time.Second - 1, 24 * time.Hour}).Draw(t, "duration"))
	if !m.expires.IsZero() && !time.Now().Before(m.expires) {
		m.state = cmp.Or(m.state, ErrLost)
	}
}

func (m *leaseMachine) Extend(t *rapid.T) {
	expires := time.Now().Add(time.Duration(rapid.IntRange(0, 20).Draw(t, "seconds")) * time.Second)
	require.Equal(t, m.state == nil, m.lease.Extend(expires))
	if m.state == nil && !m.expires.IsZero() && expires.After(m.expires) {
		m.expires = expires
	}
}

func (m *leaseMachine) Lose(*rapid.T) {
	m.lease.Lose()
	m.state = cmp.Or(m.state, ErrLost)
}

func (m *leaseMachine) Release(t *rapid.T) {
	m.response = rapid.SampledFrom([]error{nil, errFull, ErrLost}).Draw(t, "response")
	m.state = cmp.Or(m.state, ErrReleased)
	if !m.final {
		m.expected++
		m.result = m.response
		if errors.Is(m.state, ErrLost) {
			m.result = ErrLost
		}
		m.final = !errors.Is(m.result, errFull)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if rapid.Bool().Draw(t, "cancelled") {
		cancel()
	}
	require.ErrorIs(t, m.lease.Release(ctx), cmp.Or(ctx.Err(), m.result))
}

func (m *leaseMachine) Check(t *rapid.T) {
	require.Equal(t, errors.Is(m.state, ErrLost), closed(m.lease.Lost()))
	require.ErrorIs(t, m.lease.Err(), m.state)
	require.Equal(t, m.expires, m.lease.Expires())
	require.Equal(t, m.expected, m.calls)
	require.Equal(t, "x", m.lease.Name())
	require.EqualValues(t, 7, m.lease.Token())
}
