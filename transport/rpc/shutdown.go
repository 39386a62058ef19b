package rpc

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// Shutdown drains the server. It rejects new connections and calls, tells the clients to use another server, and ends the
// calls that are [Waiting]. Then it waits for the other calls and streams, and closes. A client that keeps its connection open
// after its last response is cut off after HandshakeTimeout.
//
// If ctx is done first, Shutdown cuts the connections and cancels the handlers. It waits at most one more second for them, and
// returns ctx.Err(). A handler that ignores its context goes on in the background, and the Journal closes after it. Call
// [Server.Close] to wait for that. A handler that calls Shutdown waits for itself, until ctx is done.
func (s *Server) Shutdown(ctx context.Context) error {
	s.mu.Lock()
	s.draining = true
	for l := range s.listeners {
		_ = (*l).Close()
	}
	for c := range s.conns {
		if c.handshakeDone {
			c.out.pushNote(kindGoAway, note{})
		}
	}
	s.mu.Unlock()
	s.endWaits()
	idle := make(chan struct{})
	go func() {
		s.active.Wait()
		close(idle)
	}()
	var err error
	select {
	case <-idle:
		err = s.farewell(ctx)
	case <-ctx.Done():
		err = ctx.Err()
	}
	return s.closeWithin(ctx, err)
}

// afterDeadline is how long Shutdown waits for the handlers that it has cancelled.
const afterDeadline = time.Second

// closeWithin closes the Server, and returns the error of Shutdown. It waits until afterDeadline has passed since ctx was done.
func (s *Server) closeWithin(ctx context.Context, drainErr error) error {
	closed, left := make(chan error), make(chan struct{})
	go func() {
		err := s.Close()
		select {
		case closed <- err:
		case <-left:
			if err != nil {
				s.cfg.Log.Error("rpc: closing the journal after Shutdown has returned", "node", s.cfg.ID, "error", err)
			}
		}
	}()
	select {
	case err := <-closed:
		return errors.Join(drainErr, err)
	case <-ctx.Done():
	}
	select {
	case err := <-closed:
		return errors.Join(drainErr, err)
	case <-time.After(afterDeadline):
	}
	close(left)
	s.cfg.Log.Warn("rpc: Shutdown returns before the server has closed; handlers must return when their context is done",
		"node", s.cfg.ID, "running", s.runningMethods())
	return ctx.Err()
}

// runningMethods returns the sorted names of the methods that have a call in progress.
func (s *Server) runningMethods() (names []string) {
	for name, m := range *s.methods.Load() {
		if m.running.Load() > 0 {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// farewell waits until all responses are written, and then for a limited time until the clients have closed their
// connections. Clients of this package do so when the server tells them to go elsewhere. Meanwhile it rejects requests
// that were in flight. If it cut their connection instead, the caller could not know that the request did not run.
func (s *Server) farewell(ctx context.Context) error {
	var last []*serverConn
	s.mu.Lock()
	s.parting = true
	for c := range s.conns {
		if c.awaited {
			last = append(last, c)
		}
	}
	s.mu.Unlock()
	flushed := make(chan struct{})
	go func() {
		for _, c := range last {
			c.out.awaitEmpty()
		}
		close(flushed)
	}()
	select {
	case <-flushed:
	case <-ctx.Done():
		return ctx.Err()
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.HandshakeTimeout)
	defer cancel()
	for _, c := range last {
		select {
		case <-c.gone:
		case <-ctx.Done():
			return nil
		}
	}
	return nil
}

// Close cuts every connection, ends the contexts of the running calls, waits for their handlers, and closes the
// Journal. So a handler must not call it. Closing twice is harmless.
func (s *Server) Close() error {
	s.mu.Lock()
	s.closed = true
	for l := range s.listeners {
		_ = (*l).Close()
	}
	for c := range s.conns {
		c.cut(coterie.ErrClosed)
	}
	endpoints := slices.Collect(maps.Keys(s.endpoints))
	s.mu.Unlock()
	s.cancel()
	for _, e := range endpoints {
		e.cancelRunning()
	}
	s.wg.Wait()
	s.active.Wait()
	s.workers.close()
	var err error
	s.once.Do(func() { err = s.table.close() })
	return err
}
