package transport

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/valid"
)

// WatchConfig configures [WatchIdentity].
type WatchConfig struct {
	CertFile, KeyFile, RootsFile string // required; as for LoadIdentity

	Interval time.Duration // how often the files are polled; default 1 s
	Log      *slog.Logger  // logs renewals and rejected files; default slog.Default from Warn up
}

// WatchIdentity calls [Identity.Renew] when the contents of the files change, until ctx is done. It returns the context's
// error, or an error for an invalid config.
//
// Files are loaded when two consecutive polls find the same contents. If they are damaged, do not match, or fail Renew,
// the old identity stays in use and a warning is logged. The same holds if the new roots drop the CA of the node's own
// certificate.
func WatchIdentity(ctx context.Context, identity *Identity, cfg WatchConfig) error {
	v := valid.New("transport: WatchConfig.")
	v.Refuse(cfg.CertFile == "" || cfg.KeyFile == "" || cfg.RootsFile == "", "CertFile, KeyFile and RootsFile are required")
	v.Refuse(cfg.Interval < 0, "Interval is negative")
	if err := v.Err(); err != nil {
		return err
	}
	log := notice.Log(cfg.Log).With("certificate", cfg.CertFile, "roots", cfg.RootsFile)
	var seen, used [][]byte
	warnings := new(notice.Limiter)
	for backoff.Sleep(ctx, cmp.Or(cfg.Interval, time.Second)) == nil {
		files, err := readFiles(cfg.CertFile, cfg.KeyFile, cfg.RootsFile)
		if !slices.EqualFunc(files, seen, bytes.Equal) {
			seen, warnings = files, new(notice.Limiter)
			continue
		}
		if err == nil && !slices.EqualFunc(files, used, bytes.Equal) {
			if err = identity.reload(files); err == nil {
				used = files
				identity.latest().logLoaded(log)
			}
		}
		if err != nil && warnings.Due("") {
			log.Warn("transport: reload failed, so the node keeps its previous certificate and roots; fix the files", "err", err)
		}
	}
	return ctx.Err()
}

func (i *Identity) reload(files [][]byte) error {
	newer, err := ParseIdentity(files[0], files[1], files[2])
	if err != nil {
		return err
	}
	// A node whose peers have another authority has never passed this test.
	if err := newer.verifyOwn(); err != nil && i.latest().verifyOwn() == nil {
		return fmt.Errorf("transport: the node's own certificate does not verify against the roots: %w", err)
	}
	return i.Renew(newer)
}

func (i *Identity) logLoaded(log *slog.Logger) {
	revoked := 0
	for _, a := range i.authorities {
		revoked += len(a.serials)
	}
	log.Info("transport: identity loaded", "end", i.Expires(), "revoked", revoked)
	if leaf, err := i.leaf(); err == nil && i.authorities.check(leaf) != nil {
		log.Warn("transport: the node's own certificate is revoked; give it a new key and a new certificate")
	}
}

func (i *Identity) verifyOwn() error {
	chain, err := x509.ParseCertificates(slices.Concat(i.Certificate.Certificate...))
	return cmp.Or(err, i.verify(x509.ExtKeyUsageAny, chain...))
}
