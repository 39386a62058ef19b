package main

import (
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestABlockedAddressIsDroppedBeforeTLSOnlyOnRequest(t *testing.T) {
	for _, drop := range []bool{false, true} {
		s := must(start(0, limits{rate: 0.001, burst: 2, block: time.Hour, capacity: 10, drop: drop}, io.Discard))
		defer s.close()
		flood := func(u *user) {
			for text := ""; text != errBlocked.Error(); {
				var err error
				_, text, err = u.ask(t.Context(), "GET /orders/1")
				require.NoError(t, err)
			}
		}
		connects := func(name string) bool {
			status, _, _ := s.newUser(name, s.issuer.issue(name, "reader")).ask(t.Context(), "GET /orders/1")
			return status == http.StatusOK
		}
		flood(s.newUser("eve", s.issuer.issue("eve", "reader")))
		require.True(t, connects("ann"), "a blocked name blocks no address")

		anonymous := s.newUser("", "")
		flood(anonymous)
		require.Equal(t, !drop, connects("bob"))
		if !drop {
			continue
		}
		_, _, err := anonymous.ask(t.Context(), "GET /orders/1")
		require.Error(t, err, "the open connection has ended too")
		silent := must(net.Dial("tcp", s.addr))
		defer silent.Close()
		require.Empty(t, must(io.ReadAll(silent)))
		require.EqualValues(t, 3, s.gateway.dropped.Load())

		s.gateway.callers.Get(addressKey(silent.LocalAddr().String())).blockedUntil.Store(new(time.Now()))
		require.True(t, connects("bob"), "the block is over")
	}
}
