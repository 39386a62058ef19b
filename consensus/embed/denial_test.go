package embed

import (
	"io"
	"log/slog"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/internal/notice"
)

// denialSite returns the log of the guard too. The log is safe to read while no request runs.
func denialSite(t *testing.T) (*site, *Node, *strings.Builder) {
	t.Helper()
	log := new(strings.Builder)
	s, node := singleSite(t, func(cfg *Config) { cfg.Guard = newLoggingGuard(slog.New(slog.NewTextHandler(log, nil))) })
	return s, node, log
}

func TestADenialNamesTheMissingRight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, log := denialSite(t)
		// The entrance denies a guest, and the gate denies a caller with other rights. Both must name the same right.
		for i, c := range []struct{ request, body, right, object string }{
			{"GET /v1/kv/a", "", "read", `the key "a"`},
			{"PUT /v1/kv/a", "", "write", `the key "a"`},
			{"GET /v1/kv", "", "read", "all keys"},
			{"GET /v1/kv?from=a&to=c", "", "read", `the keys from "a" to "c"`},
			{"GET /v1/kv?from=a", "", "read", `the keys from "a"`},
			{"DELETE /v1/kv?prefix=a/", "", "write", `the prefix "a/"`},
			{"GET /v1/watch?key=a", "", "read", `the key "a"`},
			{"POST /v1/topics/refund", "", "publish", `the topic "refund"`},
			{"GET /v1/queues", "", "consume or manage", `">"`},
			{"GET /v1/queues/q", "", "consume or manage", `"q"`},
			{"POST /v1/queues/q/take", "", "consume", `"q"`},
			{"POST /v1/queues/q/ack/1", "", "consume", `"q"`},
			{"GET /v1/queues/q/messages", "", "consume", `"q"`},
			{"PUT /v1/queues/q", "{}", "manage", `"q"`},
			{"DELETE /v1/queues/q", "", "manage", `"q"`},
			{"POST /v1/queues/q/purge", "", "manage", `"q"`},
			{"POST /v1/queues/q/redrive", "", "manage", `"q"`},
			{"POST /v1/groups/g/seek/1", "", "manage", `"g"`},
			{"DELETE /v1/logs/l/keys/k", "", "manage", `"l"`},
			{"GET /metrics", "", "inspect", ""},
			{"GET /v1/admin/backup", "", "backup", ""},
			{"POST /v1/admin/compare", "", "all", ""},
		} {
			told, logged := "lacks the right "+c.right, `right="?`+c.right+`"? `
			if c.object != "" {
				told += " for " + c.object
				logged += "object=" + regexp.QuoteMeta(strconv.Quote(c.object))
			}
			for _, roles := range []string{"guest", "shop,publisher,consumer,manager"} {
				caller := roles + "," + strconv.Itoa(i)
				assert.Contains(t, s.fails(403, c.request, c.body, bearer(caller)...), told+" (embed/", c.request)
				assert.Regexp(t, "caller="+caller+" .*"+logged, log.String())
			}
			assert.Equal(t, "rpc: unauthenticated", s.fails(401, c.request, c.body))
		}
	})
}

func TestADenialNamesThePartOfABodyThatLacksItsRight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, _ := denialSite(t)
		all := bearer("shop", "publisher", "consumer", "manager")
		for _, c := range []struct{ request, body, told string }{
			{"POST /v1/txn", `{"then":[{"put":{"key":"shop/b"}},{"put":{"key":"b"}}]}`, `write for the key "b"`},
			{"POST /v1/txn", `{"publish":[{"topic":"order.a"},{"topic":"order.b"}]}`, `publish for the topic "order.b"`},
			{"PUT /v1/queues/orders", `{"topics":["order.a","refund"]}`, `subscribe for the topic "refund"`},
			{"PUT /v1/queues/orders", `{"topics":["order.a"],"dead_letter":"d"}`, `manage for "d"`},
			// The rights of two roles do not add up.
			{"POST /v1/txn", `{"publish":[{"topic":"order.a"}],"ack":[{"queue":"orders","token":"1"}]}`, `consume for "orders"`},
		} {
			assert.Contains(t, s.fails(403, c.request, c.body, all...), "lacks the right "+c.told)
		}
		assert.Contains(t, s.fails(403, "POST /v1/admin/restore?gap=1", "", bearer(MayBackUp)...), "write for all keys")
	})
}

func TestADenialTellsNothingAboutTheData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, node, log := denialSite(t)
		ctx, shop := t.Context(), bearer("shop", "publisher")
		denials := func() (texts []string) {
			for _, request := range []string{"GET /v1/kv/hidden", "GET /v1/queues/q", "POST /v1/queues/q/take", "POST /v1/queues/q/redrive"} {
				texts = append(texts, s.fails(403, request, "", shop...))
			}
			return texts
		}
		absent := denials()
		lease := must(node.KV().Grant(ctx, time.Hour))
		must(node.KV().Txn(ctx, kv.Txn{Then: []kv.Op{kv.Put{Key: "hidden", Lease: lease}}}))
		require.NoError(t, node.Queues().Declare(ctx, mq.Queue{Name: "q", DeadLetter: "hidden"}))
		require.Equal(t, absent, denials())

		id := strconv.FormatUint(lease, 10)
		for _, request := range []string{"GET /v1/leases/" + id, "POST /v1/leases/" + id + "/renew", "DELETE /v1/leases/" + id, "PUT /v1/kv/shop/a?lease=" + id} {
			time.Sleep(notice.Every)
			log.Reset()
			text := s.fails(403, request, "", shop...)
			assert.Contains(t, text, "for the keys of the lease")
			assert.NotContains(t, text, "hidden")
			assert.Contains(t, log.String(), "hidden", "the operator needs the key")
		}
	})
}

func TestADenialQuotesAndTruncatesAKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, log := denialSite(t)
		text := s.fails(403, "GET /v1/kv/%1B%0A%FF"+strings.Repeat("x", 3000), "", bearer("guest")...)
		require.Regexp(t, `the key "\\x1b\\n\\xffx{125}"\.\.\. `, text)
		require.Less(t, log.Len(), 500)
		require.Equal(t, 1, strings.Count(log.String(), "\n"))
	})
}

func TestAWatchThatLosesItsRightIsToldWhichRight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, node, log := denialSite(t)
		watch := s.open("GET /v1/watch?prefix=shop/", "", bearer("shop")...)
		defer watch.Body.Close()
		synctest.Wait()
		node.cfg.Guard.SetPolicy(nil)
		require.Regexp(t, `"code":"forbidden".*lacks the right read for the prefix \\"shop/\\"`, string(must(io.ReadAll(watch.Body))))
		require.Regexp(t, `caller=shop .*right=read`, log.String())
	})
}
