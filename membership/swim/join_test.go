package swim_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/membership"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/transport"
	"github.com/stretchr/testify/require"
)

// lan is a network with addresses, for a bubble. Each packet takes 10 ms, so an early Join returns before it arrives.
type lan struct {
	sync.Mutex
	handlers map[string]func(coterie.NodeID, []byte)
	cut      map[string]bool // addresses that send nothing
}

func newLAN() *lan {
	return &lan{handlers: map[string]func(coterie.NodeID, []byte){}, cut: map[string]bool{}}
}

// muteA sets whether the packets of the member "a" are lost.
func (l *lan) muteA(on bool) {
	l.Lock()
	defer l.Unlock()
	l.cut["a:1"] = on
}

// start starts a member. The transport knows the members "a" and "c" at the addresses "a:1" and "c:1".
func (l *lan) start(t *testing.T, cfg swim.Config) *swim.Node {
	t.Helper()
	cfg.Group = "test"
	cfg.Transport = &socket{l, cfg.ID, cfg.Address, map[coterie.NodeID]string{"a": "a:1", "c": "c:1"}}
	node, err := swim.Start(cfg)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, node.Close()) })
	return node
}

// socket is a transport with an address book, as package udp has.
type socket struct {
	*lan
	id      coterie.NodeID
	address string
	peers   map[coterie.NodeID]string // used by the member's goroutine only
}

func (s *socket) LocalID() coterie.NodeID { return s.id }
func (s *socket) Close() error            { return nil }

func (s *socket) SetPeer(id coterie.NodeID, address string) error {
	s.peers[id] = address
	return nil
}

func (s *socket) Receive(handle func(coterie.NodeID, []byte)) {
	s.Lock()
	defer s.Unlock()
	s.handlers[s.address] = handle
}

func (s *socket) Send(to coterie.NodeID, payload []byte) error {
	address, ok := transport.AddressOf(to)
	if !ok {
		address = s.peers[to]
	}
	if address == "" {
		return transport.ErrUnknownPeer
	}
	s.Lock()
	defer s.Unlock()
	if handle := s.handlers[address]; handle != nil && !s.cut[s.address] {
		time.AfterFunc(10*time.Millisecond, func() { handle(s.id, payload) })
	}
	return nil
}

// until returns at the moment at which a member reports a state of "b".
func until(n *swim.Node, state membership.State) {
	for e := range n.Events() {
		if e.Member.ID == "b" && e.Member.State == state {
			return
		}
	}
}

// requireAdmitted joins "b", and requires that the seed has its current record when Join returns.
func requireAdmitted(t *testing.T, seed, b *swim.Node, seeds ...coterie.NodeID) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	require.NoError(t, b.Join(ctx, seeds...))
	want, _ := b.Member("b")
	got, _ := seed.Member("b")
	require.Equal(t, []any{membership.Alive, want.Life, want.Address}, []any{got.State, got.Life, got.Address})
}

// The seed remembers an earlier incarnation in each state. Either incarnation may have the larger number.
func TestJoinWaitsUntilTheSeedHasTheNewLife(t *testing.T) {
	for state := membership.Alive; state <= membership.Left; state++ {
		for _, address := range []string{"b:1", "b:2"} {
			for _, lives := range [][2]uint64{{1, 2}, {2, 1}} {
				for _, seeds := range [][]coterie.NodeID{nil, {"a"}, {transport.At("a:1")}} {
					t.Run(fmt.Sprint(state, address, lives, seeds), func(t *testing.T) {
						synctest.Test(t, func(t *testing.T) { returnAfter(t, state, address, lives, seeds) })
					})
				}
			}
		}
	}
}

func returnAfter(t *testing.T, state membership.State, address string, lives [2]uint64, seeds []coterie.NodeID) {
	l := newLAN()
	a := l.start(t, swim.Config{ID: "a", Address: "a:1", Seed: 3})
	old := l.start(t, swim.Config{ID: "b", Address: "b:1", Seed: lives[0]})
	requireAdmitted(t, a, old, "a")
	if state == membership.Left {
		require.NoError(t, old.Leave(t.Context()))
	}
	require.NoError(t, old.Close())
	if state == membership.Dead {
		until(a, membership.Unreachable)
		require.NoError(t, a.Remove(t.Context(), "b"))
	}
	until(a, state)
	cfg := swim.Config{ID: "b", Address: address, Seed: lives[1]}
	if seeds == nil {
		cfg.Seeds = []coterie.NodeID{"a"}
	}
	requireAdmitted(t, a, l.start(t, cfg), seeds...)
}

// A member that was cut off joins again without a restart.
func TestJoinRefutesASuspicion(t *testing.T) {
	for _, state := range []membership.State{membership.Suspect, membership.Unreachable} {
		synctest.Test(t, func(t *testing.T) {
			l := newLAN()
			a := l.start(t, swim.Config{ID: "a", Address: "a:1", Seed: 1})
			b := l.start(t, swim.Config{ID: "b", Address: "b:1", Seed: 2, ProbeInterval: time.Hour})
			requireAdmitted(t, a, b, "a")
			l.muteA(true) // b hears neither the probes nor the suspicion
			until(a, state)
			joined := make(chan struct{})
			time.AfterFunc(2*time.Second, func() { // the suspicion is no longer news, so no response carries it
				defer close(joined)
				l.muteA(false)
				requireAdmitted(t, a, b, "a")
			})
			<-joined
		})
	}
}

// Other members answer while the responses of the seed are lost.
func TestJoinWaitsForItsOwnSeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLAN()
		calm := func(id coterie.NodeID, seed uint64) *swim.Node { // only Join repeats a question
			cfg := swim.Config{ID: id, Address: string(id) + ":1", Seed: seed}
			cfg.ProbeInterval, cfg.SyncInterval, cfg.RetryInterval = time.Hour, time.Hour, time.Hour
			return l.start(t, cfg)
		}
		a, b := calm("a", 1), calm("b", 2)
		calm("c", 3)
		require.NoError(t, b.Join(t.Context(), "c"))
		l.muteA(true)
		time.AfterFunc(time.Second, func() { l.muteA(false) })
		begin := time.Now()
		requireAdmitted(t, a, b, "a")
		require.Greater(t, time.Since(begin), time.Second)
	})
}

// Without an argument Join waits for a seed of Config while one is up, and for any member afterwards.
func TestJoinOutlivesTheSeeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLAN()
		a := l.start(t, swim.Config{ID: "a", Address: "a:1", Seed: 1})
		b := l.start(t, swim.Config{ID: "b", Address: "b:1", Seed: 2, Seeds: []coterie.NodeID{"a"}})
		c := l.start(t, swim.Config{ID: "c", Address: "c:1", Seed: 3})
		require.NoError(t, b.Join(t.Context()))
		require.NoError(t, c.Join(t.Context(), "a"))
		require.NoError(t, a.Close())
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.NoError(t, b.Join(ctx))
		m, _ := b.Member("a")
		require.Equal(t, membership.Unreachable, m.State)
	})
}

// All members have the same list of addresses, and the other address is wrong.
func TestMemberIsNotItsOwnSeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLAN().start(t, swim.Config{ID: "b", Address: "b:1", Seed: 1})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.ErrorIs(t, b.Join(ctx, transport.At("b:1"), transport.At("nowhere:1")), context.DeadlineExceeded)
	})
}

func TestOnlyAMemberThatStaysAloneWarns(t *testing.T) {
	for seedStartsAfter, warns := range map[time.Duration]bool{20 * time.Second: false, 3 * time.Minute: true} {
		synctest.Test(t, func(t *testing.T) {
			var log testkit.Log
			network := transport.NewNetwork(transport.NetworkConfig{})
			for _, id := range []coterie.NodeID{"a", "b"} {
				link := network.Join(id)
				defer link.Close()
				node, err := swim.Start(swim.Config{ID: id, Group: "shop", Seeds: []coterie.NodeID{"b"}, Transport: link, Log: log.Logger()})
				require.NoError(t, err)
				defer node.Close()
				time.Sleep(seedStartsAfter)
			}
			time.Sleep(5 * time.Minute)
			require.Equal(t, warns, strings.Contains(log.String(), `WARN msg="swim: no seed has admitted`), log.String())
		})
	}
}

// All machines often get the address of the first one as their seed.
func TestMemberWhoseSeedIsItsOwnAddressDoesNotWarn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log testkit.Log
		link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
		defer link.Close()
		node, err := swim.Start(swim.Config{
			ID: "a", Group: "shop", Address: "10.0.0.1:7946", Seeds: []coterie.NodeID{"a", transport.At("10.0.0.1:7946")},
			Transport: link, Log: log.Logger(),
		})
		require.NoError(t, err)
		defer node.Close()
		time.Sleep(5 * time.Minute)
		require.NotContains(t, log.String(), "WARN")
	})
}
