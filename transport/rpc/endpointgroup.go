package rpc

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/groupname"
)

// rejectForeign reports a payload that lacks the group's name. An unnamed caller gets the reason too, instead of a timeout.
// A caller with another name would reject the response.
func (e *Endpoint) rejectForeign(from coterie.NodeID, payload []byte, reason error) {
	if e.warned.Due(string(from)) { // only an Endpoint with a server has a name
		e.server.cfg.Log.Warn("rpc: peer refused", "node", e.transport.LocalID(), "peer", from, "err", reason)
	}
	e.forgetName(from)
	body, isRequest := bytes.CutPrefix(payload, []byte{endpointFormat, kindRequest})
	var q request
	if !isRequest || !errors.Is(reason, groupname.ErrUnnamed) || q.decode(body) != nil {
		return
	}
	failure := rejection(Forbidden, "%s has a ServerConfig.Group: give the caller's Endpoint a Server with the same Group", e.transport.LocalID())
	_ = e.send(from, &response{id: q.id, err: failure})
}

// forgetName makes the next call to a peer check its name again. Another node may have taken the peer's address.
func (e *Endpoint) forgetName(peer coterie.NodeID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if f := e.flows[peer]; f != nil {
		f.responded = false
	}
}

// mayCall reports whether a peer may get requests.
//
// Suppose that a wrong address leads to an unnamed server, which accepts each name. That server would execute this group's calls.
func (e *Endpoint) mayCall(peer coterie.NodeID) bool {
	if !e.group.Strict() {
		return true
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	f := e.flows[peer]
	return f != nil && f.responded
}

// awaitName probes the peer until it has shown the group's name. After an error, the caller's request was not sent.
func (l *endpointLink) awaitName(ctx context.Context) error {
	for !l.on.mayCall(l.to) {
		id := l.on.next.Add(1)
		c := &datagramCall{id: id, to: l.to, payload: l.on.encodeProbe(id), tryTimeout: datagramTimeout, done: make(chan struct{}, 1)}
		if err := l.on.start(c); err != nil {
			return err
		}
		ended := l.wait(ctx, c)
		l.on.forget(c)
		switch err := cmp.Or(ended, c.err); {
		case err == nil, errors.Is(err, errTryTimeout): // the peer has responded
		case errors.Is(err, coterie.ErrClosed):
			return fmt.Errorf("rpc: call: %w", coterie.ErrClosed) // without the probe's ErrUnknownOutcome
		case ended != nil:
			return fmt.Errorf("%w: %s is silent, or lacks this node's ServerConfig.Group: %w", ErrUnreachable, l.to, ended)
		default:
			return err
		}
	}
	return nil
}
