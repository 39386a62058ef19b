package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/membership"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/tcp"
)

const dnsLag = 5 * time.Second

// fleet runs pods over package tcp in virtual time, behind one DNS name of the ready pods, and one of all pods.
type fleet struct {
	t         *testing.T
	dnsBroken atomic.Bool
	noAllName atomic.Bool // the Service of all pods is missing
	calling   sync.Mutex  // held during a call, so that its pod stops serving only between calls

	mu        sync.Mutex // guards the fields below, and the times of the instances
	instances []*instance
	protocol  int // pods reach each other only if they have started with the same number
}

// instance is a pod and its listener.
type instance struct {
	*pod
	name               coterie.NodeID
	address            netip.AddrPort
	protocol           int
	link               *tcp.Transport
	conns              chan net.Conn
	closed             chan struct{}
	closing            sync.Once
	readyAt, stoppedAt time.Time
}

type instanceListener struct{ *instance }

func (l instanceListener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.address) }

func (l instanceListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l instanceListener) Close() error {
	l.closing.Do(func() { close(l.closed) })
	return nil
}

func withFleet(t *testing.T, test func(*testing.T, *fleet)) {
	f := new(fleet)
	usePipedNameServer(t, &f.dnsBroken, func(all bool) (ips []netip.Addr) {
		listed := f.servingAt(time.Now().Add(-dnsLag))
		if all {
			listed = f.allPods()
		}
		for _, in := range listed {
			ips = append(ips, in.address.Addr())
		}
		return ips
	})
	synctest.Test(t, func(t *testing.T) {
		f.t = t
		t.Cleanup(func() { time.Sleep(time.Second) }) // the name server may still be delaying a response
		test(t, f)
	})
}

// servingAt returns the pods that took calls at some time, oldest first.
func (f *fleet) servingAt(at time.Time) []*instance {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(f.instances), func(in *instance) bool {
		return in.readyAt.IsZero() || in.readyAt.After(at) || (!in.stoppedAt.IsZero() && !in.stoppedAt.After(at))
	})
}

// allPods returns the pods in the Service of all pods. It keeps pods that have ended, as a stale cache does.
func (f *fleet) allPods() []*instance {
	if f.noAllName.Load() {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.instances
}

func (f *fleet) note(at *time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	*at = time.Now()
}

func (f *fleet) dial(protocol int, address string) (net.Conn, error) {
	f.mu.Lock()
	all := f.instances
	f.mu.Unlock()
	i := slices.IndexFunc(all, func(in *instance) bool { return in.protocol == protocol && in.address.String() == address })
	if i >= 0 {
		near, far := net.Pipe()
		select {
		case all[i].conns <- far:
			return near, nil
		case <-all[i].closed:
		}
	}
	return nil, errors.New("connection refused")
}

func (f *fleet) create() *instance {
	f.mu.Lock()
	defer f.mu.Unlock()
	number := len(f.instances) + 1
	in := &instance{
		name: coterie.NodeID(fmt.Sprint("pod-", number)), protocol: f.protocol, conns: make(chan net.Conn), closed: make(chan struct{}),
		address: netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 7, byte(number)}), 7946),
	}
	f.instances = append(f.instances, in)
	dial := func(_ context.Context, address string) (net.Conn, error) { return f.dial(in.protocol, address) }
	var err error
	in.link, err = tcp.Start(tcp.Config{ID: in.name, Listener: instanceListener{in}, Dial: dial, AcceptUnknown: true})
	require.NoError(f.t, err)
	f.t.Cleanup(func() { f.kill(in) })
	return in
}

// launch starts some pods at once, and returns how many became ready within a minute.
func (f *fleet) launch(pods int) int {
	ctx, cancel := context.WithTimeout(f.t.Context(), time.Minute)
	defer cancel()
	var ready atomic.Int64
	var starts sync.WaitGroup
	for range pods {
		in := f.create()
		starts.Go(func() {
			cfg := swim.Config{
				ID: in.name, Group: "visits", Address: in.address.String(), Seeds: []coterie.NodeID{transport.At("visits.test.:7946")},
			}
			var err error
			if in.pod, err = start(ctx, in.link, cfg); err == nil {
				f.note(&in.readyAt)
				ready.Add(1)
			}
		})
	}
	starts.Wait()
	return int(ready.Load())
}

// terminate takes the steps of serve after SIGTERM.
func (f *fleet) terminate(in *instance) {
	ctx, cancel := context.WithTimeout(f.t.Context(), 20*time.Second)
	defer cancel()
	assert.NoError(f.t, in.withdraw(ctx))
	f.calling.Lock()
	f.note(&in.stoppedAt)
	f.calling.Unlock()
	assert.NoError(f.t, in.leave(ctx))
	f.kill(in)
}

func (f *fleet) kill(in *instance) {
	if in.pod != nil {
		assert.NoError(f.t, in.Close())
	}
	assert.NoError(f.t, in.link.Close())
}

// forward sends call number i to a serving pod, and from there to the owner of its key. It reports whether that owner serves.
func (f *fleet) forward(i int) bool {
	synctest.Wait() // a pod that has published its status in this instant also returns from start
	f.calling.Lock()
	defer f.calling.Unlock()
	serving := f.servingAt(time.Now())
	owner := serving[i%len(serving)].ring.Locate(fmt.Sprint(i))
	at := slices.IndexFunc(serving, func(in *instance) bool { return in.name == owner })
	return at >= 0 && serving[at].visit(f.t.Context()) == nil
}

func (f *fleet) requireAgreement(pods, visits int) {
	time.Sleep(30 * time.Second)
	serving := f.servingAt(time.Now())
	require.Len(f.t, serving, pods)
	for _, in := range serving {
		count, err := in.count(f.t.Context())
		require.NoError(f.t, err)
		require.EqualValues(f.t, visits, count)
		require.Equal(f.t, pods, in.ring.Len())
	}
}

func TestRollingDeploysSendCallsOnlyToPodsThatServe(t *testing.T) {
	long(t)
	const deploys, pods, surge = 20, 8, 2
	withFleet(t, func(t *testing.T, f *fleet) {
		require.Equal(t, pods, f.launch(pods))
		f.requireAgreement(pods, 0)
		var deployed atomic.Bool
		var calls, failed int
		var client sync.WaitGroup
		client.Go(func() {
			for ; !deployed.Load(); calls++ {
				if !f.forward(calls) {
					failed++
				}
				time.Sleep(100 * time.Millisecond)
			}
		})
		for range deploys * pods / surge {
			if !assert.Equal(t, surge, f.launch(surge)) {
				break
			}
			var stops sync.WaitGroup
			for _, in := range f.servingAt(time.Now())[:surge] {
				stops.Go(func() { f.terminate(in) })
			}
			stops.Wait()
		}
		deployed.Store(true)
		client.Wait()
		t.Logf("%d of %d calls failed", failed, calls)
		require.Zero(t, failed)
		f.requireAgreement(pods, calls)
	})
}

func TestColdStartBecomesReadyAndMerges(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		require.Equal(t, 5, f.launch(5))
		for i := range 5 {
			require.True(t, f.forward(i))
		}
		f.requireAgreement(5, 5)
	})
}

func TestPodsWithoutTheStateBecomeReadyOnlyByTheFlag(t *testing.T) {
	for name, fault := range map[string]func(*fleet){
		"old pods are unreachable": func(f *fleet) { f.protocol++ },
		"DNS fails":                func(f *fleet) { f.dnsBroken.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			defer func() { *alone = false }()
			withFleet(t, func(t *testing.T, f *fleet) {
				f.launch(2)
				f.requireAgreement(2, 0)
				fault(f)
				require.Zero(t, f.launch(2))
				*alone = true
				require.Equal(t, 2, f.launch(2))
			})
		})
	}
}

// The old member runs no counter, as an old pod lacks each value that a deploy adds.
func TestPodDoesNotWaitForMembersWithoutItsValue(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		old := f.create()
		members, err := swim.Start(swim.Config{
			ID: old.name, Group: "visits", Address: old.address.String(), Transport: transport.NewMux(old.link).Channel(1),
			Meta: []byte(`{"serves":true}`),
		})
		require.NoError(t, err)
		defer members.Close()
		f.note(&old.readyAt)
		time.Sleep(dnsLag)
		require.Equal(t, 1, f.launch(1))
		require.NoError(t, f.instances[1].visit(t.Context()))
		require.Equal(t, 1, f.launch(1))
		count, err := f.instances[2].count(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, 1, count)
		require.Positive(t, f.instances[2].ring.Weight(old.name))
	})
}

func TestStatusOfOtherVersions(t *testing.T) {
	type member = membership.Member[[]byte]
	require.Equal(t, status{Serves: true, Values: []string{"visits"}}, statusOf(member{}))
	require.Equal(t, status{Values: values}, statusOf(member{Err: membership.ErrPending}))
	require.Equal(t, status{Values: values}, statusOf(member{Meta: []byte("rack 1")}))
}

// long skips a slow test unless COTERIE_FULL or COTERIE_SOAK is 1.
func long(t *testing.T) {
	if os.Getenv("COTERIE_FULL") != "1" && os.Getenv("COTERIE_SOAK") != "1" {
		t.Skip("runs with COTERIE_FULL=1")
	}
}
