package consensus

import (
	"context"
	"io"
	"iter"
	"maps"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/replicatest"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// book is a transport that notes the addresses it is told.
type book struct {
	coterie.Transport
	told   []string
	closed bool
}

func (b *book) SetPeer(id coterie.NodeID, address string) error {
	b.told = append(b.told, string(id)+"="+address)
	return nil
}

func (b *book) Close() error {
	b.closed = true
	return b.Transport.Close()
}

// The journal that hangs in a sync is left open, for to close it would be to wait for the sync; what else was opened is
// closed, and nobody who called is left waiting (hashicorp/raft#503).
func TestCloseWithWhileASyncHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := transport.NewNetwork(transport.NetworkConfig{})
		journal := new(replicatest.Journal)
		resume := journal.Hang()
		link := &book{Transport: net.Join("a")}
		d, err := Start(&solo{id: "a"}, Config{
			Transport: link, Journal: journal, Snapshots: newMemory(), StateMachine: new(tally), CloseTimeout: time.Minute,
		})
		require.NoError(t, err)
		d.own = []io.Closer{journal} // as StartNode leaves it
		response := make(chan error, 1)
		go func() {
			_, err := d.Propose(t.Context(), []byte("1"))
			response <- err
		}()
		synctest.Wait()
		began := time.Now()
		err = d.CloseWith([]io.Closer{link})
		require.ErrorIs(t, err, host.ErrJournalStuck)
		require.Equal(t, time.Minute, time.Since(began))
		require.True(t, link.closed)
		require.False(t, journal.Closed())
		require.Equal(t, err, d.Close(), "closing twice tells the same")
		err = <-response
		require.ErrorIs(t, err, coterie.ErrClosed)
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		_, err = d.Propose(t.Context(), []byte("1"))
		require.ErrorIs(t, err, coterie.ErrClosed)
		<-d.Done()
		resume() // the goroutine of the host ends at last
	})
}

func TestCloseWithClosesInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Config{})
		var order []string
		closer := func(name string) io.Closer { return closerFunc(func() { order = append(order, name) }) }
		require.NoError(t, r.CloseWith([]io.Closer{closer("transport"), closer("journal")}))
		require.NoError(t, r.CloseWith([]io.Closer{closer("again")}))
		require.Equal(t, []string{"transport", "journal"}, order)
	})
}

type closerFunc func()

func (f closerFunc) Close() error { f(); return nil }

// What StartNode opens is there again after a restart, and free after the Close.
func TestStartNodeOpensAndCloses(t *testing.T) {
	cfg := NodeConfig{
		Protocol: "solo", ID: "a", Dir: t.TempDir(), Listen: "127.0.0.1:0", MaxPayload: 1 << 20,
		Driver: Config{StateMachine: new(tally)},
	}
	for n := 1; n <= 3; n++ { // the log's lock and the port are free each time
		cfg.Driver.StateMachine = new(tally)
		d, err := StartNode(&solo{id: "a"}, cfg)
		require.NoError(t, err)
		result, err := d.Propose(t.Context(), []byte("1"))
		require.NoError(t, err)
		require.Equal(t, strconv.Itoa(n), string(result))
		if n == 2 {
			require.NoError(t, d.Snapshot(t.Context()))
		}
		require.NoError(t, d.Close())
		require.NoError(t, d.Close())
	}
	bad := cfg
	bad.Listen = "nowhere:at:all"
	_, err := StartNode(&solo{id: "a"}, bad)
	require.Error(t, err)
	d, err := StartNode(&solo{id: "a"}, cfg) // the failure has let go of the disk
	require.NoError(t, err)
	require.NoError(t, d.Close())
}

func TestStartNodeNamesTheField(t *testing.T) {
	good := func() NodeConfig {
		net := transport.NewNetwork(transport.NetworkConfig{})
		return NodeConfig{Protocol: "solo", ID: "a", Driver: Config{
			Transport: net.Join("a"), Journal: new(host.MemoryJournal), Snapshots: newMemory(), StateMachine: new(tally),
		}}
	}
	require.NoError(t, good().Validate())
	for field, spoil := range map[string]func(*NodeConfig){
		"StateMachine is nil":    func(c *NodeConfig) { c.Driver.StateMachine = nil },
		"Dir is empty":           func(c *NodeConfig) { c.Driver.Journal = nil },
		"Listen is empty":        func(c *NodeConfig) { c.Driver.Transport = nil },
		`Transport belongs to "`: func(c *NodeConfig) { c.ID = "b" },
		"TLS has no effect":      func(c *NodeConfig) { c.TLS = new(transport.Identity) },
	} {
		cfg := good()
		spoil(&cfg)
		_, err := StartNode(&solo{id: "a"}, cfg)
		require.ErrorContains(t, err, "solo: Config."+field)
	}
	cfg := good()
	cfg.Driver.Transport, cfg.Peers = nil, map[coterie.NodeID]string{"a": "127.0.0.1:1", "b": "there:1"}
	require.NoError(t, cfg.Validate(), "its own address is where it listens")
}

type moved map[coterie.NodeID]string

func (m moved) addresses() iter.Seq2[coterie.NodeID, string] {
	return func(yield func(coterie.NodeID, string) bool) {
		for _, id := range slices.Sorted(maps.Keys(m)) {
			if !yield(id, m[id]) {
				return
			}
		}
	}
}

// An address in the config is newer than the log's at the start, and older than any that the log has later.
func TestStartNodeFollowsAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := transport.NewNetwork(transport.NetworkConfig{})
		link := &book{Transport: net.Join("a")}
		seen := 0
		d, err := StartNode(&solo{id: "a"}, NodeConfig{
			Protocol: "solo", ID: "a", Peers: map[coterie.NodeID]string{"a": "a:1", "b": "b:1", "c": ""},
			Driver: Config{
				Transport: link, Journal: new(host.MemoryJournal), Snapshots: newMemory(), StateMachine: new(tally),
				Event: func(_ time.Time, event any) {
					if _, ok := event.(moved); ok {
						seen++
					}
				},
			},
			Addresses: func(event any) iter.Seq2[coterie.NodeID, string] {
				if m, ok := event.(moved); ok {
					return m.addresses()
				}
				return nil
			},
		})
		require.NoError(t, err)
		defer d.Close()
		tell := func(m moved) []string {
			link.told = nil
			require.NoError(t, d.Do(t.Context(), func(_ time.Time, s *solo) { s.Emit(m) }))
			synctest.Wait()
			return link.told
		}
		require.Equal(t, []string{"c=c:1"}, tell(moved{"b": "b:old", "c": "c:1"}), "b is where the config says")
		require.Empty(t, tell(moved{"b": "b:old", "c": "c:1"}))
		require.Equal(t, []string{"b=b:2"}, tell(moved{"b": "b:2", "c": ""}))
		require.Equal(t, 3, seen, "the caller's own Event sees them too")
	})
}

// A call that is answered returns the response; one that is not, ErrUnknownOutcome.
func TestCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Config{})
		defer r.stop(t)
		calls := r.calls.Len
		require.NoError(t, r.Call(t.Context(), func(_ time.Time, s *solo, id uint64) { s.Emit(Done{ID: id}) }))
		err := r.Call(t.Context(), func(_ time.Time, s *solo, id uint64) { s.Emit(Done{id, io.ErrNoProgress}) })
		require.Equal(t, io.ErrNoProgress, err)
		var late uint64
		response := make(chan error, 1)
		go func() { response <- r.Call(t.Context(), func(_ time.Time, _ *solo, id uint64) { late = id }) }()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err = r.Call(ctx, func(_ time.Time, s *solo, _ uint64) { s.Emit(Done{ID: 1 << 40}) })
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		require.ErrorIs(t, err, ctx.Err())
		require.Equal(t, 1, calls())
		r.mustDo(t, func(s *solo) { s.Emit(Done{ID: late}); s.Emit(Done{ID: late}) })
		require.NoError(t, <-response)
		err = r.Call(ctx, func(time.Time, *solo, uint64) { t.Error("it has run") })
		require.Equal(t, ctx.Err(), err)

		go func() { response <- r.Call(t.Context(), func(time.Time, *solo, uint64) {}) }()
		synctest.Wait()
		require.NoError(t, r.Close())
		err = <-response
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		require.ErrorIs(t, err, coterie.ErrClosed)
		require.Zero(t, calls())
	})
}
