package embed

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/kv"
)

// cutOff cuts all links of a node.
func (c *cluster) cutOff(node *Node) {
	for name := range c.nodes {
		if name != node.cfg.ID {
			c.network.Cut(name, node.cfg.ID)
			c.network.Cut(node.cfg.ID, name)
		}
	}
}

// record calls the handler without a server, which would remove the header Connection.
func record(node *Node, method, target string, headers ...string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, target, nil)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	node.Handler().ServeHTTP(w, r)
	return w
}

func TestOnlyANodeThatIsNotReadyClosesTheConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("abc", "abc").ready("abc")
		node, _ := c.leader()
		expect := func(status int, connection string, w *httptest.ResponseRecorder) {
			t.Helper()
			require.Equal(t, status, w.Code, w.Body)
			require.Equal(t, connection, w.Header().Get("Connection"))
		}
		expect(200, "", record(node, "PUT", "/v1/kv/a"))

		c.cutOff(node)
		expect(503, "", record(node, "GET", "/v1/kv/a?timeout=1ms")) // an ordinary timeout, as far as the node can know
		expect(504, "close", record(node, "PUT", "/v1/kv/a"))
		expect(503, "close", record(node, "GET", "/v1/kv/a"))
		expect(503, "close", record(node, "GET", "/readyz"))
		expect(200, "close", record(node, "GET", "/v1/watch", "Accept", eventStream))
		expect(400, "", record(node, "GET", "/v1/kv/a?other"))
	})
}

func TestFailedReadClosesTheConnectionUntilAReadSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, node := singleSite(t, nil)
		closes := func() bool {
			w := httptest.NewRecorder()
			node.closeIfUnready(&call{w: w, r: httptest.NewRequest(http.MethodGet, "/", nil)}, errStopping)
			synctest.Wait()
			return w.Header().Get("Connection") == "close"
		}
		node.reads.note(errStopping)
		require.True(t, closes())
		require.False(t, closes(), "the check in the background has succeeded")
	})
}

// The holder follows the manual. Its load balancer sends two tries to the cut node.
func TestLockRecipeSurvivesARenewalAtACutNode(t *testing.T) {
	recipe := regexp.MustCompile(`(?s)## A lock and an election.*?ttl=(\w+).*?/renew([^"]*)"`).FindStringSubmatch(httpManual())
	ttl, query := must(time.ParseDuration(recipe[1])), recipe[2]
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("abc", "abc").ready("abc")
		cut, healthy := c.leader()
		granted, lease := time.Now(), must(cut.KV().Grant(soon(t), ttl))
		must(cut.KV().Txn(soon(t), kv.Txn{Then: []kv.Op{kv.Put{Key: "lock", Lease: lease}}}))
		time.Sleep(ttl / 3)
		c.cutOff(cut)
		renew := fmt.Sprint("/v1/leases/", lease, "/renew", query)
		for range 2 {
			require.Contains(t, []int{503, 504}, record(cut, "POST", renew).Code)
		}
		require.Equal(t, 200, record(healthy, "POST", renew).Code)
		require.Less(t, time.Since(granted), ttl*4/5, "the holder has had to stop")
		time.Sleep(ttl * 4 / 5)
		require.Equal(t, 200, record(healthy, "GET", "/v1/kv/lock").Code)
	})
}
