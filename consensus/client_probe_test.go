package consensus

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/transport/rpc"
)

// hosts serves HTTP without a network.
type hosts func(w http.ResponseWriter, r *http.Request)

func (h hosts) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h(w, r)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	return w.Result(), nil
}

func dialHosts(t *testing.T, h hosts) *Client {
	c := mustDial(t, ClientConfig{Addrs: map[coterie.NodeID]string{"a": "http://a", "b": "http://b"}, HTTP: &http.Client{Transport: h}})
	synctest.Wait() // the census goes on after Dial
	return c
}

func TestWaitingReadsLeaveAHungReplicaByOneProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hung atomic.Bool
		var probes atomic.Int64
		c := dialHosts(t, func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/status" {
				probes.Add(1)
			}
			if r.URL.Host == "a" && (hung.Load() || r.URL.Path == "/read") {
				<-r.Context().Done()
			}
		})
		probes.Store(0)
		var wg sync.WaitGroup
		for range 200 {
			wg.Go(func() {
				_, err := c.Wait(t.Context(), nil, time.Hour)
				assert.NoError(t, err)
			})
		}
		time.Sleep(10*time.Second + 10*time.Millisecond)
		require.EqualValues(t, 20, probes.Load())
		hung.Store(true)
		begin := time.Now()
		wg.Wait()
		assert.LessOrEqual(t, time.Since(begin), c.cfg.TryTimeout)
		assert.Empty(t, c.probes)
	})
}

// On a slow link every probe waits behind the response. The read must not move from replica to replica forever.
func TestWaitingReadOutlastsItsProbesOnASlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var slow atomic.Bool
		c := dialHosts(t, func(_ http.ResponseWriter, r *http.Request) {
			if slow.Load() {
				select {
				case <-time.After(5 * time.Second):
				case <-r.Context().Done():
				}
			}
		})
		slow.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := c.Wait(ctx, nil, 10*time.Second)
		require.NoError(t, err)
	})
}

// stuck is a replica that gives its status and answers no read.
type stuck struct{ scripted }

func (stuck) Read(ctx context.Context, _ []byte) ([]byte, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestWaitingReadLeavesAStuckReplicaOverRPC(t *testing.T) {
	a, _ := serveRPC(t, stuck{}, rpc.ServerConfig{}, nil)
	b, _ := serveRPC(t, scripted{}, rpc.ServerConfig{}, nil)
	c := mustDial(t, ClientConfig{Addrs: map[coterie.NodeID]string{"a": a, "b": b}, TryTimeout: 100 * time.Millisecond})
	aimAt(c, "a")
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	_, err := c.Wait(callopt.Probe(ctx, []byte("cheap")), nil, time.Hour)
	require.NoError(t, err)
}

func TestAProbeHasTheTokenOfAReadThatStillWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var last atomic.Value
		c := dialHosts(t, func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/read" {
				time.Sleep(4200 * time.Millisecond) // it ends between two probes
			} else {
				last.Store(r.Header.Get("Authorization"))
			}
		})
		go func() { _, _ = c.Wait(rpc.WithToken(t.Context(), "first"), nil, time.Hour) }()
		time.Sleep(2 * time.Second)
		_, err := c.Wait(rpc.WithToken(t.Context(), "second"), nil, time.Hour)
		require.Equal(t, "Bearer second", last.Load(), err)
	})
}
