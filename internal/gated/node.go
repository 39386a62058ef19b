// Package gated wires a greeting.Gate around a Core, and runs both on a host. A Node takes it in the place of package host.
//
// It is for protocols that take only the messages of Open peers, and have no leader that could generate the identity of the group.
// Package greeting gives all verdicts. This package acts on them: it holds, stops or recovers the node.
package gated

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/transport/host"
)

// Host is a host.Host whose calls get the inner Core. Its methods are safe for concurrent use.
type Host[C coterie.Core] struct {
	*host.Host[*Core]

	log    *slog.Logger
	id     coterie.NodeID
	warned notice.Limiter
	status atomic.Pointer[Status]
	judged chan struct{}
}

// Start is host.Start. It sets gate.ID and gate.Source, and logs the events of the gate.
func Start[C coterie.Core](core C, cfg host.Config, gate Config) (h *Host[C], err error) {
	// A seed of the user may be the same at each start, and then an empty directory would get the identity of the lost one.
	gate.Source = rand.NewPCG(rand.Uint64(), rand.Uint64())
	gate.ID = cfg.Transport.LocalID()
	h = &Host[C]{log: notice.Log(cfg.Log), id: gate.ID, judged: make(chan struct{})}
	h.status.Store(&Status{})
	if gate.Accept {
		h.log.Warn("Config.AcceptJournal is set, so this node counts even if it has lost data; unset it for the next start", "node", h.id)
	}
	handle := cfg.Handle
	cfg.Handle = func(now time.Time, event any) {
		if !h.handle(event) && handle != nil {
			handle(now, event)
		}
	}
	if h.Host, err = host.Start(NewCore(core, gate), cfg); err != nil {
		return nil, err
	}
	return h, nil
}

// handle takes the events of the gate, and reports false for all others.
func (h *Host[C]) handle(event any) bool {
	switch e := event.(type) {
	case greeting.Report:
		if e.Err == nil && !e.Disk.Lost() && !e.Ours.Lost() {
			h.log.Debug("handshake received", "node", h.id, "peer", e.Peer)
		} else if h.warned.Due("report " + string(e.Peer)) {
			e.Log(h.log)
		}
	case greeting.StrangerError:
		if h.warned.Due("stranger " + string(e.Peer)) {
			h.log.Warn("peer refused", "node", h.id, "peer", e.Peer, "err", e)
		}
	case Status:
		was := h.status.Swap(&e)
		switch {
		case e.Lost && !was.Lost:
			h.log.Warn("this node has lost its disk, or runs on an older copy; it counts again when its peers have answered", "node", h.id)
		case was.Lost && !e.Lost:
			h.log.Info("this node counts again", "node", h.id)
		}
		if e.Judged && !was.Judged {
			close(h.judged)
		}
	default:
		return false
	}
	return true
}

// Refusal returns an error while the node has met only members that reject it. Check it before a write.
// The members would never take that write, so this node would diverge from them.
func (h *Host[C]) Refusal() error { return h.status.Load().Refusal }

// Doubted is Status.Doubted.
// Such a directory may be an older copy, on which the caller could give out an ID for the second time.
func (h *Host[C]) Doubted() bool { return h.status.Load().Doubted }

// Admit is Refusal for a write that needs no peer. After the start it first waits for the verdicts on this node's directory,
// so that a node with a lost disk acknowledges nothing. It waits at most Config.Patience, and half the time that ctx has left.
func (h *Host[C]) Admit(ctx context.Context) error {
	// Before the verdicts, a wiped node could acknowledge a write and then stop, so that no peer ever gets the write.
	if s := h.status.Load(); s.Judged {
		return s.Refusal
	}
	if end, ok := ctx.Deadline(); ok {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, time.Until(end)/2)
		defer cancel()
	}
	select {
	case <-h.judged:
	case <-ctx.Done():
	case <-h.Done():
	}
	return h.Refusal()
}

// Wrap is Status.Wrap.
func (h *Host[C]) Wrap(message []byte) []byte { return h.status.Load().Wrap(message) }

// Do is host.Host.Do.
func (h *Host[C]) Do(ctx context.Context, f func(now time.Time, core C)) error {
	return h.Host.Do(ctx, func(now time.Time, g *Core) {
		g.At(now)
		f(now, g.Inner.(C))
	})
}

// Post is host.Host.Post.
func (h *Host[C]) Post(f func(now time.Time, core C)) error {
	return h.Host.Post(func(now time.Time, g *Core) {
		g.At(now)
		f(now, g.Inner.(C))
	})
}
