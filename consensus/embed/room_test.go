package embed

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

var largeValue = bytes.Repeat([]byte("x"), 8*smallResponseBytes)

func (r *responseRoom) used() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.bytes
}

// shrink leaves room for so many large values.
func (r *responseRoom) shrink(values int) (restore func()) {
	bytes := responseRoomBytes - values*len(largeValue)
	r.reserve(bytes)
	return func() { r.reserve(-bytes) }
}

// stall sends a GET, and reads nothing.
func (s *site) stall(target string) {
	s.raw("GET " + target + " HTTP/1.1\r\nHost: localhost\r\n\r\n")
}

func allocatedBytes(f func()) int {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc - before.TotalAlloc)
}

func TestWatchersShareOneEncodingOfAnEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, node := singleSite(t, nil)
		value := bytes.Repeat(largeValue, 4)
		must(node.KV().Txn(soon(t), kv.Txn{Then: []kv.Op{kv.Put{Key: "a"}, kv.Put{Key: "b", Value: value}, kv.Put{Key: "c"}}}))
		const rounds = 10
		queries := []string{"revision=1", "revision=1.1", "revision=1&key=b", "revision=1&from=b"}
		allocated := allocatedBytes(func() {
			for i := range rounds * len(queries) {
				accept := []string{"*/*", eventStream}[i/len(queries)%2]
				r := s.open("GET /v1/watch?timeout=10ms&"+queries[i%len(queries)], "", "Accept", accept)
				require.Greater(t, must(io.Copy(io.Discard, r.Body)), int64(len(value)))
				require.NoError(t, r.Body.Close())
			}
		})
		require.Less(t, allocated, rounds*len(queries)*len(value)/2, "a watcher has copied the value")
		require.InDelta(t, len(value), node.responses.used(), 100)
		time.Sleep(2 * lingerTime)
		require.Zero(t, node.responses.used())
	})
}

func TestSmallEventsAreEncodedOnceInABoundedCache(t *testing.T) {
	var cache eventCache
	k := kv.KV{Key: "a", Value: make([]byte, 1000)}
	require.Same(t, &cache.encode(k)[0], &cache.encode(k)[0])
	for ; k.Mod < 2000; k.Mod++ {
		require.Contains(t, string(cache.encode(k)), fmt.Sprintf(`"mod":%d,`, k.Mod))
	}
	require.Less(t, len(cache.events), eventCacheBytes/len(k.Value)/5)
}

// The oracle encodes each line and each listing as a whole.
func TestSharedEncodingsHaveTheBytesOfPlainJSON(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, node := singleSite(t, nil)
		var txn kv.Txn
		for _, value := range []string{"", "<\u2028\"\n", "\xff"} {
			for _, repeat := range []int{1, smallResponseBytes} {
				txn.Then = append(txn.Then, kv.Put{Key: "k" + value, Value: bytes.Repeat([]byte(value), repeat)})
			}
		}
		// The last put has the key, revision and version of an earlier put.
		txn.Then = append(txn.Then, kv.Delete{Span: kv.Key("k")}, kv.Put{Key: "k", Value: largeValue})
		must(node.KV().Txn(soon(t), txn))
		plain := func(k kv.KV) kvJSON { return kvJSON{blob(k.Key), blob(k.Value), k.Create, k.Mod, k.Version, k.Lease} }

		at := position{revision: 1, cluster: node.raft.Metrics().Members.Identity}
		var lines, events strings.Builder
		for e, err := range node.KV().Watch(soon(t), kv.Span{}, 1) {
			require.NoError(t, err)
			at.events++
			more, kind := int(at.events) < len(txn.Then), map[bool]string{false: "put", true: "delete"}[e.Deleted()]
			text := must(json.Marshal(object{"type": kind, "kv": plain(e.KV), "resume": at.String(), "more": more}))
			fmt.Fprintf(&lines, "%s\n", text)
			fmt.Fprintf(&events, "data: %s\nid: %s\n\n", text, at)
			if !more {
				break
			}
		}
		require.True(t, strings.Contains(s.ok("GET /v1/watch?revision=1&timeout=1s", ""), "\"begin\"}\n"+lines.String()))
		require.True(t, strings.Contains(s.ok("GET /v1/watch?revision=1&timeout=1s", "", "Accept", eventStream), "\n\n"+events.String()))

		for _, limit := range []int{0, 1, 2} {
			res, revision, err := node.KV().Range(soon(t), kv.Get{Limit: limit})
			require.NoError(t, err)
			want := must(json.Marshal(resultJSON{Count: &res.Count, KVs: convert(res.KVs, plain), Next: nextKey(res), Revision: &revision}))
			got := s.do(fmt.Sprint("GET /v1/kv?limit=", limit), "")
			require.True(t, got.body == string(want)+"\n", "limit %d", limit)
			require.Equal(t, "application/json", got.header.Get("Content-Type"))
		}
	})
}

func TestOnlyLargeResponsesWaitForRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, node := singleSite(t, nil)
		s.ok("PUT /v1/kv/a", "x")
		s.ok("PUT /v1/kv/large", string(largeValue))
		for queue, body := range map[string]string{"small": "x", "large": string(largeValue), "mixed": string(largeValue)} {
			s.ok("PUT /v1/queues/"+queue, "")
			s.ok("POST /v1/topics/"+queue, body)
		}
		for range 20 { // the average message is small
			must(node.Queues().Commit(soon(t), mq.Batch{Publish: []mq.Message{{Topic: "mixed"}}}))
		}
		large := map[string]string{
			"GET /v1/kv": "", "POST /v1/txn": `{"then": [{"put": {"key": "written"}}, {"get": {"key": "large"}}]}`,
			"GET /v1/queues/large/messages": "", "GET /v1/queues/mixed/messages?max=1": "",
		}
		node.responses.shrink(0)
		node.results.shrink(0)
		for request, body := range large {
			require.Contains(t, s.fails(429, request, body), "room for large responses")
		}
		s.fails(429, "POST /v1/queues/large/take", "")
		watch := s.later("GET /v1/watch?key=large&revision=1&timeout=2s")
		synctest.Wait()

		begun := time.Now()
		s.fails(404, "GET /v1/kv/written", "")
		for _, request := range []string{"GET /v1/kv/a", "GET /v1/kv?limit=1", "GET /v1/kv?keys_only", "GET /v1/queues/small/messages", "POST /v1/queues/small/take"} {
			s.ok(request, "")
		}
		require.Len(t, s.ok("GET /v1/kv/large", ""), len(largeValue), "a raw value needs no room")
		s.ok("POST /v1/txn", `{"then": [{"get": {"key": "a"}}]}`)
		require.Equal(t, http.StatusNotModified, s.do("GET /v1/kv/large", "", "If-None-Match", `"2"`).status)
		small := s.watch("key=a&revision=1")
		require.Equal(t, "put", small.next().Type)
		require.NoError(t, small.Close())
		require.Zero(t, time.Since(begun))

		node.responses.reserve(-responseRoomBytes)
		node.results.reserve(-responseRoomBytes)
		require.Greater(t, len((<-watch).body), len(largeValue))
		for request, body := range large {
			require.GreaterOrEqual(t, len(s.ok(request, body)), len(largeValue), request)
		}
		require.Greater(t, len(s.ok("POST /v1/queues/large/take", "")), len(largeValue))
		time.Sleep(2 * lingerTime)
		require.Zero(t, node.responses.used()+node.results.used())
	})
}

func TestLongPollHoldsNoRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, node := singleSite(t, nil)
		s.ok("PUT /v1/queues/q", "")
		polls := []<-chan page{s.later("POST /v1/queues/q/take?wait=20s"), s.later("POST /v1/queues/q/take?wait=20s")}
		s.ok("POST /v1/topics/q", string(largeValue))
		time.Sleep(2 * lingerTime)
		require.Zero(t, node.results.used())
		require.InDelta(t, len(largeValue), len((<-polls[0]).body)+len((<-polls[1]).body), 500)
	})
}

// readSlowly reads 2 MB a second.
func readSlowly(r io.Reader) (total int64, err error) {
	for err == nil {
		time.Sleep(100 * time.Millisecond)
		var n int64
		n, err = io.CopyN(io.Discard, r, 200_000)
		total += n
	}
	return total, err
}

// All readers together need more than the room. A value of zeros has six times its size as JSON.
func TestSlowAndStalledReadersBlockNobody(t *testing.T) {
	testsize.Long(t)
	synctest.Test(t, func(t *testing.T) {
		s, node := singleSite(t, nil)
		const values = 14
		var slow sync.WaitGroup
		defer slow.Wait()
		for i := range values {
			must(node.KV().Put(soon(t), fmt.Sprint(i), make([]byte, 1_000_000-i)))
		}
		must(node.KV().Put(soon(t), "other", largeValue))
		for i := range values {
			target := fmt.Sprintf([]string{"/v1/kv?key=%d", "/v1/watch?revision=1&timeout=1m&key=%d"}[i%2], i)
			if i >= values-2 {
				s.stall(target)
				continue
			}
			r := s.open("GET "+target, "")
			slow.Go(func() {
				defer r.Body.Close()
				total, err := readSlowly(r.Body)
				assert.ErrorIs(t, err, io.EOF, target)
				assert.Greater(t, total, int64(6*(1_000_000-i)), target)
			})
		}
		for range 4 {
			begun := time.Now()
			require.Greater(t, len(s.ok("GET /v1/kv?key=other", "")), len(largeValue))
			require.LessOrEqual(t, time.Since(begun), stalledAfter)
			require.Less(t, node.responses.used(), responseRoomBytes+(runtime.GOMAXPROCS(0)/2+1)*6_100_000)
			time.Sleep(stalledAfter / 2)
		}
	})
}

func TestEvictedReaderGoesOnUnlessItsListingIsGone(t *testing.T) {
	const listing = "GET /v1/kv?key=a"
	for _, request := range []string{"GET /v1/kv/a", listing, "GET /v1/watch?key=a&revision=1&timeout=1s"} {
		for _, fate := range []struct{ overwritten, compacted bool }{{false, true}, {true, false}, {true, true}} {
			synctest.Test(t, func(t *testing.T) {
				s, node := singleSite(t, nil)
				s.ok("PUT /v1/kv/a", string(largeValue))
				want, _, _ := strings.Cut(s.ok(request, ""), `{"code"`) // a watch ends with an error
				paused := s.open(request, "")
				defer paused.Body.Close()
				synctest.Wait()
				other := strings.Repeat("y", len(largeValue))
				if s.ok("PUT /v1/kv/b", other); fate.overwritten {
					s.ok("PUT /v1/kv/a", other)
				}
				if fate.compacted {
					s.ok("POST /v1/admin/compact", "")
				}
				restore := node.responses.shrink(1)
				s.ok("GET /v1/kv?key=b", "")
				restore()

				got, err := io.ReadAll(paused.Body)
				if request == listing && fate.overwritten && fate.compacted {
					require.ErrorIs(t, err, io.ErrUnexpectedEOF, "a part must not pass for the whole response")
				} else {
					require.NoError(t, err)
					require.True(t, bytes.HasPrefix(got, []byte(want)), request)
				}
				time.Sleep(2 * lingerTime)
				require.Zero(t, node.responses.used())
			})
		}
	}
}

// With at_most_once the node has dropped the messages, so a broken response would lose them.
func TestSlowTakeIsNeverCutOffAndBlocksNoListing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, node := singleSite(t, nil)
		s.ok("PUT /v1/kv/a", string(largeValue))
		s.ok("PUT /v1/queues/q", "")
		s.ok("POST /v1/topics/q", string(largeValue))
		s.ok("POST /v1/topics/q", string(largeValue))
		node.results.shrink(1)
		paused := s.open("POST /v1/queues/q/take", "")
		defer paused.Body.Close()
		s.fails(429, "POST /v1/queues/q/take", "")
		s.ok("GET /v1/kv?key=a", "")
		require.Greater(t, len(must(io.ReadAll(paused.Body))), len(largeValue))
		require.Greater(t, len(s.ok("POST /v1/queues/q/take", "")), len(largeValue))
	})
}

func TestSlowWatcherGetsAWholeTransactionInSpiteOfACompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, node := singleSite(t, nil)
		paused := s.open("GET /v1/watch?prefix=cfg/&timeout=5s", "")
		defer paused.Body.Close()
		var txn kv.Txn
		for i := range 300 {
			txn.Then = append(txn.Then, kv.Put{Key: fmt.Sprint("cfg/", i), Value: largeValue[:3000]})
		}
		must(node.KV().Txn(soon(t), txn))
		synctest.Wait()
		s.ok("POST /v1/admin/compact", "")
		require.Equal(t, len(txn.Then), bytes.Count(must(io.ReadAll(paused.Body)), []byte(`"type":"put"`)))
	})
}

func TestResponseMayTakeLongerThanTheStallTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := singleSite(t, nil)
		s.ok("PUT /v1/kv/a", string(largeValue))
		r := s.open("GET /v1/kv/a", "")
		defer r.Body.Close()
		for range len(largeValue) / writeBytes {
			time.Sleep(stallTimeout / 3)
			must(io.CopyN(io.Discard, r.Body, writeBytes))
		}
	})
}

func TestReaderMayPauseWhileNobodyNeedsItsRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := singleSite(t, nil)
		s.ok("PUT /v1/kv/a", string(largeValue))
		r := s.open("GET /v1/kv/a", "")
		defer r.Body.Close()
		time.Sleep(stallTimeout - time.Second)
		require.Len(t, must(io.ReadAll(r.Body)), len(largeValue))
	})
}
