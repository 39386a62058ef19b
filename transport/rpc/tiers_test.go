package rpc

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// targets returns a server for each letter.
func targets(letters string) (all []Target) {
	for _, letter := range letters {
		all = append(all, Target{Addr: string(letter)})
	}
	return all
}

func (f *farm) publish(list ServerList) {
	f.lists <- list
	synctest.Wait()
}

// inUse returns the letters of the servers that get calls.
func (f *farm) inUse() string { return strings.Join(slices.Sorted(maps.Keys(f.shares(24))), "") }

// spray begins a call each 10 ms for a time, and returns the number of failures.
func (f *farm) spray(id string, length, limit time.Duration) int {
	var wg sync.WaitGroup
	var failed atomic.Int64
	for range length / workTime {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(f.t.Context(), limit)
			defer cancel()
			if _, err := Call[string, string](ctx, f.client, "work", id); err != nil {
				failed.Add(1)
			}
		})
		time.Sleep(workTime)
	}
	wg.Wait()
	return int(failed.Load())
}

// mute makes a server's writes block, as if its host had lost power. The result ends the silence.
func (f *farm) mute(name string) (restore func()) {
	w, back := f.wiresOf(name), make(chan struct{})
	w.mu.Lock()
	defer w.mu.Unlock()
	w.answers = func() bool { <-back; return true }
	restore = sync.OnceFunc(func() { close(back) })
	f.t.Cleanup(restore)
	return restore
}

func TestBackupsServeWhileFewerThanHalfAnswer(t *testing.T) {
	onFarm(t, inTurn(Options{}), func(t *testing.T, f *farm) {
		f.start("d", "x", "y")
		f.publish(ServerList{Servers: targets("abcd"), Backups: [][]Target{targets("x"), targets("y")}})
		for _, step := range []struct{ dies, want string }{{"a", "bcd"}, {"b", "cd"}, {"c", "dx"}, {"d", "xy"}} {
			f.servers[step.dies].Close()
			time.Sleep(maxRedial)
			require.Equal(t, step.want, f.inUse())
		}
		require.Equal(t, 2, f.client.BalanceMetrics().LowerTiers)
		f.start("a", "b")
		time.Sleep(maxRedial)
		require.Equal(t, "ab", f.inUse())
		require.Zero(t, f.servers["x"].Metrics().Connected)
	})
}

func TestABackupReplacesEveryKindOfServerThatDoesNotAnswer(t *testing.T) {
	for name, fault := range map[string]func(f *farm){
		"refuses":       func(f *farm) { f.servers["a"].Close() },
		"silent":        func(f *farm) { f.mute("a") },
		"hung":          func(*farm) {},
		"dial is stuck": func(f *farm) { old := f.wiresOf("a"); f.wires.Store("a", newWires()); old.cut() },
		"keeps closing": func(f *farm) {
			go func() {
				for f.t.Context().Err() == nil {
					f.wiresOf("a").cut()
					time.Sleep(workTime / 2)
				}
			}()
			f.t.Cleanup(func() { time.Sleep(workTime) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			onFarm(t, ClientConfig{}, func(t *testing.T, f *farm) {
				f.publish(ServerList{Servers: targets("a"), Backups: [][]Target{targets("b")}, Left: []coterie.NodeID{"b", "c"}})
				require.Equal(t, "a", f.inUse())
				fault(f)
				id := map[string]string{"hung": "hang at a"}[name]
				f.spray(id, 2*time.Second, time.Second/2)
				require.Less(t, f.spray(id, 2*time.Second, time.Second/2), 20, "failures of 200 calls")
			})
		})
	}
}

func TestACallThatMeetsTheShutdownOfTheLastServerGoesToTheBackup(t *testing.T) {
	onFarm(t, ClientConfig{}, func(t *testing.T, f *farm) {
		f.publish(ServerList{Servers: targets("a"), Backups: [][]Target{targets("b")}, Left: []coterie.NodeID{"b", "c"}})
		a := f.servers["a"]
		a.mu.Lock()
		a.draining = true // the client has not heard of the Shutdown yet
		a.mu.Unlock()
		time.AfterFunc(workTime, func() { a.Close() })
		require.Equal(t, map[string]int{"b": 1}, f.shares(1))
	})
}

func TestUnhealthyServersAreTheLowestTier(t *testing.T) {
	onFarm(t, inTurn(Options{}), func(t *testing.T, f *farm) {
		f.start("x", "y")
		f.publish(ServerList{Servers: targets("a"), Unhealthy: targets("xy"), Left: []coterie.NodeID{"b", "c"}})
		require.Equal(t, "a", f.inUse(), "x and y are still starting")
		for _, step := range [][3]string{{"abc", "", "abc"}, {"ab", "c", "ab"}, {"a", "bc", "abc"}, {"", "abc", "abc"}, {"bc", "a", "bc"}} {
			list := ServerList{Servers: targets(step[0]), Unhealthy: targets(step[1])}
			for _, target := range list.Unhealthy {
				list.Left = append(list.Left, coterie.NodeID(target.Addr))
			}
			f.publish(list)
			require.Equal(t, step[2], f.inUse(), step)
		}
	})
}

func TestAListThatShrinksWithoutGoodbyes(t *testing.T) {
	for goodbyes, want := range map[bool]string{true: "abc", false: "a"} {
		onFarm(t, inTurn(Options{}), func(t *testing.T, f *farm) {
			for _, step := range [][2]string{{"ab", "ab"}, {"a", want}, {"", "abc"}} {
				f.publish(ServerList{Servers: targets(step[0]), Goodbyes: goodbyes})
				time.Sleep(time.Minute)
				require.Equal(t, step[1], f.inUse(), step)
			}
			time.Sleep(2 * forgetAfter)
			require.Equal(t, "abc", f.inUse(), "servers in use are not forgotten")
			f.publish(ServerList{Left: []coterie.NodeID{"b"}, Goodbyes: goodbyes})
			require.Equal(t, "ac", f.inUse())
		})
	}
}

func TestMissingServersAreBoundedAndForgotten(t *testing.T) {
	onFarm(t, ClientConfig{Subset: 2}, func(t *testing.T, f *farm) {
		p := f.client.link.(*pool)
		missing := func() int { p.mu.Lock(); defer p.mu.Unlock(); return len(p.missing) }
		for i := range 30 {
			f.start(fmt.Sprint(i))
			f.list(nil, fmt.Sprint(i))
		}
		require.Equal(t, 2*maxSubsets, missing())
		time.Sleep(forgetAfter + time.Minute)
		require.Zero(t, missing())
	})
}

func TestASilentServerGetsNoCallsUnderAnyBalancer(t *testing.T) {
	for _, cfg := range []ClientConfig{{}, inTurn(Options{})} {
		onFarm(t, cfg, func(t *testing.T, f *farm) {
			restore := f.mute("c")
			f.spray("", 2*time.Second, time.Second/10)
			require.Zero(t, f.spray("", 2*time.Second, time.Second/10))
			restore()
			f.spray("", 2*time.Second, time.Second/10)
			require.Greater(t, f.shares(300)["c"], 60)
		})
	}
}

func TestTheOnlyServerGetsCallsAlthoughItIsSilent(t *testing.T) {
	onFarm(t, ClientConfig{}, func(t *testing.T, f *farm) {
		f.list([]coterie.NodeID{"b", "c"}, "a")
		restore := f.mute("a")
		f.spray("", 2*time.Second, time.Second/10)
		time.AfterFunc(10*time.Second, restore)
		require.Zero(t, f.spray("", workTime, time.Minute))
	})
}

func TestASlowHandlerIsNoSilence(t *testing.T) {
	onFarm(t, inTurn(Options{}), func(t *testing.T, f *farm) {
		f.publish(ServerList{Servers: targets("a"), Backups: [][]Target{targets("b")}})
		go func() { _, _ = f.call("hang at a") }()
		time.Sleep(time.Minute)
		require.Equal(t, "a", f.inUse())
		t.Cleanup(func() { time.Sleep(time.Second) })
	})
}

func TestAServerThatRejectsAtOnceAttractsNoCalls(t *testing.T) {
	onFarm(t, ClientConfig{}, func(t *testing.T, f *farm) {
		s, w := newTestServer(t, ServerConfig{}), f.wiresOf("x")
		Handle(s, "work", func(context.Context, string) (string, error) { return "", &Error{Code: FirstAppCode} })
		serveOn(s, w)
		f.list([]coterie.NodeID{"c"}, "a", "b", "x")
		var calls atomic.Int64
		underLoad(16, func(id string) { f.call(id); calls.Add(1) }, func() { time.Sleep(time.Second) })
		require.Less(t, int64(s.Metrics().Methods["work"].Calls), calls.Load()/10)
	})
}

func TestTimeBoundsTheDialsToDeadServers(t *testing.T) {
	reject := func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed }
	for servers, cfg := range map[int]ClientConfig{1: {Addr: "a"}, 10: {Servers: ServerList{Servers: targets("abcdefghij")}}} {
		synctest.Test(t, func(t *testing.T) {
			cfg.DialAddr = reject
			f := &farm{t: t, client: newTestClient(t, cfg)}
			require.Equal(t, 1000, f.spray("", 10*time.Second, time.Minute))
			dials := f.client.Metrics().Dials
			t.Log(servers, "servers:", dials, "dials")
			require.Less(t, dials, uint64(200*servers))
		})
	}
}

func TestAHeavyServerKeepsItsShareOfAListThatExceedsTheSubset(t *testing.T) {
	cfg := inTurn(Options{})
	cfg.Subset = 4
	onFarm(t, cfg, func(t *testing.T, f *farm) {
		const light = "defghijklmnopqrs"
		f.start(strings.Split(light, "")...)
		heavy := Target{Addr: "a", Weight: float64(len(light))}
		f.publish(ServerList{Servers: append(targets(light), heavy), Left: []coterie.NodeID{"a", "b", "c"}})
		shares := f.shares(60)
		require.Len(t, shares, cfg.Subset)
		require.InDelta(t, 30, shares["a"], 1)
	})
}
