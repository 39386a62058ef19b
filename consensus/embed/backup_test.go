package embed

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/download"
)

func TestRestoreRejectsEachChangedByte(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := singleSite(t, nil)
		s.ok("PUT /v1/kv/a", "plum")
		saved := s.do("GET /v1/admin/backup", "")
		target, _ := singleSite(t, nil)
		for i := range len(saved.body) {
			damaged := []byte(saved.body)
			damaged[i] ^= 1 << (i % 8)
			target.fails(400, "POST /v1/admin/restore?gap=1", string(damaged))
		}
		origin := func() string { return target.do("GET /v1/admin/backup", "").header.Get("Coterie-Origin") }
		require.NotEqual(t, saved.header.Get("Coterie-Origin"), origin())
		target.ok("POST /v1/admin/restore?gap=1", saved.body)
		require.Equal(t, saved.header.Get("Coterie-Origin"), origin())
	})
}

func TestRestoreTakesABrokenDownloadForNoDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := singleSite(t, nil)
		s.ok("PUT /v1/kv/a", strings.Repeat("plum", 5000)) // the break comes behind the bytes that the check of the header reads
		saved := s.do("GET /v1/admin/backup", "").body
		_, target := singleSite(t, nil)
		for _, failure := range download.Failures() {
			err := target.Restore(t.Context(), download.Break(strings.NewReader(saved), len(saved)-1, failure), 1)
			require.ErrorIs(t, err, failure)
			require.NotErrorIs(t, err, errDamaged)
		}
	})
}

func TestOriginOutlastsARecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("abc", "abc").ready("abc")
		s := newSite(t, c.nodes["a"].Handler())
		s.ok("PUT /v1/kv/a", "")
		origin := s.do("GET /v1/admin/backup", "").header.Get("Coterie-Origin")
		c.stop("b", "c")
		time.Sleep(5 * time.Second)
		s.ok("POST /v1/admin/recover?voters=a", "")
		require.Equal(t, origin, s.do("GET /v1/admin/backup", "").header.Get("Coterie-Origin"))
	})
}
