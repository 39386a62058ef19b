package registry

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/membership"
)

// hall is a group with perfect gossip. A member that is cut off is alone.
type hall struct {
	mu    sync.Mutex
	seats []*seat
}

// seat is the membership.Group of one incarnation of a member.
type seat struct {
	hall   *hall
	self   membership.Member[[]byte]
	cut    bool
	known  map[coterie.NodeID]membership.Member[[]byte]
	events chan membership.Event[[]byte]
}

func (h *hall) change(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
	for _, reader := range h.seats {
		for _, other := range h.seats {
			next := other.self
			old, known := reader.known[next.ID]
			if reader != other && (reader.cut || other.cut) {
				if !known {
					continue
				}
				next = old
				next.State = membership.Unreachable
			}
			if !known || old.State != next.State || old.Life != next.Life || old.Incarnation != next.Incarnation {
				reader.known[next.ID] = next
				reader.events <- membership.Event[[]byte]{Kind: membership.EventUpdate, Member: next}
			}
		}
	}
}

func (s *seat) Members() []membership.Member[[]byte] {
	s.hall.mu.Lock()
	defer s.hall.mu.Unlock()
	return slices.Collect(maps.Values(s.known))
}

func (s *seat) Events() iter.Seq[membership.Event[[]byte]] {
	return func(yield func(membership.Event[[]byte]) bool) {
		for event := range s.events {
			if !yield(event) {
				return
			}
		}
	}
}

func (s *seat) Update(_ context.Context, meta []byte) error {
	s.hall.change(func() { s.self.Meta, s.self.Incarnation = meta, s.self.Incarnation+1 })
	return nil
}

// modelEntry is a registration in the model.
type modelEntry struct {
	*Registration
	member  int
	id      string
	weight  float64
	removed bool
	heardBy [3]bool // by member
}

// model is a list of the registrations that are not closed, beside the real members. Member 0 never restarts and is never cut
// off. Only the members that reach it register and remove.
type model struct {
	hall     hall
	members  [3]*Gossip
	entries  []*modelEntry
	restarts uint32
}

func (m *model) start(t *rapid.T, i int) {
	m.restarts++
	s := &seat{
		hall: &m.hall, known: map[coterie.NodeID]membership.Member[[]byte]{}, events: make(chan membership.Event[[]byte], 1000),
		self: membership.Member[[]byte]{ID: coterie.NodeID(fmt.Sprint(i)), State: membership.Alive, Life: m.restarts},
	}
	m.hall.change(func() {
		if i == len(m.hall.seats) {
			m.hall.seats = append(m.hall.seats, s)
		} else {
			close(m.hall.seats[i].events)
			m.hall.seats[i] = s
		}
	})
	var err error
	m.members[i], err = New(Config{Group: s, Options: Options{Drain: -1}})
	require.NoError(t, err)
	m.entries = slices.DeleteFunc(m.entries, func(e *modelEntry) bool { return e.member == i })
	for _, e := range m.entries {
		e.heardBy[i] = false
	}
}

func (m *model) isCut(member int) bool { return m.hall.seats[member].cut }

func (m *model) remove(id string) (found bool) {
	for _, e := range m.entries {
		if e.id == id && !e.removed {
			e.removed, found = true, true
		}
	}
	return found
}

// step makes one random change in the real members and in the model.
func (m *model) step(t *rapid.T) {
	ctx, i := context.Background(), rapid.IntRange(0, len(m.members)-1).Draw(t, "member")
	id := rapid.SampledFrom([]string{"x", "y"}).Draw(t, "id")
	held := slices.IndexFunc(m.entries, func(e *modelEntry) bool { return e.id == id && !e.removed })
	knows := held < 0 || m.entries[held].heardBy[i]
	switch action := rapid.SampledFrom([]string{"register", "remove", "update", "close", "link", "restart"}).Draw(t, "action"); {
	case action == "register" && !m.isCut(i) && knows:
		reg, err := m.members[i].Register(ctx, instance(id))
		require.NoError(t, err)
		m.remove(id)
		m.entries = append(m.entries, &modelEntry{Registration: reg, member: i, id: id, weight: 1})
	case action == "remove" && !m.isCut(i) && knows:
		if err := Remove(ctx, m.members[i], "orders", id); m.remove(id) {
			require.NoError(t, err)
		}
	case action == "update" && held >= 0:
		m.entries[held].weight++
		require.NoError(t, m.entries[held].Update(ctx, m.entries[held].weight, nil))
	case action == "close" && held >= 0:
		require.NoError(t, m.entries[held].Close(ctx))
		m.entries = slices.Delete(m.entries, held, held+1)
	case action == "link" && i > 0:
		m.hall.change(func() { m.hall.seats[i].cut = !m.isCut(i) })
	case action == "restart" && i > 0:
		old := m.members[i]
		old.shut()
		m.start(t, i)
		require.NoError(t, old.Close(ctx))
	}
}

func (m *model) check(t *rapid.T) {
	time.Sleep(maxRepeatWait)
	synctest.Wait()
	want := map[string]string{}
	for _, e := range m.entries {
		for i := range e.heardBy {
			e.heardBy[i] = e.heardBy[i] || !m.isCut(i) && !m.isCut(e.member)
		}
		switch {
		case m.isCut(e.member):
		case e.removed:
			require.ErrorIs(t, e.Err(), ErrRemoved)
		default:
			require.NoError(t, e.Err())
			want[e.id] = fmt.Sprint(e.member, " ", e.weight)
		}
	}
	for i, g := range m.members {
		found, err := g.Find(context.Background(), orders)
		require.NoError(t, err)
		got := map[string]string{}
		for _, in := range found {
			got[in.ID] = fmt.Sprint(string(in.Node), " ", in.Weight)
		}
		if !m.isCut(i) {
			require.Equal(t, want, got, "at member %d", i)
		}
	}
}

func TestGossipAgreesWithAListOfRegistrations(t *testing.T) {
	testsize.Checks(t, 200, 20_000)
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			m := new(model)
			for i := range m.members {
				m.start(t, i)
			}
			defer func() {
				for _, g := range m.members {
					g.Close(context.Background())
				}
				for _, s := range m.hall.seats {
					close(s.events)
				}
			}()
			t.Repeat(map[string]func(*rapid.T){"step": m.step, "": m.check})
		})
	})
}
