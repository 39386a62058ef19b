package embed

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/transport/rpc/access"
)

func TestSlowUploadsHoldOnlyTheRoomOfLargeBodies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := singleSite(t, nil)
		for length, room := range map[int]int{maxBodyBytes: uploadBytes, smallBodyBytes: roomBytes} {
			for range room / length {
				s.raw(fmt.Sprintf("PUT /v1/kv/slow HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\nx", length))
			}
		}
		synctest.Wait()
		s.ok("PUT /v1/kv/small?timeout=1s", "x")
		large := strings.Repeat("x", 2*smallBodyBytes)
		require.Contains(t, s.fails(429, "PUT /v1/kv/large?timeout=1s", large), "room for bodies")
		s.ok("PUT /v1/kv/large?timeout=20s", large) // the slow uploads end at their own deadlines
		time.Sleep(3 * stallTimeout)                // package http lingers at a connection with an unread body
	})
}

func TestBodyOfUnknownLengthGivesItsRoomBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, node := singleSite(t, nil)
		s.ok("PUT /v1/kv/a", "x")
		for size, status := range map[int]int{0: 200, smallBodyBytes: 200, smallBodyBytes + 1: 200, maxBodyBytes + 1: 413} {
			for _, protocol := range []int{1, 2} {
				w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPut, "/v1/kv/a", bytes.NewReader(make([]byte, size)))
				r.ContentLength, r.ProtoMajor = -1, protocol
				node.Handler().ServeHTTP(w, r)
				require.Equal(t, status, w.Code)
				require.Equal(t, status == 200, len(must(node.KV().Get(soon(t), "a")).Value) == size)
			}
		}
		require.True(t, node.bodies.small.TryAcquire(roomBytes) && node.bodies.large.TryAcquire(roomBytes) && node.bodies.uploads.TryAcquire(uploadBytes))
	})
}

func TestParametersInTheBodyOfAPost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := singleSite(t, nil)
		s.ok("PUT /v1/queues/q", "")
		for _, body := range []string{`{"permanent": true}`, "permanent=true&reason=x"} {
			s.ok("POST /v1/topics/q", "job")
			s.ok("POST /v1/queues/q/retry/"+s.token("q"), body)
		}
		require.Equal(t, 2, s.depth("q.dead"))
		for _, body := range []string{"", "{}", " null\n", `{"name": "q", "max": 1, "wait": null}`} {
			s.ok("POST /v1/queues/q/take?max=1", body)
		}
		for _, body := range []string{`{"max": 2}`, `{"other": 1}`, `{"max": [1]}`, "{", "%"} {
			s.fails(400, "POST /v1/queues/q/take?max=1", body)
		}
	})
}

func TestNoteInTheBodyOfAPostWithoutParameters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, node := singleSite(t, nil)
		s.ok("PUT /v1/queues/q", "")
		renew := fmt.Sprint("POST /v1/leases/", must(node.KV().Grant(soon(t), time.Minute)), "/renew")
		for _, note := range []string{"ping", `{"worker":"w1"}`, `{"load":{"cpu":[1]}}`, `{"timeout":30}`, "{", "100%; \xff", strings.Repeat("x", 2*smallBodyBytes)} {
			time.Sleep(40 * time.Second) // the lease survives only if each renewal applies
			s.ok(renew, note)
			s.ok("POST /v1/topics/q", "job")
			s.ok("POST /v1/queues/q/release/"+s.token("q"), note)
			token := s.token("q")
			s.fails(400, "POST /v1/queues/q/retry/"+token, note)
			s.fails(400, "POST /v1/queues/q/purge", note)
			s.ok("POST /v1/queues/q/extend/"+token, note)
			s.ok("POST /v1/queues/q/ack/"+token, note)
			require.Zero(t, s.depth("q"))
			s.ok("POST /v1/queues/q/redrive", note)
			s.ok("POST /v1/admin/compare", note)
		}
		s.fails(400, renew+"?worker=w1", "")
		s.fails(400, renew+"?timeout=soon", "")
	})
}

func TestTimeoutInANoteApplies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("abc", "abc").ready("abc")
		c.stop("b", "c")
		time.Sleep(time.Minute)
		for body, query := range map[string]string{
			`{"timeout":"2s"}`: "", `{"timeout":"2s","load":[1]}`: "", "worker=w1&timeout=2s": "", "timeout=5s": "?timeout=2s",
		} {
			begun := time.Now()
			request := httptest.NewRequest(http.MethodPost, "/v1/leases/1/renew"+query, strings.NewReader(body))
			c.nodes["a"].Handler().ServeHTTP(httptest.NewRecorder(), request)
			require.Equal(t, 2*time.Second, time.Since(begun), body)
		}
	})
}

// RFC 9110, sections 13.1.1 and 13.1.2.
func TestConditionalGet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := singleSite(t, nil)
		s.ok("PUT /v1/kv/a", "x")
		for tags, want := range map[string][2]int{`"1"`: {200, 304}, `"7", "1"`: {200, 304}, "*": {200, 304}, `W/"1"`: {412, 304}, `"11"`: {412, 200}} {
			require.Equal(t, want, [2]int{s.do("GET /v1/kv/a", "", "If-Match", tags).status, s.do("GET /v1/kv/a", "", "If-None-Match", tags).status}, tags)
		}
	})
}

func TestTimeoutCoversTheCheckOfAToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		silentIssuer := func(ctx context.Context, _ string) (access.Caller, error) {
			<-ctx.Done()
			return access.Caller{}, ctx.Err()
		}
		s, _ := singleSite(t, func(cfg *Config) {
			cfg.Guard = must(access.New(access.Config{Verify: silentIssuer, Policy: must(access.NewPolicy())}))
		})
		for request, want := range map[string]time.Duration{"GET /v1/kv/a?timeout=2s": 2 * time.Second, "GET /v1/watch": defaultTimeout} {
			begun := time.Now()
			s.fails(429, request, "", "Authorization", "Bearer x")
			require.Equal(t, want, time.Since(begun))
		}
	})
}
