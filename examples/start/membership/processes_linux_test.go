package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// nameServerVariable makes the test binary run as a pod. Its value is the address of the test's DNS server.
const nameServerVariable = "MEMBERSHIP_TEST_DNS"

func TestMain(m *testing.M) {
	if server := os.Getenv(nameServerVariable); server != "" {
		useNameServer(server)
		main()
		return
	}
	m.Run()
}

// Each pod is a process with its own loopback address. Like a headless service of Kubernetes, the name lists only ready
// pods. So the first three pods start alone, and find each other later.
func TestProcessesScaleAndDeploy(t *testing.T) {
	if !soak() {
		t.Skip("starts 40 processes; set COTERIE_SOAK=1")
	}
	d := &deployment{t: t, gossipPort: reservePort(t), httpPort: reservePort(t)}
	d.nameServer = startNameServer(t, d.addresses)
	d.add(3)
	stopLoad := d.startLoad()
	defer stopLoad()
	d.awaitRings()

	d.add(17)
	d.awaitRings()
	for range 4 { // a rolling deploy, a quarter at a time
		d.add(5)
		d.stopOldest(5)
	}
	d.awaitRings()
	d.stopOldest(17)
	d.awaitRings()

	stopLoad()
	require.Positive(t, d.accepted.Load())
	for _, p := range d.ready {
		d.await(p, "/visits", fmt.Sprint(d.accepted.Load()))
	}
	t.Logf("%d processes, %d visits", d.started, d.accepted.Load())
}

// reservePort holds a port on 127.0.0.1. No other program can then listen at that port on all addresses.
func reservePort(t *testing.T) uint16 {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, listener.Close()) })
	return netip.MustParseAddrPort(listener.Addr().String()).Port()
}

type deployment struct {
	t                    *testing.T
	nameServer           string
	gossipPort, httpPort uint16
	started              byte
	accepted             atomic.Int64 // the visits with status 200

	mu    sync.Mutex // guards ready, which only the test's goroutine writes
	ready []*process // oldest first
}

type process struct {
	name string
	ip   netip.Addr
	cmd  *exec.Cmd
	log  bytes.Buffer
}

func (d *deployment) addresses() (ips []netip.Addr) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, p := range d.ready {
		ips = append(ips, p.ip)
	}
	return ips
}

func (d *deployment) spawn() *process {
	d.started++
	p := &process{name: fmt.Sprintf("pod-%02d", d.started), ip: netip.AddrFrom4([4]byte{127, 0, 7, d.started})}
	p.cmd = exec.CommandContext(d.t.Context(), os.Args[0], "-name", p.name,
		"-address", netip.AddrPortFrom(p.ip, d.gossipPort).String(),
		"-http", netip.AddrPortFrom(p.ip, d.httpPort).String(),
		"-join", fmt.Sprintf("visits.test.:%d", d.gossipPort))
	p.cmd.Env = append(os.Environ(), nameServerVariable+"="+d.nameServer)
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	p.cmd.Stderr = &p.log
	require.NoError(d.t, p.cmd.Start())
	d.t.Cleanup(func() {
		_ = p.cmd.Wait() // the process has stopped, or the test's context has killed it
		if d.t.Failed() && p.log.Len() > 0 {
			d.t.Logf("%s:\n%s", p.name, &p.log)
		}
	})
	return p
}

// add starts n pods at the same time, and lists each when it is ready.
func (d *deployment) add(n int) {
	began := time.Now()
	pods := make([]*process, n)
	for i := range pods {
		pods[i] = d.spawn()
	}
	for _, p := range pods {
		d.await(p, "/ready", "")
		d.mu.Lock()
		d.ready = append(d.ready, p)
		d.mu.Unlock()
	}
	d.t.Logf("%d pods were ready after %v", n, time.Since(began))
}

// stopOldest stops n pods at the same time. They stay in DNS and get requests until all have exited.
func (d *deployment) stopOldest(n int) {
	began := time.Now()
	for _, p := range d.ready[:n] {
		require.NoError(d.t, p.cmd.Process.Signal(syscall.SIGTERM))
	}
	for _, p := range d.ready[:n] {
		require.NoError(d.t, p.cmd.Wait(), p.name)
	}
	d.t.Logf("%d pods stopped after %v", n, time.Since(began))
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ready = slices.Delete(d.ready, 0, n)
}

// call uses a new connection for each request. A stopping pod then either responds, or never handles the request.
func (d *deployment) call(method string, ip netip.Addr, path string) (string, error) {
	request, err := http.NewRequestWithContext(d.t.Context(), method, "http://"+netip.AddrPortFrom(ip, d.httpPort).String()+path, nil)
	if err != nil {
		return "", err
	}
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	assert.Equal(d.t, http.StatusOK, response.StatusCode, "%s %s on %v: %s", method, path, ip, body)
	return strings.TrimSpace(string(body)), err
}

// startLoad visits the ready pods in turn, up to 200 times a second.
func (d *deployment) startLoad() (stop func()) {
	ctx, cancel := context.WithCancel(d.t.Context())
	var client sync.WaitGroup
	client.Go(func() {
		pace := time.Tick(5 * time.Millisecond)
		for i := 0; ctx.Err() == nil; i++ {
			<-pace
			ips := d.addresses()
			if _, err := d.call(http.MethodPost, ips[i%len(ips)], "/visits"); err == nil {
				d.accepted.Add(1)
			}
		}
	})
	return func() {
		cancel()
		client.Wait()
	}
}

func (d *deployment) await(p *process, path, want string) {
	d.t.Helper()
	require.EventuallyWithT(d.t, func(t *assert.CollectT) {
		got, err := d.call(http.MethodGet, p.ip, path)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}, 2*time.Minute, 50*time.Millisecond, "%s of %s", path, p.name)
}

// awaitRings waits until each ring has exactly the ready pods, and all rings agree on a key's owner.
func (d *deployment) awaitRings() {
	d.t.Helper()
	var names []string
	for _, p := range d.ready {
		names = append(names, p.name)
	}
	for _, p := range d.ready {
		d.await(p, "/pods", fmt.Sprint(names))
	}
	owner, err := d.call(http.MethodGet, d.ready[0].ip, "/owner/user:1")
	require.NoError(d.t, err)
	for _, p := range d.ready {
		d.await(p, "/owner/user:1", owner)
	}
}
