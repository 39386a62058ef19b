package rpc

import (
	"errors"
	"net"
	"time"

	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/transport/internal/diagnose"
)

// logConnected logs a new connection. The caller is a goroutine of l.wg and holds no lock: a log may make calls itself.
func (l *connLink) logConnected(address net.Addr) {
	cfg := &l.core.cfg
	what := "rpc: server connected"
	if l.lost.Swap(nil) != nil {
		what = "rpc: server found again"
	}
	cfg.Log.Info(what, "node", cfg.ID, "peer", cfg.Peer, "address", address)
	if cfg.TLS != nil {
		l.watch.Do(func() {
			l.wg.Go(func() { cfg.TLS.WatchExpiry(l.core.ctx, cfg.Log, cfg.ID) })
		})
	}
}

// logFailure warns, rarely, of a server that is out of reach for longer than a restart takes. It warns at once of a server
// that is too old, or that is not a server of this package.
func (l *connLink) logFailure(err error) {
	cfg := &l.core.cfg
	l.lost.CompareAndSwap(nil, new(time.Now()))
	since := l.lost.Load()
	if since == nil || l.core.ctx.Err() != nil {
		return // connected again, or closed
	}
	lasting := diagnose.Certain(err) || errors.Is(err, errTooOld)
	if (lasting || time.Since(*since) >= notice.Grace) && l.notice.Due("reach") {
		cfg.Log.Warn("rpc: server cannot be reached", "node", cfg.ID, "peer", cfg.Peer, "address", cfg.Addr,
			"since", *since, "error", err)
	}
}
