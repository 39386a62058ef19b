package certwatch

import (
	"context"
	"crypto/tls"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// lines counts what is written.
type lines struct{ atomic.Int64 }

func (l *lines) Write(b []byte) (int, error) {
	l.Add(1)
	return len(b), nil
}

func TestCertificateThatEndsSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log lines
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		var end atomic.Pointer[time.Time]
		renew := func() { end.Store(new(time.Now().Add(Ahead + 10*daily))) }
		renew()
		wg.Go(func() {
			new(Watcher).Run(ctx, slog.New(slog.NewTextHandler(&log, nil)), "a", &endsAt{end: &end})
		})
		warnings := func() int64 {
			synctest.Wait()
			return log.Load()
		}
		time.Sleep(10*daily - time.Minute)
		require.Zero(t, warnings())
		time.Sleep(2*look + 3*daily)
		require.EqualValues(t, 4, warnings())
		renew()
		time.Sleep(5 * daily)
		require.EqualValues(t, 4, warnings(), "the certificate was renewed")
		cancel()
		wg.Wait()
	})
}

// endsAt is an Identity without authorities and without a revocation list.
type endsAt struct{ end *atomic.Pointer[time.Time] }

func (e *endsAt) Expires() time.Time   { return *e.end.Load() }
func (*endsAt) NextUpdate() time.Time  { return time.Time{} }
func (*endsAt) ServerTLS() *tls.Config { return &tls.Config{Certificates: []tls.Certificate{{}}} }
