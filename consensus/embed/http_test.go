package embed

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/mq"
)

func allRoutes(n *Node) []route {
	return slices.Concat(n.keyRoutes(), n.queueRoutes(), n.adminRoutes())
}

func TestHTTPEveryRouteWorksOnAFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("abc", "abc").ready("abc")
		leader, follower := c.leader()
		var used sync.Map
		mux, handler := http.NewServeMux(), follower.Handler()
		for _, r := range allRoutes(follower) {
			mux.HandleFunc(r.pattern, func(w http.ResponseWriter, request *http.Request) {
				used.Store(r.pattern, true)
				handler.ServeHTTP(w, request)
			})
		}
		s := newSite(t, mux)
		useKeyRoutes(t, s)
		useQueueRoutes(t, s, follower)

		assert.Contains(t, s.ok("GET /", ""), "leader <bdi>"+leader.cfg.ID)
		assert.Contains(t, s.ok("GET /metrics", ""), "embed_has_leader 1\n")
		assert.Equal(t, leader.cfg.ID, parsed[Overview](s.ok("GET /v1/admin/status", "")).Leader)
		members := func() []Member { return parsed[Overview](s.ok("GET /v1/admin/members", "")).Members }
		s.gives(`{"equal":true}`, "POST /v1/admin/compare", "")
		s.ok("POST /v1/admin/compact", "")
		s.ok("PUT /v1/admin/members/d?address=d:1", "")
		s.ok("POST /v1/admin/members/d/move?address=d:2", "")
		assert.Equal(t, Member{ID: "d", Address: "d:2", Role: "learner", Problem: "no answer"}, members()[3])
		s.fails(400, "POST /v1/admin/handover?to=d", "")
		s.fails(400, "POST /v1/admin/members/e/move?address=e:1", "")
		s.ok("DELETE /v1/admin/members/d", "")
		assert.Len(t, members(), 3)
		s.fails(400, "POST /v1/admin/recover", "")

		s.ok("PUT /v1/kv/saved", "yes")
		saved := s.ok("GET /v1/admin/backup", "")
		s.fails(409, "POST /v1/admin/restore?gap=1000", saved)
		s.ok("POST /v1/admin/handover?to="+string(leader.cfg.ID), "")
		c.ready("abc")
		assert.Equal(t, leader.cfg.ID, follower.raft.Status().Leader)
		for _, r := range allRoutes(follower) {
			_, ok := used.Load(r.pattern)
			assert.True(t, ok, "the test does not use %s", r.pattern)
		}

		_, empty := newCluster(t).start("abc", "abc").ready("abc").leader()
		s = newSite(t, empty.Handler())
		s.fails(400, "POST /v1/admin/restore", saved)
		for _, damaged := range []string{"", "no backup", saved[:len(saved)/2], saved[:len(saved)-1]} {
			s.fails(400, "POST /v1/admin/restore?gap=1000", damaged)
		}
		s.ok("POST /v1/admin/restore?gap=1000", saved)
		assert.Equal(t, "yes", s.ok("GET /v1/kv/saved", ""))
	})
}

func useKeyRoutes(t *testing.T, s *site) {
	changes := s.watch("key=a")
	defer changes.Close()
	s.gives(`{"revision":1}`, "PUT /v1/kv/a", "1", "If-None-Match", "*")
	assert.Equal(t, watchLine{Type: "put", Resume: "1.1", KV: shownKV{Key: "a", Value: "1"}}, changes.next())
	s.fails(412, "PUT /v1/kv/a", "2", "If-None-Match", "*")
	s.gives(`{"revision":2}`, "PUT /v1/kv/a", "2", "If-Match", s.do("GET /v1/kv/a", "").header.Get("ETag"))
	s.fails(412, "DELETE /v1/kv/a", "", "If-Match", `"1"`)
	assert.Equal(t, "1", s.ok("GET /v1/kv/a?revision=1", ""))
	s.gives(`{"count":1,"revision":2,"kvs":[{"key":"a","value":"2","create":1,"mod":2,"version":2}]}`, "GET /v1/kv", "")
	s.gives(`{"succeeded":false,"revision":3,"results":[{"key":"b"}],"published":[]}`,
		"POST /v1/txn", `{"if":[{"key":"a","value":"1"}],"then":[{"delete":{"key":"a"}}],"else":[{"put":{"key":"b"}}]}`)
	s.gives(`{"revision":4,"deleted":1}`, "DELETE /v1/kv/a", "", "If-Match", "*")
	s.gives(`{"revision":4,"deleted":0}`, "DELETE /v1/kv/a", "")
	s.gives(`{"revision":5,"deleted":1}`, "DELETE /v1/kv?all", "")

	lease := parsed[struct{ Lease string }](s.ok("POST /v1/leases?ttl=1m", "")).Lease
	s.ok("PUT /v1/kv/a?lease="+lease, "")
	s.ok("POST /v1/txn", `{"then":[{"put":{"key":"b","lease":"`+lease+`"}}]}`)
	assert.Equal(t, lease, parsed[shownRange](s.ok("GET /v1/kv?key=b", "")).KVs[0].Lease)
	time.Sleep(time.Second)
	s.ok("POST /v1/leases/"+lease+"/renew", "")
	s.gives(`{"ttl":"1m0s","left":"1m0s","keys":2}`, "GET /v1/leases/"+lease, "")
	s.ok("DELETE /v1/leases/"+lease, "")
	for _, request := range []string{"GET /v1/kv/a", "PUT /v1/kv/a?lease=N", "GET /v1/leases/N", "POST /v1/leases/N/renew", "DELETE /v1/leases/N"} {
		s.fails(404, strings.ReplaceAll(request, "N", lease), "")
	}
}

func useQueueRoutes(t *testing.T, s *site, node *Node) {
	s.fails(404, "POST /v1/topics/jobs", "x")
	s.fails(404, "POST /v1/queues/jobs/take", "")
	s.ok("PUT /v1/queues/jobs", `{"ack_wait":"5s"}`)
	listed := parsed[struct{ Queues []json.RawMessage }](s.ok("GET /v1/queues", "")).Queues
	s.ok("PUT /v1/queues/jobs", string(listed[0]))
	assert.Contains(t, s.ok("GET /v1/queues/jobs", ""), `"settings":{"name":"jobs","topics":["jobs"],"ack_wait":"5s"`)
	s.gives(`{"duplicate":false}`, "POST /v1/topics/jobs?id=1&key=k&priority=3", "one")
	s.gives(`{"duplicate":true}`, "POST /v1/topics/jobs?id=1", "one")
	first := s.token("jobs")
	s.ok("POST /v1/queues/jobs/extend/"+first, "")
	s.ok("POST /v1/queues/jobs/release/"+first, "")
	s.fails(409, "POST /v1/queues/jobs/ack/"+first, "")
	s.ok("POST /v1/queues/jobs/retry/"+s.token("jobs")+"?after=1s", "")
	s.ok("POST /v1/queues/jobs/retry/"+s.token("jobs")+"?permanent&reason=broken", "")
	dead := parsed[shownMessages](s.ok("GET /v1/queues/jobs.dead/messages", "")).Messages
	require.Len(t, dead, 1)
	assert.Contains(t, dead[0].LastError, "broken")
	assert.Equal(t, object{"topic": "jobs", "body": "one", "id": "1", "key": "k", "priority": 3.0}, dead[0].Message)
	s.gives(`{"messages":[]}`, "GET /v1/queues/jobs.dead/messages?after="+dead[0].Place, "")
	s.gives(`{"moved":1}`, "POST /v1/queues/jobs/redrive", "")

	finish := `{"ack":[{"queue":"jobs","token":"` + s.token("jobs") + `"}],"then":[{"put":{"key":"result"}}],"publish":[{"topic":"jobs"}]}`
	s.ok("POST /v1/txn", finish)
	s.ok("DELETE /v1/kv/result", "")
	s.fails(409, "POST /v1/txn", finish)
	s.fails(404, "GET /v1/kv/result", "")
	s.gives(`{"removed":1}`, "POST /v1/queues/jobs/purge", "")
	assert.Zero(t, s.depth("jobs"))
	s.ok("DELETE /v1/queues/jobs", "")
	s.ok("DELETE /v1/queues/jobs.dead", "")

	filter := mq.Eq("region", "west")
	require.NoError(t, node.Queues().Declare(soon(t), mq.Queue{Name: "west", AtMostOnce: true, Filter: filter}))
	s.ok("PUT /v1/queues/west", `{"at_most_once":true,"ttl":"1h"}`)
	west := must(node.Queues().Inspect(soon(t), "west")).Declaration.(mq.Queue)
	assert.Equal(t, []any{filter, time.Hour}, []any{west.Filter, west.TTL})
	assert.Contains(t, s.fails(400, "PUT /v1/queues/west", `{"at_most_once":true,"ttl":"3600ns"}`), "below 1ms")
	s.ok("DELETE /v1/queues/west", "")

	require.NoError(t, node.Queues().Declare(soon(t), mq.Log{Name: "log", Topics: []string{"log"}, Compact: true}))
	require.NoError(t, node.Queues().Declare(soon(t), mq.Group{Name: "group", Log: "log"}))
	s.gives(`{"queues":[],"logs":["log"],"groups":["group"]}`, "GET /v1/queues", "")
	s.ok("POST /v1/topics/log?key=a//b", "x")
	assert.Equal(t, 1, s.depth("group"))
	s.ok("POST /v1/groups/group/seek/2", "")
	assert.Zero(t, s.depth("group"))
	s.ok("DELETE /v1/logs/log/keys/a%2F%2Fb", "")
	records := must(node.Queues().Read(soon(t), mq.Read{Log: "log"}))
	require.Len(t, records, 1)
	assert.True(t, records[0].Deleted())
}

func TestHTTPWithoutAQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("abc", "abc").ready("abc")
		leader, _ := c.leader()
		s := newSite(t, leader.Handler())
		s.ok("PUT /v1/kv/before", "")
		others := slices.DeleteFunc(names("abc"), func(name id) bool { return name == leader.cfg.ID })
		c.stop(others...)
		add := s.later("PUT /v1/admin/members/d?address=d:1&timeout=3s")
		assert.Contains(t, s.fails(504, "PUT /v1/kv/unknown?timeout=3s", "", "Idempotency-Key", "1"), "no leader")
		(<-add).fault(t, 504)
		for _, request := range []string{
			"PUT /v1/kv/refused?", "GET /v1/kv/before?", "GET /v1/watch?", "POST /v1/leases?ttl=1m&", "POST /v1/leases/1/renew?", "PUT /v1/queues/q?",
			"POST /v1/queues/q/take?", "POST /v1/queues/q/take?wait=1s&", "GET /v1/admin/backup?", "POST /v1/admin/restore?gap=1&",
			"DELETE /v1/admin/members/a?", "POST /v1/admin/handover?", "POST /v1/admin/compare?",
		} {
			assert.Contains(t, s.fails(503, request+"timeout=1s", ""), "no leader", request)
		}
		assert.Equal(t, "ok\n", s.ok("GET /healthz", ""))
		assert.Equal(t, 503, s.do("GET /readyz", "").status)
		assert.Contains(t, s.ok("GET /", ""), "Not ready")
		assert.Contains(t, s.ok("GET /metrics", ""), "embed_has_leader 0\n")

		c.start(string(others[0]+others[1]), "abc")
		s.gives(`{"revision":2}`, "PUT /v1/kv/unknown?timeout=1m", "", "Idempotency-Key", "1")
		s.fails(404, "GET /v1/kv/refused", "")
		s.fails(404, "GET /v1/queues/q", "")

		c.stop(others...)
		s.fails(503, "GET /v1/kv/before", "")
		s.ok("POST /v1/admin/recover?voters="+string(leader.cfg.ID), "")
		s.gives(`{"revision":100000003}`, "PUT /v1/kv/alone", "")
	})
}

func TestHTTPWithFullStores(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := singleSite(t, func(cfg *Config) { cfg.KV.MaxBytes, cfg.Queues.MaxBytes = 64<<10, 64<<10 })
		large := strings.Repeat("x", 40<<10)
		s.ok("PUT /v1/queues/q", "")
		s.ok("PUT /v1/kv/a", large)
		s.fails(507, "PUT /v1/kv/b", large, "Idempotency-Key", "1")
		s.fails(507, "POST /v1/txn", `{"then":[{"put":{"key":"b","value":"`+large+`"}}],"publish":[{"topic":"q"}]}`)
		assert.Zero(t, s.depth("q"))
		s.ok("DELETE /v1/kv/a", "")
		s.ok("PUT /v1/kv/b", large, "Idempotency-Key", "1")

		s.fails(413, "POST /v1/topics/q", large+large)
		s.ok("POST /v1/topics/q", large)
		s.fails(429, "POST /v1/topics/q", large, "Idempotency-Key", "2")
		s.fails(429, "POST /v1/txn", `{"then":[{"put":{"key":"c"}}],"publish":[{"topic":"q","body":"`+large+`"}]}`)
		s.fails(404, "GET /v1/kv/c", "")
		s.ok("POST /v1/queues/q/ack/"+s.token("q"), "")
		s.ok("POST /v1/topics/q", large, "Idempotency-Key", "2")
		assert.Equal(t, 1, s.depth("q"))
	})
}

func TestHTTPDuringShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("abc", "abc").ready("abc")
		leader, _ := c.leader()
		s := newSite(t, leader.Handler())
		s.ok("PUT /v1/queues/q", "")
		s.ok("PUT /v1/kv/before", "")
		changes, poll := s.watch(""), s.later("POST /v1/queues/q/take?wait=1h")
		s.raw("GET /v1/watch HTTP/1.1\r\nHost: localhost\r\n\r\n")
		synctest.Wait()
		c.stop(slices.DeleteFunc(names("abc"), func(name id) bool { return name == leader.cfg.ID })...)
		write := s.later("PUT /v1/kv/unknown")
		synctest.Wait()

		begun, stopped := time.Now(), make(chan error)
		go func() { stopped <- leader.Shutdown(t.Context()) }()
		assert.Equal(t, []watchLine{{Type: "error", Code: "unavailable"}}, changes.rest())
		assert.Contains(t, (<-poll).fault(t, 503), "shuts down")
		assert.Contains(t, s.fails(503, "PUT /v1/kv/refused", ""), "ask another node")
		assert.Equal(t, 503, s.do("GET /readyz", "").status)
		assert.Zero(t, time.Since(begun))
		(<-write).fault(t, 504)
		require.NoError(t, <-stopped)
		assert.Less(t, time.Since(begun), 2*time.Second)
		s.fails(503, "GET /v1/kv/before", "")
		assert.Equal(t, 503, s.do("GET /healthz", "").status)
	})
}

func TestHTTPIdempotencyKeyOutlastsLeadersAndRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("abc", "abc").ready("abc")
		leader, follower := c.leader()
		s := newSite(t, follower.Handler())
		var writes [][3]string // the request, its body and its response
		write := func(request, body string) string {
			writes = append(writes, [3]string{request, body, s.ok(request, body, "Idempotency-Key", fmt.Sprint(len(writes)))})
			return writes[len(writes)-1][2]
		}
		write("PUT /v1/queues/q", "")
		write("DELETE /v1/queues/q", "")
		s.ok("PUT /v1/queues/q", `{"ack_wait":"1h"}`)
		write("POST /v1/topics/q", "acknowledged")
		write("POST /v1/queues/q/ack/"+s.token("q"), "")
		write("POST /v1/queues/q/purge", "")
		write("DELETE /v1/kv?all", "")
		write("DELETE /v1/kv/a", "")
		write("PUT /v1/kv/a", "1")
		write("DELETE /v1/leases/"+parsed[struct{ Lease string }](write("POST /v1/leases?ttl=1h", "")).Lease, "")
		write("POST /v1/txn", `{"then":[{"put":{"key":"s/","sequential":true}}],"publish":[{"topic":"q","attributes":{"a":"1","b":"2","c":"3"}}]}`)
		keys := s.ok("GET /v1/kv", "")

		repeat := func(node *Node) {
			s := newSite(t, node.Handler())
			for i, w := range writes {
				s.gives(w[2], w[0], w[1], "Idempotency-Key", fmt.Sprint(i))
				s.fails(422, "PUT /v1/kv/a", "2", "Idempotency-Key", fmt.Sprint(i))
			}
			s.fails(422, "POST /v1/leases?ttl=1s", "", "Idempotency-Key", "7")
			s.fails(422, "PUT /v1/queues/other", "", "Idempotency-Key", "7")
			s.gives(keys, "GET /v1/kv", "")
			assert.Equal(t, 1, s.depth("q"))
			assert.Contains(t, s.ok("GET /v1/queues/q", ""), `"ack_wait":"1h0m0s"`)
		}
		repeat(leader)
		c.stop(leader.cfg.ID)
		repeat(follower)
		c.start(string(leader.cfg.ID), "abc").stop(names("abc")...)
		repeat(c.start("abc", "abc").ready("abc").nodes["a"])
	})
}

func TestHTTPIdempotencyKeyAppliesConcurrentRepeatsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := singleSite(t, nil)
		var repeats sync.WaitGroup
		for range 20 {
			repeats.Go(func() { assert.JSONEq(t, `{"revision":1}`, s.do("PUT /v1/kv/a", "", "Idempotency-Key", "k").body) })
		}
		repeats.Wait()
		s.gives(`{"revision":2}`, "PUT /v1/kv/a", "")

		s.ok("PUT /v1/queues/q", "")
		s.ok("POST /v1/txn", `{"publish":[{"topic":"q","body":"1"},{"topic":"q","body":"2"}]}`)
		for _, want := range []string{`"body":"1"`, `"body":"2"`} {
			assert.Contains(t, s.ok("POST /v1/queues/q/take", "", "Idempotency-Key", "k"), want, "take ignores the header")
		}
		s.fails(404, "DELETE /v1/queues/late", "", "Idempotency-Key", "refused")
		s.ok("PUT /v1/queues/late", "")
		s.fails(404, "DELETE /v1/queues/late", "", "Idempotency-Key", "refused")
	})
}

func TestHTTPRejectsBadRequestsAndChangesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := singleSite(t, nil)
		s.ok("PUT /v1/kv/a", "1")
		s.ok("PUT /v1/queues/q", "")
		for request, hint := range map[string]string{
			"PUT /v1/kv/": "empty", "DELETE /v1/kv/": "empty", "GET /v1/kv?key=": "empty", "DELETE /v1/kv": "all=true", "DELETE /v1/kv?prefix=": "all=true",
			"DELETE /v1/kv?all=false": "all=true", "DELETE /v1/kv?all=maybe": "maybe", "DELETE /v1/kv/a?recurse": "recurse", "PUT /v1/kv/a?cas=0": "cas",
			"DELETE /v1/kv?prefix=b&prefix=a": "repeated", "DELETE /v1/kv?prefix=a;b": "semicolon", "DELETE /v1/kv?prefix=a%": "escape",
			"DELETE /v1/kv?from=b&to=a": "beyond", "GET /v1/kv?key=a&prefix=a": "excludes", "GET /v1/kv?limit=-1": "limit", "GET /v1/kv/a?revision=9": "future",
			"PUT /v1/kv/a?lease=": "lease", "PUT /v1/kv/a?timeout=5": `"2s"`, "POST /v1/leases": "TTL", "POST /v1/leases?ttl=-1s": "ttl",
			"GET /v1/leases/x": "lease", "GET /v1/watch?revision=9": "future", "GET /v1/watch?revision=1.x": "revision", "GET /v1/watch?revision=0.2": "revision",
			"POST /v1/topics/q?priority=256": "priority", "POST /v1/topics/a%20b": "Topic", "POST /v1/queues/q/nack/1": "nack",
			"POST /v1/queues/q/ack/1?after=1s": "only retry", "POST /v1/queues/q/take?max=99999": "Max", "PUT /v1/queues/*": "Name",
		} {
			assert.Contains(t, s.fails(400, request, ""), hint, request)
		}
		const put = `"then":[{"put":{"key":"a"}}]`
		for body, hint := range map[string]string{
			``: "empty", `null`: "empty", `[]`: "array", `key=a`: "invalid character", `{` + put: "end", `{` + put + `}{}`: "after",
			`{"compare":[],` + put + `}`: "compare", // etcd-io/etcd#7889: the gateway dropped the fields that it did not know
			`{"then":[{}]}`:              "operation",
			`{"then":[null]}`:            "operation",
			`{"then":[{"put":{"key":"a"},"get":{"key":"a"}}]}`:  "operation",
			`{"then":[{"delete":{"prefix":""}}]}`:               "operation",
			`{"then":[{"put":{"key":"a","value":7}}]}`:          "base64",
			`{"then":[{"put":{"key":{"base64":"!"}}}]}`:         "base64",
			`{"then":[{"put":{"key":"a","lease":7}}]}`:          "string",
			`{"then":[{"put":{"key":"a\ud800"}}]}`:              "UTF-8",
			"{\"then\":[{\"put\":{\"key\":\"a\xff\"}}]}":        "UTF-8",
			`{"then":[{"put":{"key":"b","key":"a"}}]}`:          "twice",
			`{"then":[{"put":{"key":"b","Key":"a"}}]}`:          "twice",
			`{"if":[{"prefix":"a","mod":9}],` + put + `}`:       "prefix",
			`{"if":[{"key":"","mod":9}],` + put + `}`:           "needs a key",
			`{"if":[{"key":"a"}],` + put + `}`:                  "condition",
			`{"if":[{"key":"a","mod":9}],"if":[],` + put + `}`:  "twice",
			`{"publish":[{"topic":"q","delay":5}],` + put + `}`: "delay",
		} {
			assert.Contains(t, s.fails(400, "POST /v1/txn", body), hint, body)
		}
		s.fails(400, "PUT /v1/queues/q", `{"name":"other"}`)
		for _, header := range [][]string{{"If-Match", `W/"1"`}, {"If-Match", ""}, {"If-None-Match", `"1"`}, {"If-None-Match", ""}} {
			assert.Contains(t, s.fails(400, "PUT /v1/kv/a", "2", header...), header[0])
		}
		s.fails(400, "DELETE /v1/kv?prefix=a", "", "If-Match", `"9"`)
		s.fails(400, "PUT /v1/queues/q", "", "If-None-Match", "*")
		assert.Equal(t, 405, s.do("POST /v1/kv/a", "2").status)
		s.gives(`{"count":1,"revision":1,"kvs":[{"key":"a","value":"1","create":1,"mod":1,"version":1}]}`, "GET /v1/kv", "")
	})
}

func TestHTTPLimitsOfBodies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, node := singleSite(t, nil)
		s.ok("PUT /v1/queues/q", "")
		s.ok("PUT /v1/kv/"+strings.Repeat("k", 4096), strings.Repeat("v", 2_000_000))
		s.fails(400, "PUT /v1/kv/"+strings.Repeat("k", 4097), "")
		s.fails(413, "PUT /v1/kv/a", strings.Repeat("v", 2<<20))
		s.fails(413, "POST /v1/topics/q", strings.Repeat("v", 512<<10+1))
		assert.Contains(t, s.fails(413, "POST /v1/txn", `{"publish":[`+strings.Repeat("{},", 10_000)+"{}]}"), "list")
		gets := `{"then":[` + strings.Repeat(`{"get":{"key":"a"}},`, 127) + `{"get":{"key":"a"}}]`
		s.ok("POST /v1/txn", gets+"}")
		assert.Contains(t, s.fails(400, "POST /v1/txn", gets+`,"else":[{"get":{"key":"a"}}]}`), "129 gets")
		w := httptest.NewRecorder()
		node.Handler().ServeHTTP(w, httptest.NewRequest("PUT", "/v1/kv/a", strings.NewReader(strings.Repeat("v", 4<<20+1))))
		assert.Equal(t, 413, w.Code)

		const half = "PUT /v1/kv/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 4\r\n\r\nha"
		s.raw(half).Close()
		stalled := must(http.ReadResponse(bufio.NewReader(s.raw(half)), nil))
		assert.Equal(t, 400, stalled.StatusCode)
		s.fails(404, "GET /v1/kv/a", "")
	})
}

func TestHTTPDropsACallerThatNeverReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, node := singleSite(t, nil)
		s.ok("PUT /v1/kv/a", strings.Repeat("v", 64<<10))
		conns := map[string]net.Conn{}
		for _, target := range []string{"/v1/kv/a", "/v1/kv", "/v1/kv/missing", "/v1/watch?revision=1", "/v1/admin/backup", "/metrics", "/"} {
			conns[target] = s.raw("GET " + target + " HTTP/1.1\r\nHost: localhost\r\n\r\n")
		}
		s.ok("PUT /v1/kv/b", "others go on")
		time.Sleep(time.Minute)
		for target, conn := range conns {
			_, err := conn.Read(make([]byte, 1))
			assert.ErrorIs(t, err, io.EOF, target)
		}
		assert.Zero(t, node.Metrics().Waiting)
	})
}

// etcd-io/etcd#9353: a web page wrote keys by a form, and read them by a name of its own that led to the loopback.
func TestHTTPRejectsForeignPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, node := singleSite(t, func(cfg *Config) { cfg.Hosts, cfg.Insecure = []string{"Proxy.example"}, true })
		for _, foreign := range [][]string{
			{"Origin", "http://other.example"}, {"Origin", "http://localhost:3000"}, {"Origin", "null"}, {"Sec-Fetch-Site", "cross-site"},
			{"Sec-Fetch-Site", "same-site"},
		} {
			for _, request := range []string{"PUT /v1/kv/a", "OPTIONS /v1/kv/a", "POST /v1/txn", "GET /v1/kv", "GET /v1/admin/backup", "GET /"} {
				s.fails(403, request, "", foreign...)
			}
		}
		link := []string{"Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "document"}
		s.ok("GET /", "", link...)
		s.fails(403, "GET /v1/admin/backup", "", link...)
		s.gives(`{"revision":1}`, "PUT /v1/kv/a", "", "Origin", "http://localhost")
		s.ok("GET /v1/kv/a", "", "Sec-Fetch-Site", "none")

		status := func(scheme, local, host string) int {
			ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP(local)})
			w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "GET", scheme+"://localhost/v1/kv/a", nil)
			r.Host = host
			node.Handler().ServeHTTP(w, r)
			return w.Code
		}
		for host, want := range map[string]int{
			"127.0.0.1:8080": 200, "[::1]:8080": 200, "[::1]": 200, "localhost:8080": 200, "LOCALHOST": 200, "proxy.example:80": 200,
			"":              200, // a health check in HTTP/1.0
			"other.example": 403, "localhost.other.example": 403, "127.0.0.1.other.example:8080": 403,
		} {
			assert.Equal(t, want, status("http", "127.0.0.1", host), host)
			assert.Equal(t, want, status("http", "::1", host), host)
			assert.Equal(t, 200, status("https", "127.0.0.1", host), host)
			assert.Equal(t, 200, status("http", "192.0.2.1", host), host)
		}
	})
}

func TestHTTPKeepsDataAndAdministrationApart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, node := singleSite(t, nil)
		data, admin := newSite(t, node.DataHandler()), newSite(t, node.AdminHandler())
		for _, r := range allRoutes(node) {
			request := strings.NewReplacer("{$}", "", "{", "", "}", "").Replace(r.pattern) + "?unknown"
			own, other := data, admin
			if strings.Contains(request, "/v1/admin/") || !strings.Contains(request, "/v1/") {
				own, other = admin, data
			}
			own.fails(400, request, "")
			assert.Equal(t, 404, other.do(request, "").status, request)
		}
		data.fails(404, "GET /v1/kv/../admin/status", "")
		for _, s := range []*site{data, admin} {
			assert.Equal(t, "ok\nok\n", s.ok("GET /healthz", "")+s.ok("GET /readyz", ""))
		}
	})
}

func TestHTTPPageAndMetricsShowNamesAsText(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, node := singleSite(t, nil)
		require.NoError(t, node.Add(soon(t), "<b>bold</b>", "<i>:1"))
		s.ok(`PUT /v1/queues/%3Cq&%22`, "")
		s.ok(`POST /v1/topics/%3Cq&%22`, "")
		s.ok("PUT /v1/kv/a", "<html>")
		status := s.do("GET /", "")
		for _, text := range []string{"&lt;b&gt;bold&lt;/b&gt;", "&lt;i&gt;:1", "&lt;q&amp;&#34;", "no answer", "</html>"} {
			assert.Contains(t, status.body, text)
		}
		assert.NotRegexp(t, `<[biq][>&]|https?:|src=`, status.body)
		assert.Contains(t, status.header.Get("Content-Security-Policy"), "default-src 'none'")
		value := s.do("GET /v1/kv/a", "").header
		assert.Equal(t, "application/octet-stream nosniff", value.Get("Content-Type")+" "+value.Get("X-Content-Type-Options"))

		metrics := s.ok("GET /metrics", "")
		for _, text := range []string{"raft_term", "driver_", "kv_keys 1\n", `depth{queue="<q&\""} 1`, "rpc_", "mux_", "embed_waiting 0\n", "runtime_goroutines"} {
			assert.Contains(t, metrics, text)
		}
	})
}
