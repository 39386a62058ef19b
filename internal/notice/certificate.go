package notice

import (
	"context"
	"log/slog"
	"time"
)

const (
	// Ahead is the time before the end of a certificate in which a node warns.
	Ahead = 30 * 24 * time.Hour
	// look is short, because a timer stands still while the machine is suspended.
	look = time.Hour
	// daily is the time between two warnings about one certificate.
	daily = 24 * time.Hour
)

// Identity is a *transport.Identity.
type Identity interface {
	Expires() time.Time
	NextUpdate() time.Time
}

// Certificate logs a warning, once a day, from 30 days before the end of a certificate on. It warns likewise of a revocation
// list that is past its next update. It returns when ctx is done.
func Certificate(ctx context.Context, log *slog.Logger, node string, identity Identity) {
	var warned, warnedOfList time.Time
	ticker := time.NewTicker(look)
	defer ticker.Stop()
	for {
		now, end := time.Now(), identity.Expires()
		if end.Sub(now) < Ahead && (warned.IsZero() || now.Sub(warned) >= daily) {
			warned = now
			log.Warn("certificate ends soon; renew it by transport.Identity.Renew", "node", node, "end", end, "left", end.Sub(now).Round(time.Minute))
		}
		if next := identity.NextUpdate(); !next.IsZero() && now.After(next) && now.Sub(warnedOfList) >= daily {
			warnedOfList = now
			log.Warn("revocation list is past its next update and stays in force; put a newer list into the roots", "node", node, "due", next)
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}
