package access_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/transport/rpc"
	"github.com/coterie-go/coterie/transport/rpc/access"
)

func TestANoisyCallerHidesNoOtherCaller(t *testing.T) {
	inShop(t, false, func(t *testing.T, s *shop) {
		for range 88 {
			require.Equal(t, errForbidden, s.try("secret noisy", ""))
		}
		require.Equal(t, errForbidden, s.try("secret quiet", ""))
		require.Equal(t, 1, strings.Count(s.log.String(), `caller="a noisy"`))
		require.Regexp(t, `caller="a quiet".*no rule permits orders/get`, s.log.String())
		require.EqualValues(t, 87, s.Metrics().Unlogged)

		time.Sleep(notice.Every)
		require.Equal(t, errForbidden, s.try("secret noisy", ""))
		require.Regexp(t, `caller="a noisy".*suppressed=87`, s.log.String())
	})
}

func TestTheLogNamesEachProvenCallerThatFailsAuthentication(t *testing.T) {
	inShop(t, false, func(t *testing.T, s *shop) {
		for _, name := range []string{"billing", "search"} {
			require.Equal(t, errUnknown, s.try(lasting(name, 0), ""))
			require.Regexp(t, `caller="a `+name+`".*the token has ended`, s.log.String())
			_, err := s.Admit(callopt.WithPeer(t.Context(), name), "orders/get", nil)
			require.Equal(t, errUnknown, err)
			require.Regexp(t, `caller=`+name+`.*no token`, s.log.String())
		}
	})
}

func TestTheLogHasARevokedRightButNoRepeatedCheck(t *testing.T) {
	inShop(t, false, func(t *testing.T, s *shop) {
		go func() { _, _ = s.watch("secret clerk", true) }()
		go func() { _ = s.try("secret picky", "wait") }()
		synctest.Wait()
		s.SetPolicy(must(access.NewPolicy(access.Rule{Role: "picky", Methods: []string{"*"}, If: func(context.Context, access.Caller, any) bool { return true }})))
		synctest.Wait()
		require.EqualValues(t, 2, s.Metrics().Ended)
		require.Regexp(t, `caller="a clerk".*no rule permits orders/watch`, s.log.String())
		require.NotContains(t, s.log.String(), "picky")
	})
}

func TestALineOfTheLogIsShort(t *testing.T) {
	var log strings.Builder
	long := strings.Repeat("x\n", 5000)
	guard := must(access.New(access.Config{
		Policy: new(access.Policy), Log: slog.New(slog.NewTextHandler(&log, nil)),
		Verify: func(context.Context, string) (access.Caller, error) {
			return access.Caller{Name: long, Roles: append(strings.Fields(long), long)}, nil
		},
	}))
	_, err := guard.Admit(rpc.WithToken(t.Context(), "any"), long, nil)
	require.Equal(t, errForbidden, err)
	require.Equal(t, 1, strings.Count(log.String(), "\n"))
	require.Less(t, log.Len(), 2000)
}
