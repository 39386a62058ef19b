package connlimit

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/testkit"
)

func TestPartsOfABudget(t *testing.T) {
	for descriptors, clients := range map[int]int{1: 1, 64: 24, 1024: 768, 4096: 3072, 65536: 64000} {
		require.Equal(t, clients, New(descriptors).maxClients, descriptors)
	}
	require.Positive(t, Process().maxClients)
}

// site has a budget of two clients and four spare connections. /watch and /work never end, and /probe needs no permit.
type site struct {
	t      *testing.T
	budget *Budget
	pipes  *testkit.Pipes
	log    testkit.Log
}

func newSite(t *testing.T) *site {
	s := &site{t: t, budget: New(42), pipes: testkit.NewPipes()}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path := r.URL.Path; {
		case path != "/probe" && !Permits(r.Context(), path == "/watch"):
			w.WriteHeader(http.StatusTooManyRequests)
		case path == "/watch" || path == "/work":
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		}
	})}
	go server.Serve(s.budget.Limit(server, s.pipes, s.log.Logger()))
	t.Cleanup(func() { server.Close() })
	return s
}

func (s *site) dial() net.Conn {
	conn, err := s.pipes.Dial(s.t.Context())
	require.NoError(s.t, err)
	s.t.Cleanup(func() { conn.Close() })
	return conn
}

func (s *site) get(conn net.Conn, path string) (status int, closes bool) {
	_, err := fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: localhost\r\n\r\n", path)
	require.NoError(s.t, err)
	response, err := http.ReadResponse(bufio.NewReader(conn), nil) //nolint:bodyclose // Close would read a stream to its end
	require.NoError(s.t, err)
	synctest.Wait()
	return response.StatusCode, response.Close
}

func (s *site) expect(conn net.Conn, path string, status int, closes bool) {
	s.t.Helper()
	gotStatus, gotCloses := s.get(conn, path)
	require.Equal(s.t, []any{status, closes}, []any{gotStatus, gotCloses})
}

func TestSpareConnectionsServeOneRequestAndLeaveAPlaceForProbes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		first := s.dial()
		s.expect(first, "/watch", 200, false)
		s.expect(s.dial(), "/watch", 200, false)
		require.Empty(t, s.log.String())
		for range 10 {
			s.expect(s.dial(), "/watch", 429, true)
			s.expect(s.dial(), "/put", 200, true)
		}
		for range 3 {
			s.expect(s.dial(), "/work", 200, true)
		}
		time.Sleep(2 * spareTimeout)
		s.expect(s.dial(), "/put", 429, true)
		s.expect(s.dial(), "/probe", 200, true)
		require.Equal(t, 1, strings.Count(s.log.String(), "ulimit"))

		require.NoError(t, first.Close())
		synctest.Wait()
		s.expect(s.dial(), "/watch", 200, false)
	})
}

func TestLongestIdleConnectionMakesWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		older, newer := s.dial(), s.dial()
		s.expect(older, "/put", 200, false)
		s.expect(newer, "/put", 200, false)
		s.expect(s.dial(), "/watch", 429, true) // both connections are in use
		time.Sleep(minIdle)
		s.expect(s.dial(), "/watch", 200, false)
		_, err := older.Read(make([]byte, 1))
		require.ErrorIs(t, err, io.EOF)
		s.expect(newer, "/watch", 200, false)
		time.Sleep(minIdle)
		_, ok := s.budget.Admit(nil, s.log.Logger())
		require.False(t, ok, "another listener shares the budget, and a watch is not idle")
	})
}

func TestSilentSpareConnectionsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		for range 2 + 4 {
			s.dial()
		}
		begun := time.Now()
		s.expect(s.dial(), "/probe", 200, true)
		require.Equal(t, spareTimeout, time.Since(begun))
	})
}

func TestWatchersLeavePlacesToGoClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.budget.maxClients = 16
		for range 14 {
			s.expect(s.dial(), "/watch", 200, false)
		}
		require.False(t, s.budget.Crowded())
		s.expect(s.dial(), "/watch", 429, true)
		require.True(t, s.budget.Crowded())
		for _, want := range []bool{true, true, false} {
			_, ok := s.budget.Admit(nil, s.log.Logger())
			require.Equal(t, want, ok)
		}
		time.Sleep(notice.Every)
		require.False(t, s.budget.Crowded())
	})
}
