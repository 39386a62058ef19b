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

// Certificate logs a warning, once a day, from 30 days before the end of a certificate on. It returns when ctx ends.
// expires returns the end of the certificate that is used now.
func Certificate(ctx context.Context, log *slog.Logger, node string, expires func() time.Time) {
	var warned time.Time
	ticker := time.NewTicker(look)
	defer ticker.Stop()
	for {
		now, end := time.Now(), expires()
		if end.Sub(now) < Ahead && (warned.IsZero() || now.Sub(warned) >= daily) {
			warned = now
			log.Warn("certificate ends soon; renew it by transport.Identity.Renew", "node", node, "end", end, "left", end.Sub(now).Round(time.Minute))
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}
