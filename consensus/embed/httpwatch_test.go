package embed

import (
	"bytes"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/kv"
)

func allLines(stream string) []watchLine {
	return convert(slices.Collect(strings.Lines(stream)), parsed[watchLine])
}

func TestQuietWatchReportsProgressAndResumesBehindTheHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := singleSite(t, func(cfg *Config) { cfg.KV.HistorySize = 3 })
		quiet := s.later("GET /v1/watch?key=quiet&timeout=11s")
		synctest.Wait()
		for range 10 {
			s.ok("PUT /v1/kv/busy", "")
		}
		lines := allLines((<-quiet).body)
		require.Equal(t, []string{"begin", "begin", "begin", "error"}, convert(lines, func(l watchLine) string { return l.Type }))
		require.Regexp(t, `^11\.0\.\w{16}$`, lines[2].Resume)
		s.ok("PUT /v1/kv/quiet", "")
		require.Equal(t, "11.1", s.watch("key=quiet&revision="+lines[0].Resume).next().Resume)
		s.fails(410, "GET /v1/watch?key=busy&revision="+lines[0].Resume, "")

		other, _ := singleSite(t, nil)
		require.Contains(t, other.fails(410, "GET /v1/watch?revision="+lines[0].Resume, ""), "belongs to the cluster")
	})
}

func TestWatchMarksTheEndOfARevisionThatTakesSeveralAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, node := singleSite(t, nil)
		value := bytes.Repeat([]byte("x"), 600_000)
		must(node.KV().Txn(soon(t), kv.Txn{Then: []kv.Op{kv.Put{Key: "a", Value: value}, kv.Put{Key: "b", Value: value}, kv.Put{Key: "c"}}}))
		s.ok("PUT /v1/kv/a", "")
		more := func(query string) []bool {
			lines := s.watch("revision=1&timeout=1s" + query).rest()
			return convert(lines[:len(lines)-1], func(l watchLine) bool { return l.More })
		}
		require.Equal(t, []bool{true, true, false, false}, more(""))
		require.Equal(t, []bool{true, false, false}, more("&to=c"))
	})
}

func TestServerSentEventsResumeByTheirID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, node := singleSite(t, nil)
		s.ok("PUT /v1/kv/a", "first")
		s.ok("PUT /v1/kv/a", "x\n\nid: 9")
		const watch = "GET /v1/watch?revision=1&timeout=1s"
		ids := regexp.MustCompile(`(?m)^id: (.*)\n\n`).FindAllStringSubmatch(s.ok(watch, "", "Accept", eventStream), -1)
		require.Len(t, ids, 3)
		resumed := s.do(watch, "", "Accept", eventStream, "Last-Event-ID", ids[1][1])
		require.Equal(t, eventStream, resumed.header.Get("Content-Type"))
		require.NotContains(t, resumed.body, "first")
		require.Contains(t, resumed.body, ids[2][0])

		require.NoError(t, node.Shutdown(soon(t)))
		require.Contains(t, s.ok(watch, "", "Accept", eventStream), `data: {"code":"unavailable"`)
	})
}

func TestStreamsPassAWrapperWithoutFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, node := singleSite(t, nil)
		s := newSite(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			node.Handler().ServeHTTP(struct{ http.ResponseWriter }{w}, r)
		}))
		s.ok("PUT /v1/kv/a", "plum")
		require.Contains(t, s.ok("GET /v1/watch?revision=1", ""), "plum")
		target, _ := singleSite(t, nil)
		target.ok("POST /v1/admin/restore?gap=1", s.ok("GET /v1/admin/backup", ""))
	})
}
