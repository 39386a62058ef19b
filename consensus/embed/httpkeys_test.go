package embed

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/testkit/fakes"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// inJSON is the form of bytes that docs/http.md describes.
func inJSON(b string) any {
	if utf8.ValidString(b) {
		return b
	}
	return object{"base64": base64.StdEncoding.EncodeToString([]byte(b))}
}

func fromJSON(v any) string {
	if text, ok := v.(string); ok {
		return text
	}
	return string(must(base64.StdEncoding.DecodeString(v.(object)["base64"].(string))))
}

func TestHTTPAnyBytesSurvive(t *testing.T) {
	testsize.Checks(t, 60, 5000)
	node := must(Start(Config{Dir: t.TempDir()}))
	defer node.Shutdown(t.Context())
	s := newSite(t, node.Handler())
	s.ok("PUT /v1/queues/q", "")
	chunk := rapid.OneOf(
		rapid.SampledFrom([]string{"/", ".", "..", "%", "%2F", "?", "#", "+", " ", "\\", `\ud800`, `"`, "\x00", "\xff", "\xed\xa0\x80", "\ufffd", "\ufeff", "😀", "a"}),
		rapid.Map(rapid.Byte(), func(b byte) string { return string([]byte{b}) }))
	text := func(least int) *rapid.Generator[string] {
		return rapid.Map(rapid.SliceOfN(chunk, least, 6), func(chunks []string) string { return strings.Join(chunks, "") })
	}
	rapid.Check(t, func(rt *rapid.T) {
		key, value := text(1).Draw(rt, "key"), text(0).Draw(rt, "value")
		path := "/v1/kv/" + url.PathEscape(key)
		if rapid.Bool().Draw(rt, "plain slashes") {
			path = strings.ReplaceAll(path, "%2F", "/")
		}
		do := func(request, body string) string {
			p := s.do(request, body)
			require.Equal(rt, 200, p.status, "%s: %s", request, p.body)
			return p.body
		}
		if rapid.Bool().Draw(rt, "by JSON") {
			do("POST /v1/txn", string(must(json.Marshal(object{
				"then":    []object{{"put": object{"key": inJSON(key), "value": inJSON(value)}}},
				"publish": []object{{"topic": "q", "key": inJSON(key), "body": inJSON(value)}},
			}))))
		} else {
			do("PUT "+path, value)
			do("POST /v1/topics/q?key="+url.QueryEscape(key), value)
		}
		stored, err := node.KV().Get(t.Context(), key)
		require.NoError(rt, err)
		require.Equal(rt, value, string(stored.Value))
		require.Equal(rt, value, do("GET "+path, ""))
		listed := parsed[shownRange](do("GET /v1/kv?key="+url.QueryEscape(key), ""))
		require.Equal(rt, []shownKV{{Key: inJSON(key), Value: inJSON(value)}}, listed.KVs)
		require.Equal(rt, object{"topic": "q", "key": inJSON(key), "body": inJSON(value)},
			parsed[shownMessages](do("POST /v1/queues/q/take", "")).Messages[0].Message)
		require.Contains(rt, do("DELETE "+path, ""), `"deleted":1`)
	})
}

// hashicorp/consul#3476 and #15933 (two slashes), #1409, #13236 and #22822 (percent signs), #11925 (at sign).
func TestHTTPKeysThatConsulMisread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, node := singleSite(t, nil)
		for path, key := range map[string]string{
			"foo//bar": "foo//bar", "/foo": "/foo", "foo/": "foo/", "/": "/", "%2Fv9%2F": "/v9/", "%252Fv9%252F": "%2Fv9%2F", "foo%25foo": "foo%foo",
			"a@b:c+d": "a@b:c+d", "a/../b": "a/../b", ".": ".", "..": "..",
		} {
			s.ok("PUT /v1/kv/"+path, path)
			assert.Equal(t, path, string(must(node.KV().Get(soon(t), key)).Value))
			assert.Equal(t, path, s.ok("GET /v1/kv/"+path, ""))
		}
	})
}

func TestHTTPPagesShowOneRevision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := singleSite(t, nil)
		want := []string{"p/", "p/\x00", "p/\x00\x00", "p/a", "p/" + strings.Repeat("k", kv.MaxKeyBytes-2), "p/z", "p/\xff", "p/\xff\xff"}
		for _, key := range append([]string{"p", "p0"}, want...) {
			s.ok("PUT /v1/kv/"+url.PathEscape(key), strings.Repeat("v", 200<<10))
		}
		for _, query := range []string{"limit=1&keys_only", "limit=3&keys_only", "limit=0"} {
			var keys []string
			for from := ""; ; {
				p := parsed[shownRange](s.ok("GET /v1/kv?prefix=p/&revision=10&"+query+"&from="+url.QueryEscape(from), ""))
				require.Equal(t, [2]int{10, len(want) - len(keys)}, [2]int{p.Revision, p.Count})
				require.Less(t, len(p.KVs), len(want))
				for _, k := range p.KVs {
					keys = append(keys, fromJSON(k.Key))
				}
				if s.ok("DELETE /v1/kv?prefix=p/", ""); p.Next == nil {
					break
				}
				from = fromJSON(p.Next)
			}
			assert.Equal(t, want, keys, query)
		}
		assert.Equal(t, 2, parsed[shownRange](s.ok("GET /v1/kv?keys_only", "")).Count)
	})
}

func TestHTTPWatchResumesAfterEachLineOnAnyNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, follower := newCluster(t).start("abc", "abc").ready("abc").leader()
		s, other := newSite(t, leader.Handler()), newSite(t, follower.Handler())
		changes := s.watch("prefix=w/&timeout=1s")
		s.ok("PUT /v1/kv/outside", "")
		s.ok("POST /v1/txn", `{"then":[{"put":{"key":"w/c"}},{"put":{"key":"x"}},{"put":{"key":"w/a"}},{"put":{"key":"w/b"}}]}`)
		s.ok("PUT /v1/kv/w/a", "again")
		s.ok("DELETE /v1/kv?prefix=w/", "")
		lines := changes.rest()
		assert.Equal(t, []string{"put 2.1", "put 2.2", "put 2.3", "put 3.1", "delete 4.1", "delete 4.2", "delete 4.3", "error "},
			convert(lines, func(l watchLine) string { return l.Type + " " + l.Resume }))
		position := changes.begin
		for i, line := range lines {
			resumed := other.watch("prefix=w/&timeout=1s&revision=" + position)
			assert.Equal(t, position, resumed.begin)
			assert.Equal(t, lines[i:], resumed.rest(), position)
			position = line.Resume
		}
	})
}

func TestHTTPWatchOutlastsAnElectionButNotItsCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("abc", "abc").ready("abc")
		leader, follower := c.leader()
		s := newSite(t, follower.Handler())
		changes := s.watch("")
		c.stop(leader.cfg.ID)
		first := changes.await()
		time.Sleep(time.Minute)
		s.ok("PUT /v1/kv/a", "")
		assert.Equal(t, "1.1", (<-first).Resume)
		c.stop(slices.DeleteFunc(follower.others(), func(name id) bool { return name == leader.cfg.ID })...)
		cut := time.Now()
		assert.Equal(t, []watchLine{{Type: "error", Code: "unavailable"}}, changes.rest())
		assert.Less(t, time.Since(cut), 12*time.Second)
	})
}

func TestHTTPWatchReportsCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := singleSite(t, func(cfg *Config) { cfg.KV.HistorySize = 3 })
		slow, quiet := s.watch("key=busy"), s.watch("key=quiet")
		for range 10 {
			s.ok("PUT /v1/kv/busy", strings.Repeat("v", 16<<10))
			synctest.Wait()
		}
		lines := slow.rest()
		for i, line := range lines[:len(lines)-1] {
			assert.Equal(t, fmt.Sprint(i+1, ".1"), line.Resume)
		}
		assert.Equal(t, watchLine{Type: "error", Code: "compacted"}, lines[len(lines)-1])
		s.fails(410, "GET /v1/watch?revision=7.1", "")
		s.fails(410, "GET /v1/kv/busy?revision=6", "")
		assert.Equal(t, "8.1", s.watch("revision=8").next().Resume)
		s.ok("PUT /v1/kv/quiet", "")
		assert.Equal(t, "11.1", quiet.next().Resume)
	})
}

func TestHTTPMaxWaitingLeavesRoomForWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, node := singleSite(t, func(cfg *Config) { cfg.MaxWaiting = 2 })
		s.ok("PUT /v1/queues/q", "")
		s.ok("HEAD /v1/watch", "")
		synctest.Wait()
		require.Zero(t, node.Metrics().Waiting)
		changes, poll := s.watch(""), s.later("POST /v1/queues/q/take?wait=1m")
		first := changes.await()
		synctest.Wait()
		assert.Contains(t, s.fails(429, "GET /v1/watch", ""), "MaxWaiting")
		s.fails(429, "POST /v1/queues/q/take?wait=1s", "")
		s.gives(`{"messages":[]}`, "POST /v1/queues/q/take", "")
		assert.JSONEq(t, `{"messages":[]}`, (<-poll).body, "a wait may be longer than the timeouts")
		s.ok("PUT /v1/kv/a", "")
		assert.Equal(t, "1.1", (<-first).Resume)
		changes.Close()
		synctest.Wait()
		assert.Zero(t, node.Metrics().Waiting)
	})
}

func TestHTTPLongPollWhoseCallerLeavesTakesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, node := singleSite(t, nil)
		s.ok("PUT /v1/queues/q", `{"ack_wait":"1h"}`)
		for _, body := range []string{"", "{}"} {
			conn := s.raw(fmt.Sprintf("POST /v1/queues/q/take?wait=1h HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", len(body), body))
			synctest.Wait()
			require.EqualValues(t, 1, node.Metrics().Waiting)
			conn.Close()
			synctest.Wait()
			require.Zero(t, node.Metrics().Waiting)
		}
		s.ok("POST /v1/topics/q", "job")
		assert.Equal(t, 1, parsed[shownMessages](s.ok("POST /v1/queues/q/take", "")).Messages[0].Attempt)
	})
}

func TestHTTPTakeReleasesTheMessagesOfACallerThatHasLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.change = func(cfg *Config) { cfg.Transport = fakes.Delay(cfg.Transport, 30*time.Millisecond) }
		leader, _ := c.start("ab", "ab").ready("ab").leader()
		s := newSite(t, leader.Handler())
		s.ok("PUT /v1/queues/q", `{"ack_wait":"1h"}`)
		s.ok("POST /v1/topics/q", "job")
		before := leader.raft.Metrics().LastIndex
		conn := s.raw("POST /v1/queues/q/take HTTP/1.1\r\nHost: localhost\r\n\r\n")
		eventually(t, func() error {
			if leader.raft.Metrics().LastIndex == before {
				return errors.New("the take is not in the log")
			}
			return nil
		})
		conn.Close()
		assert.Len(t, parsed[shownMessages](s.ok("POST /v1/queues/q/take?wait=1m", "")).Messages, 1)
	})
}

// FuzzHTTPTxn checks that no body causes a panic or an internal error, and that a rejected body changes nothing.
func FuzzHTTPTxn(f *testing.F) {
	f.Add(`{"if":[{"key":"a","exists":false,"mod":0}],"then":[{"put":{"key":"a","value":{"base64":"/w=="},"sequential":true}}]}`)
	f.Add(`{"if":[{"key":"a","value":"\ud83d\ude00"}],"else":[{"get":{"prefix":"a","from":"ab","to":"b"}},{"delete":{"key":"a"}}]}`)
	f.Add("\ufeff" + `{"publish":[{"topic":"q","body":"x","attributes":{"a":"b"},"priority":1,"ttl":"1h"}],"then":[{"put":{"key":"b"}}]}` + "\r\n")
	f.Add(`{"ack":[{"queue":"q","token":"1"}],"then":[{"put":{"key":"a","lease":"1"}},null]}`)
	node := must(Start(Config{Dir: f.TempDir()}))
	defer node.Shutdown(f.Context())
	handler := node.Handler()
	serve := func(method, target, body string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest(method, target, strings.NewReader(body)))
		return w
	}
	require.Equal(f, 200, serve("PUT", "/v1/queues/q", "").Code)
	f.Fuzz(func(t *testing.T, body string) {
		state := func() [2]uint64 {
			return [2]uint64{node.machine.keys.Metrics().Revision, node.machine.queues.Metrics().Queues["q"].Accepted}
		}
		before := state()
		w := serve("POST", "/v1/txn", body)
		require.True(t, json.Valid(w.Body.Bytes()))
		require.Contains(t, []int{200, 400, 404, 409, 412, 413}, w.Code, w.Body.String())
		if w.Code != 200 {
			require.Equal(t, before, state())
		}
	})
}
