// Package certwatch warns of certificates that end soon. It is apart from package notice, because it needs crypto/tls.
package certwatch

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// Ahead is the time before the end of a certificate in which a node warns.
	Ahead = 30 * 24 * time.Hour
	// lifetimeParts shortens Ahead for short-lived certificates; see EndsSoon.
	lifetimeParts = 5
	// look is short, because a timer stands still while the machine is suspended.
	look = time.Hour
	// daily is the time between two warnings about one certificate.
	daily = 24 * time.Hour
)

// Identity is a *transport.Identity.
type Identity interface {
	Expires() time.Time
	NextUpdate() time.Time
	ServerTLS() *tls.Config
}

// Watcher remembers the warnings about one Identity, so that the servers and clients of one node log each warning once.
// The zero value is ready to use. It is safe for concurrent use.
type Watcher struct {
	mu       sync.Mutex
	warnedAt map[warning]time.Time // only the warnings of the last day
}

type warning struct {
	log           *slog.Logger
	node, subject string
}

func (w *Watcher) due(next warning) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if at, known := w.warnedAt[next]; known && time.Since(at) < daily {
		return false
	}
	if w.warnedAt == nil {
		w.warnedAt = map[warning]time.Time{}
	}
	maps.DeleteFunc(w.warnedAt, func(_ warning, at time.Time) bool { return time.Since(at) >= daily })
	w.warnedAt[next] = time.Now()
	return true
}

// Run logs these warnings, each once a day, until ctx is done:
//   - The node's certificate ends within 30 days.
//   - One of its authorities [EndsSoon].
//   - A revocation list is past its next update.
func (w *Watcher) Run(ctx context.Context, log *slog.Logger, node string, identity Identity) {
	due := func(subject string) bool { return w.due(warning{log, node, subject}) }
	left := func(end time.Time) time.Duration { return time.Until(end).Round(time.Minute) }
	ticker := time.NewTicker(look)
	defer ticker.Stop()
	for {
		if end := identity.Expires(); time.Until(end) < Ahead && due("certificate") {
			log.Warn("certificate ends soon; renew it by transport.Identity.Renew", "node", node, "end", end, "left", left(end))
		}
		for i, c := range Chain(identity) {
			if i > 0 && EndsSoon(c) && due("authority "+c.Subject.String()) {
				log.Warn("certificate authority ends soon, and then no connection can be made; renew or replace it on all nodes",
					"node", node, "authority", c.Subject.String(), "end", c.NotAfter, "left", left(c.NotAfter))
			}
		}
		if next := identity.NextUpdate(); !next.IsZero() && time.Now().After(next) && due("list") {
			log.Warn("revocation list is past its next update and stays in force; put a newer list into the roots", "node", node, "due", next)
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// EndsSoon reports whether a certificate ends within 30 days, and within a fifth of its lifetime.
func EndsSoon(c *x509.Certificate) bool {
	return time.Until(c.NotAfter) < min(Ahead, c.NotAfter.Sub(c.NotBefore)/lifetimeParts)
}

// Chain returns the current certificate of an identity, followed by its authorities. The root is missing if the identity's own
// roots do not have it. If they have a root and its renewal, Chain takes the root that ends later.
func Chain(identity Identity) []*x509.Certificate {
	current := identity.ServerTLS()
	shown, err := x509.ParseCertificates(slices.Concat(current.Certificates[0].Certificate...))
	if err != nil || len(shown) == 0 {
		return nil // no handshake succeeds with such an identity
	}
	last := shown[len(shown)-1]
	for _, at := range []time.Time{time.Now(), last.NotBefore} { // the second time finds a root that has ended
		chains, err := last.Verify(x509.VerifyOptions{Roots: current.ClientCAs, CurrentTime: at, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
		if err == nil {
			longest := slices.MaxFunc(chains, func(a, b []*x509.Certificate) int { return a[len(a)-1].NotAfter.Compare(b[len(b)-1].NotAfter) })
			return append(shown, longest[1:]...)
		}
	}
	return shown
}
