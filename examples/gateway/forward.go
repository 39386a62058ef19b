package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/coterie-go/coterie/hashring/balance"
)

// maxForwarded bounds the open connections. Further connections wait in the queue of the listener.
const maxForwarded = 1000

// startForwarding gives each connection to the backend with the fewest connections, until the listener is closed.
func startForwarding(from string, backends []string) (net.Listener, error) {
	balancer, err := balance.NewLeastConnections(balance.Config[string]{}, backends...)
	for _, backend := range backends {
		_, _, malformed := net.SplitHostPort(backend)
		err = cmp.Or(err, malformed)
	}
	if err != nil {
		return nil, fmt.Errorf("-to: %w", err)
	}
	listener, err := net.Listen("tcp", from)
	if err != nil {
		return nil, fmt.Errorf("-tcp: %w", err)
	}
	go func() {
		places := make(chan struct{}, maxForwarded)
		for {
			switch conn, err := listener.Accept(); {
			case errors.Is(err, net.ErrClosed):
				return
			case err != nil:
				time.Sleep(100 * time.Millisecond) // most likely no file descriptor is left
			default:
				places <- struct{}{}
				go func() { forward(conn, balancer, len(backends)); <-places }()
			}
		}
	}()
	return listener, nil
}

func forward(caller net.Conn, balancer balance.Balancer[string], tries int) {
	defer caller.Close()
	for range tries {
		picked, err := balancer.Pick("")
		if err != nil {
			return
		}
		backend, err := net.DialTimeout("tcp", picked.Backend, 2*time.Second)
		if err != nil { // a dead backend has the fewest connections, so it must rest
			_ = balancer.SetHealthy(picked.Backend, false)
			time.AfterFunc(5*time.Second, func() { _ = balancer.SetHealthy(picked.Backend, true) })
			picked.Done(balance.Result{Err: err})
			continue
		}
		var requests sync.WaitGroup
		requests.Go(func() { pipe(backend, caller) })
		pipe(caller, backend)
		requests.Wait()
		picked.Cancel() // the duration of a connection is no latency
		_ = backend.Close()
		return
	}
}

// pipe passes the end of one direction on, so that the response can still come. It passes a failure on as a reset,
// because after a plain Close the receiver would take a part for the whole.
func pipe(to, from net.Conn) {
	if _, err := io.Copy(to, from); err != nil || to.(*net.TCPConn).CloseWrite() != nil {
		_ = to.(*net.TCPConn).SetLinger(0)
		_ = to.Close()
	}
}
