package config

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/kv/internal/storetest"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/testkit"
)

func TestOnlyALastingOutageCausesAWarning(t *testing.T) {
	logged := testkit.DefaultLog(t)
	withLive(t, func(t *testing.T, s *storetest.Store, _ *Live[limits]) {
		client, faults := s.Connect()
		reader := open(t, client, limits.validate)
		for range 3 {
			faults.Cut.Store(true)
			time.Sleep(notice.Grace / 2)
			require.Error(t, reader.Err())
			faults.Cut.Store(false)
			time.Sleep(notice.Grace / 2)
		}
		require.Empty(t, logged.String())
		faults.Cut.Store(true)
		time.Sleep(2 * notice.Grace)
		require.Regexp(t, "WARN.*may be out of date", logged.String())
	})
}
