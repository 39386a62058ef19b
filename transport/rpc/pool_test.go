package rpc

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring/balance"
)

// farm is a set of servers in memory, and the list of them. The address of a server is its name.
type farm struct {
	t       *testing.T
	client  *Client
	lists   chan ServerList
	errs    chan error
	runs    *tally
	servers map[string]*Server
	wires   sync.Map     // of *wires, by name
	last    atomic.Value // the name of the server that began a call last
}

const workTime = 10 * time.Millisecond

// onFarm runs a test with a client of the servers a, b and c.
func onFarm(t *testing.T, cfg ClientConfig, test func(t *testing.T, f *farm)) {
	synctest.Test(t, func(t *testing.T) {
		f := &farm{t: t, lists: make(chan ServerList), errs: make(chan error), runs: newTally(), servers: map[string]*Server{}}
		f.start("a", "b", "c")
		cfg.Servers = f
		cfg.DialAddr = func(ctx context.Context, addr string) (net.Conn, error) { return f.wiresOf(addr).Dial(ctx) }
		f.client = newTestClient(t, cfg)
		f.list(nil, "a", "b", "c")
		test(t, f)
	})
}

func inTurn(o Options) ClientConfig {
	b, _ := balance.NewRoundRobin(balance.Config[coterie.NodeID]{})
	return ClientConfig{Balance: b, Options: o}
}

func byKey(o Options) ClientConfig {
	b, _ := balance.NewConsistent(balance.Config[coterie.NodeID]{}, 100, func(id coterie.NodeID) string { return string(id) })
	return ClientConfig{Balance: b, Options: o}
}

// wiresOf returns the network of a server. A server that was never started is silent.
func (f *farm) wiresOf(name string) *wires {
	w, _ := f.wires.LoadOrStore(name, newWires())
	return w.(*wires)
}

func (f *farm) start(names ...string) {
	for _, name := range names {
		s, w := newTestServer(f.t, ServerConfig{}), newWires()
		Handle(s, "work", func(ctx context.Context, id string) (string, error) {
			f.runs.do(ctx, id)
			f.last.Store(name)
			if id == "hang at "+name {
				<-ctx.Done()
				time.Sleep(workTime)
			}
			time.Sleep(workTime)
			return name, nil
		})
		HandleServerStream(s, "twice", func(_ context.Context, _ string, send func(string) error) error {
			err := send(name)
			time.Sleep(workTime)
			return errors.Join(err, send(name))
		})
		f.servers[name] = s
		f.wires.Store(name, w)
		serveOn(s, w)
	}
}

func (f *farm) Watch(ctx context.Context) iter.Seq2[ServerList, error] {
	return func(yield func(ServerList, error) bool) {
		for {
			select {
			case list := <-f.lists:
				if !yield(list, nil) {
					return
				}
			case err := <-f.errs:
				yield(ServerList{}, err)
				return
			case <-ctx.Done():
				return
			}
		}
	}
}

func (f *farm) list(left []coterie.NodeID, names ...string) {
	list := ServerList{Left: left}
	for _, name := range names {
		list.Servers = append(list.Servers, Target{Addr: name})
	}
	f.lists <- list
	synctest.Wait()
}

func (f *farm) call(id string) (string, error) {
	return Call[string, string](f.t.Context(), f.client, "work", id)
}

// shares makes calls one after another, and counts them by server.
func (f *farm) shares(calls int) map[string]int {
	shares := map[string]int{}
	for range calls {
		name, err := f.call("")
		require.NoError(f.t, err)
		shares[name]++
	}
	return shares
}

// begin starts the call "held", and returns while its handler runs.
func (f *farm) begin() (server string, result <-chan error) {
	done := make(chan error, 1)
	go func() {
		_, err := f.call("held")
		done <- err
	}()
	synctest.Wait()
	return f.last.Load().(string), done
}

// underLoad runs callers, which get unique ids, for as long as the script runs.
func underLoad(callers int, call func(id string), script func()) {
	var stop atomic.Bool
	var wg sync.WaitGroup
	for caller := range callers {
		wg.Go(func() {
			for i := 0; !stop.Load(); i++ {
				call(fmt.Sprint(caller, "/", i))
			}
		})
	}
	defer wg.Wait()
	defer stop.Store(true)
	script()
}

func TestACallThatDidNotRunGoesToAnotherServerAtOnce(t *testing.T) {
	for _, semantics := range []Semantics{Maybe, AtLeastOnce, AtMostOnce} {
		onFarm(t, inTurn(Options{Semantics: semantics}), func(t *testing.T, f *farm) {
			f.list(nil, "a", "b", "c", "silent")
			f.servers["a"].Close()
			f.servers["b"].mu.Lock()
			f.servers["b"].draining = true // the client has not heard of the Shutdown yet
			f.servers["b"].mu.Unlock()
			synctest.Wait()
			began := time.Now()
			require.Equal(t, map[string]int{"c": 6}, f.shares(6))
			require.Equal(t, 6*workTime, time.Since(began))
			require.NotZero(t, f.client.BalanceMetrics().Failovers)
			for range 3 {
				for name, err := range CallServerStream[string, string](t.Context(), f.client, "twice", "") {
					require.NoError(t, err)
					require.Equal(t, "c", name)
				}
			}
		})
	}
}

func TestACallThatMayHaveRunEndsWhenItsServerIsGone(t *testing.T) {
	for _, semantics := range []Semantics{Maybe, AtMostOnce} {
		onFarm(t, inTurn(Options{Semantics: semantics}), func(t *testing.T, f *farm) {
			server, result := f.begin()
			f.servers[server].Close()
			require.ErrorIs(t, <-result, coterie.ErrUnknownOutcome)
			require.Equal(t, 1, f.runs.of("held"))
		})
	}
}

func TestAtMostOnceStaysAtItsFirstServer(t *testing.T) {
	onFarm(t, inTurn(Options{Semantics: AtMostOnce}), func(t *testing.T, f *farm) {
		server, result := f.begin()
		f.wiresOf(server).setDown(true)
		f.wiresOf(server).cut()
		time.Sleep(time.Second)
		f.wiresOf(server).setDown(false)
		require.NoError(t, <-result)
		require.Equal(t, 1, f.runs.of("held"))
	})
}

func TestAKilledServerFailsNoRepeatableCall(t *testing.T) {
	onFarm(t, ClientConfig{Options: Options{Semantics: AtLeastOnce}}, func(t *testing.T, f *farm) {
		underLoad(64, func(id string) {
			_, err := f.call(id)
			assert.NoError(t, err)
		}, func() {
			time.Sleep(workTime * 5 / 2)
			f.servers[f.last.Load().(string)].Close()
			time.Sleep(3 * workTime)
		})
		require.NotZero(t, f.client.Metrics().Methods["work"].Retries)
		require.EqualValues(t, 1, f.client.Metrics().Broken)
	})
}

func TestARollingRestartFailsNoCallAndNoStream(t *testing.T) {
	for _, semantics := range []Semantics{Maybe, AtMostOnce} {
		onFarm(t, inTurn(Options{Semantics: semantics}), func(t *testing.T, f *farm) {
			underLoad(8, func(id string) {
				_, err := f.call(id)
				assert.NoError(t, err)
				assert.Equal(t, 1, f.runs.of(id))
				servers := ""
				for name, err := range CallServerStream[string, string](t.Context(), f.client, "twice", id) {
					assert.NoError(t, err)
					servers += name
				}
				assert.Contains(t, []string{"aa", "bb", "cc"}, servers, "a stream stays at its server")
			}, func() {
				for _, name := range []string{"a", "b", "c"} {
					time.Sleep(5 * workTime)
					require.NoError(t, f.servers[name].Shutdown(t.Context()))
					f.start(name)
				}
			})
		})
	}
}

// grpc/grpc#12295.
func TestNewServersGetTheirShareWithinASecond(t *testing.T) {
	onFarm(t, ClientConfig{}, func(t *testing.T, f *farm) {
		underLoad(10, func(id string) { f.call(id) }, func() {
			time.Sleep(10 * workTime)
			f.start("d", "e")
			f.list(nil, "a", "b", "c", "d", "e")
			time.Sleep(time.Second)
		})
		for _, name := range []string{"d", "e"} {
			require.InDelta(t, 200, f.servers[name].Metrics().Methods["work"].Calls, 80)
		}
	})
}

func TestAServerThatLeftEndsItsCallsAndThenItsConnectionCloses(t *testing.T) {
	onFarm(t, ClientConfig{}, func(t *testing.T, f *farm) {
		server, result := f.begin()
		f.list([]coterie.NodeID{coterie.NodeID(server)})
		require.Equal(t, 1, f.servers[server].Metrics().Connected)
		require.NotContains(t, f.shares(6), server)
		require.NoError(t, <-result)
		require.Zero(t, f.servers[server].Metrics().Connected)
	})
}

// grpc/grpc#40452.
func TestAnErrorOrAnEmptyListDoesNotEmptyTheClient(t *testing.T) {
	onFarm(t, inTurn(Options{}), func(t *testing.T, f *farm) {
		f.list(nil, "a") // leases end one after another
		f.errs <- coterie.ErrClosed
		time.Sleep(time.Minute)
		f.list(nil)
		time.Sleep(time.Minute)
		require.Equal(t, 2*time.Minute, f.client.BalanceMetrics().ListAge)
		require.EqualValues(t, 1, f.client.BalanceMetrics().ListErrors)
		require.Len(t, f.shares(6), 3)

		f.list(nil, "a")
		require.Len(t, f.shares(6), 3, "only a goodbye removes a server at once")
		f.servers["b"].Close()
		time.Sleep(time.Second)
		require.Len(t, f.client.BalanceMetrics().Servers, 2, "b rejects connections")
		time.Sleep(5 * time.Second)
		require.Equal(t, map[string]int{"a": 6}, f.shares(6))
	})
}

func TestACallWithoutAConnectionDialsEachServerOnce(t *testing.T) {
	onFarm(t, ClientConfig{}, func(t *testing.T, f *farm) {
		for _, s := range f.servers {
			s.Close()
		}
		time.Sleep(10 * time.Second)
		began := time.Now()
		_, err := f.call("")
		require.ErrorIs(t, err, ErrUnreachable)
		synctest.Wait()
		f.start("b")
		require.Equal(t, map[string]int{"b": 1}, f.shares(1))
		require.Equal(t, workTime, time.Since(began))
		f.client.Close()
		_, err = f.call("")
		require.ErrorIs(t, err, coterie.ErrClosed)
	})
}

func TestCallsWithOneKeyGoToOneServer(t *testing.T) {
	onFarm(t, byKey(Options{}), func(t *testing.T, f *farm) {
		pairs, servers := map[string]bool{}, map[string]bool{}
		for i := range 60 {
			key := fmt.Sprint(i % 20)
			name, err := Call[string, string](WithKey(t.Context(), key), f.client, "work", "")
			require.NoError(t, err)
			pairs[key+name], servers[name] = true, true
		}
		require.Len(t, pairs, 20)
		require.Len(t, servers, 3)
	})
}

func TestHedgesGoToAnotherServer(t *testing.T) {
	requireSecondTryElsewhere(t, Options{Semantics: AtLeastOnce, Hedge: time.Second})
}

func TestRetriesGoToAnotherServer(t *testing.T) {
	requireSecondTryElsewhere(t, Options{Semantics: AtLeastOnce, TryTimeout: time.Second, MaxTries: 2})
}

func requireSecondTryElsewhere(t *testing.T, o Options) {
	onFarm(t, byKey(o), func(t *testing.T, f *farm) {
		usual, err := f.call("")
		require.NoError(t, err)
		other, err := f.call("hang at " + usual)
		require.NoError(t, err)
		require.NotEqual(t, usual, other)
	})
}

func TestWeightsAndAddressesChangeAndBadTargetsAreSkipped(t *testing.T) {
	onFarm(t, inTurn(Options{}), func(t *testing.T, f *farm) {
		f.start("d")
		f.lists <- ServerList{Servers: []Target{
			{Addr: "a", Weight: 3}, {Addr: "b"}, {ID: "c", Addr: "d"}, {ID: "x"}, {Addr: "y", Weight: math.NaN()}, {Addr: "b"},
		}}
		synctest.Wait()
		require.Equal(t, map[string]int{"a": 6, "b": 2, "d": 2}, f.shares(10))
		require.EqualValues(t, 3, f.client.BalanceMetrics().BadTargets)
	})
}

func TestASubsetReplacesAnUnreachableServer(t *testing.T) {
	onFarm(t, ClientConfig{Subset: 1}, func(t *testing.T, f *farm) {
		require.Len(t, f.shares(6), 1)
		require.EqualValues(t, 1, f.client.Metrics().Dials)
		f.servers[f.last.Load().(string)].Close()
		synctest.Wait()
		require.Len(t, f.shares(6), 1)
	})
}

func TestASubsetHasEachFailureDomainInProportion(t *testing.T) {
	var targets []Target
	for i := range 40 {
		targets = append(targets, Target{Addr: fmt.Sprint(i), Domain: fmt.Sprint(min(i%4, 2))})
	}
	used := map[Target]bool{}
	for client := range 100 {
		domains := map[string]int{}
		for _, target := range rank(fmt.Sprint(client), validTargets(targets))[:8] {
			domains[target.Domain]++
			used[target] = true
		}
		require.Equal(t, map[string]int{"0": 2, "1": 2, "2": 4}, domains)
	}
	require.Len(t, used, 40)
}

func TestEachServerProvesItsTargetID(t *testing.T) {
	ca := mustCA(t)
	s := newTestServer(t, ServerConfig{ID: "a", TLS: mustIdentity(t, ca, "a")})
	Handle(s, "echo", echo)
	addr := mustListen(t, s)
	for id, want := range map[coterie.NodeID]error{"a": nil, "b": ErrUnreachable} {
		c := newTestClient(t, ClientConfig{
			ID: "client", TLS: mustIdentity(t, ca, "client"), Servers: ServerList{Servers: []Target{{ID: id, Addr: addr}}},
		})
		_, err := Call[[]byte, []byte](t.Context(), c, "echo", nil)
		require.ErrorIs(t, err, want)
	}
}

func TestTheConfigOfManyServersNamesTheWrongField(t *testing.T) {
	for want, cfg := range map[string]ClientConfig{
		"Servers excludes": {Servers: ServerList{}, Addr: "a"},
		"Subset":           {Servers: ServerList{}, Subset: -1},
		"Balance needs":    {Addr: "a", Balance: inTurn(Options{}).Balance},
	} {
		_, err := NewClient(cfg)
		require.ErrorContains(t, err, want)
	}
}
