package benchmarks

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/golang/groupcache"

	"github.com/coterie-go/coterie/internal/testkit/workload/fleetload"
)

// BenchmarkCacheRemoteGet reads values that another node has cached, over TCP on loopback. Both nodes run in this process.
// The reader keeps no copies, so every Get crosses the socket.
func BenchmarkCacheRemoteGet(b *testing.B) {
	for _, impl := range []struct {
		name  string
		start func(*testing.B) func(key int) (string, error)
	}{{"coterie", cacheStartFleet}, {"groupcache", cacheStartGroupcache}} {
		b.Run(fmt.Sprintf("bytes=64/callers=%d/impl=%s", fleetload.FleetCallers, impl.name), func(b *testing.B) {
			fleetload.ReadFleet(b, impl.start(b))
		})
	}
}

func cacheStartFleet(b *testing.B) func(int) (string, error) {
	b.Helper()
	atReader, _ := fleetload.Fleet(b)
	return atReader
}

// cacheGroups returns the only pool that groupcache permits in a process, and the group of the reader.
var cacheGroups = sync.OnceValues(func() (*groupcache.HTTPPool, *groupcache.Group) {
	pool := groupcache.NewHTTPPoolOpts("reader", nil)
	home := groupcache.NewGroup("home", 1<<20, groupcache.GetterFunc(func(_ context.Context, _ string, to groupcache.Sink) error {
		return to.SetString(fleetload.FleetValue)
	}))
	for key := range fleetload.FleetKeys { // the pool has no peers yet, so the home loads and keeps each value
		home.Get(context.Background(), strconv.Itoa(key), groupcache.StringSink(new(string)))
	}
	return pool, groupcache.NewGroup("reader", 0, groupcache.GetterFunc(func(_ context.Context, key string, _ groupcache.Sink) error {
		return fmt.Errorf("the home did not answer for %s", key)
	}))
})

func cacheStartGroupcache(b *testing.B) func(int) (string, error) {
	b.Helper()
	pool, reader := cacheGroups()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.URL.Path = strings.Replace(r.URL.Path, "/reader/", "/home/", 1)
		pool.ServeHTTP(w, r)
	}))
	b.Cleanup(server.Close)
	connections := &http.Transport{MaxIdleConnsPerHost: fleetload.FleetCallers}
	b.Cleanup(connections.CloseIdleConnections)
	pool.Transport = func(context.Context) http.RoundTripper { return connections }
	pool.Set(server.URL)
	ctx := b.Context()
	return func(key int) (value string, err error) {
		err = reader.Get(ctx, strconv.Itoa(key), groupcache.StringSink(&value))
		return value, err
	}
}
