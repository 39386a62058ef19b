package lock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// fenceMachine runs a Fence for weeks, through summaries and crashes, beside a map of the largest tokens.
type fenceMachine struct {
	fence   *Fence
	disk    *disk         // nil for a Fence in memory
	retain  time.Duration // FenceConfig.Retain
	model   map[string]lastUse
	largest map[string]uint64 // also of the expired names
	guarded map[string]bool
	waiting []waitingCheck
}

type lastUse struct {
	token     uint64 // the largest accepted token
	confirmed uint64 // the largest token for which a call has returned nil
	at        time.Time
}

// waitingCheck is a call of Fence.Check that has not returned yet.
type waitingCheck struct {
	name   string
	token  uint64
	result chan error
}

// disk is a journal that can wait for the test, and can fail in the middle of an Append.
type disk struct {
	journal
	gate chan int // if not nil, each Append takes from here how many of its records survive a crash, or noCrash
}

const noCrash = -1

func (d *disk) Append(records ...[]byte) error {
	if d.gate != nil {
		if written := <-d.gate; written != noCrash {
			d.records = append(d.records, records[:min(written, len(records))]...)
			return errFull
		}
	}
	return d.journal.Append(records...)
}

var anyName = rapid.SampledFrom([]string{"a", "b", ""})

// longNames do not fit into one summary.
var longNames = []string{
	strings.Repeat("x", summaryBytes/2), strings.Repeat("y", summaryBytes/2), strings.Repeat("z", summaryBytes/2),
}

func TestPropertyFence(t *testing.T) {
	testsize.Checks(t, 200, 5000)
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			m := &fenceMachine{model: map[string]lastUse{}, largest: map[string]uint64{}, guarded: map[string]bool{}}
			m.retain = rapid.SampledFrom([]time.Duration{0, 2 * 24 * time.Hour}).Draw(t, "retain")
			if rapid.IntRange(0, 3).Draw(t, "medium") < 3 {
				m.disk = &disk{journal: journal{slack: rapid.IntRange(0, 5).Draw(t, "slack")}}
			}
			m.Restart(t)
			t.Repeat(rapid.StateMachineActions(m))
		})
	})
}

// accept applies a token to the model, and returns the error that the Fence must return.
func (m *fenceMachine) accept(name string, token uint64) error {
	last := m.model[name]
	if token < last.token || token == 0 {
		return &StaleError{Name: name, Token: token, Seen: last.token}
	}
	now := time.Now()
	m.model[name] = lastUse{token: token, confirmed: last.confirmed, at: now}
	m.largest[name] = max(m.largest[name], token)
	if token > last.token {
		maps.DeleteFunc(m.model, func(name string, use lastUse) bool {
			inUse := m.guarded[name] || use.confirmed < use.token
			return now.Sub(use.at) >= cmp.Or(m.retain, 7*24*time.Hour) && !inUse
		})
	}
	return nil
}

func (m *fenceMachine) confirm(name string, token uint64) {
	use := m.model[name]
	use.confirmed = max(use.confirmed, token)
	m.model[name] = use
}

// expect is accept for a call that returns before the next call begins.
func (m *fenceMachine) expect(name string, token uint64) error {
	err := m.accept(name, token)
	if err == nil {
		m.confirm(name, token)
	}
	return err
}

func (m *fenceMachine) drawToken(t *rapid.T, name string) uint64 {
	return max(m.model[name].token, 1) - 1 + rapid.Uint64Range(0, 2).Draw(t, "token")
}

func (m *fenceMachine) Use(t *rapid.T) {
	name := anyName.Draw(t, "name")
	token := m.drawToken(t, name)
	require.Equal(t, m.expect(name, token), m.fence.Check(name, token))
}

func (m *fenceMachine) raise(t *rapid.T, name string) {
	token := m.largest[name] + 1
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
		m.raise(t, name)
	}
	hasLongNames := m.largest[longNames[0]] > 0 // the journal then needs several summaries to shrink
	if m.disk != nil && !hasLongNames {
		require.LessOrEqual(t, len(m.disk.records), max(64, 2*len(m.model))+m.disk.slack)
	}
}

func (m *fenceMachine) UseLongNames(t *rapid.T) {
	for _, name := range longNames {
		m.raise(t, name)
	}
}

// Overlap makes calls beside a slow disk, so that they share batches. It may end with a crash inside a batch.
func (m *fenceMachine) Overlap(t *rapid.T) {
	if m.disk == nil {
		t.Skip("no disk")
	}
	m.disk.gate = make(chan int)
	defer close(m.disk.gate) // after a failure, no call may stay in the bubble
	for range rapid.SampledFrom([]int{3, 10, 70}).Draw(t, "calls") {
		m.beginCheck(t)
		switch step := rapid.IntRange(0, 7).Draw(t, "step"); {
		case step == 7:
			m.Sleep(t)
		case step >= 5 && len(m.waiting) > 0:
			m.sync(t)
		}
	}
	if len(m.waiting) > 0 && rapid.Bool().Draw(t, "crash") {
		m.disk.gate <- rapid.IntRange(0, 10).Draw(t, "records written")
		for _, call := range m.waiting {
			require.ErrorIs(t, <-call.result, errFull)
		}
		m.waiting = nil
		require.ErrorIs(t, m.fence.Check("a", m.largest["a"]), errFull)
		m.Check(t)
		m.Restart(t)
	}
	for len(m.waiting) > 0 {
		m.sync(t)
	}
	m.disk.gate = nil
}

func (m *fenceMachine) beginCheck(t *rapid.T) {
	name := anyName.Draw(t, "name")
	token := m.model[name].token + 1
	if rapid.IntRange(0, 3).Draw(t, "any token") == 3 {
		token = m.drawToken(t, name)
	}
	want, result := m.accept(name, token), make(chan error, 1)
	go func() { result <- m.fence.Check(name, token) }()
	synctest.Wait()
	waits := want == nil && token > m.model[name].confirmed
	require.Equal(t, waits, len(result) == 0, "whether token %d of %q waits for the disk", token, name)
	if waits {
		m.waiting = append(m.waiting, waitingCheck{name, token, result})
	} else {
		require.Equal(t, want, <-result)
	}
}

// sync lets the disk finish one batch.
func (m *fenceMachine) sync(t *rapid.T) {
	m.disk.gate <- noCrash
	synctest.Wait()
	m.waiting = slices.DeleteFunc(m.waiting, func(call waitingCheck) bool {
		if len(call.result) == 0 {
			return false
		}
		require.NoError(t, <-call.result)
		m.confirm(call.name, call.token)
		return true
	})
	m.Check(t)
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
		// A second Guard cannot show this: synctest would wait forever for a goroutine that is blocked on a mutex.
		if writing := &m.fence.names[name].writing; writing.TryLock() {
			writing.Unlock()
			t.Fatalf("a second Guard could write %q now", name)
		}
		return errFull
	}))
}

func (m *fenceMachine) Sleep(t *rapid.T) {
	time.Sleep(time.Duration(rapid.IntRange(1, 8).Draw(t, "days")) * 24 * time.Hour)
}

func (m *fenceMachine) open(t *rapid.T) *Fence {
	cfg := FenceConfig{Retain: m.retain}
	if m.disk != nil {
		cfg.Journal = m.disk
	}
	fence, err := NewFence(cfg)
	require.NoError(t, err)
	return fence
}

// Restart resets the ages. An expired name or an unconfirmed token returns if the journal has one of its records.
// Check has already compared these records with the model.
func (m *fenceMachine) Restart(t *rapid.T) {
	synctest.Wait()
	m.fence = m.open(t)
	clear(m.model)
	if m.disk == nil {
		return
	}
	for name := range m.largest {
		if seen := m.fence.Seen(name); seen > 0 {
			m.model[name] = lastUse{token: seen, confirmed: seen, at: time.Now()}
		}
	}
}

// Check compares the model with the Fence, and with the Fence that a restart would give now.
func (m *fenceMachine) Check(t *rapid.T) {
	synctest.Wait()
	restarted := m.open(t)
	for name, largest := range m.largest {
		use := m.model[name]
		if seen := m.fence.Seen(name); seen != use.confirmed {
			t.Fatalf("%.20q has token %d at %v, but its last use is %+v", name, seen, time.Now(), use)
		}
		if seen := restarted.Seen(name); m.disk != nil && (seen < use.confirmed || seen > largest) {
			t.Fatalf("%.20q would return with token %d, not from %d to %d", name, seen, use.confirmed, largest)
		}
	}
}

// leaseMachine has one Lease at a time, and the service behind it.
type leaseMachine struct {
	lease    *Lease
	response error     // the next response of the service
	calls    int       // the releases that the service has received
	deadline time.Time // the deadline of the last release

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
		m.deadline, _ = ctx.Deadline()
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
	asks := !m.final
	if asks {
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
	synctest.Wait()
	if !asks {
		return
	}
	// A release in the background may last until the lease expires, and at least releaseTimeout.
	var deadline time.Time
	if ctx.Err() != nil && !m.expires.IsZero() {
		deadline = slices.MaxFunc([]time.Time{m.expires, time.Now().Add(releaseTimeout)}, time.Time.Compare)
	}
	require.Equal(t, deadline, m.deadline)
}

func (m *leaseMachine) Check(t *rapid.T) {
	require.Equal(t, errors.Is(m.state, ErrLost), closed(m.lease.Lost()))
	require.ErrorIs(t, m.lease.Err(), m.state)
	require.Equal(t, m.expires, m.lease.Expires())
	require.Equal(t, m.expected, m.calls)
	require.Equal(t, "x", m.lease.Name())
	require.EqualValues(t, 7, m.lease.Token())
}
