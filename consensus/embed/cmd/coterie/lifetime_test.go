//go:build unix

package main

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// Real processes go through the procedures of docs/operations.md while customers order.
func TestNoOrderIsLostInTheLifetimeOfACluster(t *testing.T) {
	testsize.Long(t)
	t.Parallel()
	nodes, fresh := newNodes(t, "abcde", quick...), newNodes(t, "xyz", "-found")
	for _, n := range slices.Concat(nodes, fresh) {
		n.process = true
	}
	startAll(nodes[:1])
	_, cluster := settled(t, nodes[0])
	nodes[0].retry("queue", "declare", "jobs", "{}")
	shop := openShop(t, nodes)
	goesOn := func(step string, members []*node) (leader *node) {
		t.Log(step)
		leader, now := settled(t, members...)
		require.Equal(t, cluster, now)
		shop.awaitMore()
		return leader
	}
	goesOn("one node", nodes[:1])

	for _, size := range []int{3, 5} {
		members := nodes[:size]
		for _, n := range members[size-2:] {
			n.start(members)
		}
		goesOn(fmt.Sprint("grown to ", size), members)
		for _, n := range members[:size-2] {
			n.stop()
			n.start(members)
			goesOn("restarted "+n.id, members)
		}
	}

	leader, _ := settled(t, nodes...)
	leader.kill()
	shop.awaitMore()
	leader.start(nodes)
	leader = goesOn("killed the leader", nodes)

	leader.wipe()
	shop.awaitMore()
	leader.start(nodes)
	goesOn("wiped the leader", nodes)

	backups, before := t.TempDir(), shop.acknowledged()
	nodes[4].retry("backup", backups)
	shop.awaitMore()
	shop.close()
	leader.retry("member", "compare")
	checkOrders(t, leader, shop.acknowledged())
	for _, n := range nodes {
		n.kill()
	}

	startAll(fresh)
	settled(t, fresh...)
	fresh[1].call("restore", backups).ok(t)
	checkOrders(t, fresh[2], before)
}

// checkOrders demands the acknowledged orders, and one job for each order that the cluster has.
func checkOrders(t *testing.T, n *node, acknowledged []string) {
	t.Helper()
	var orders, jobs []string
	for line := range strings.Lines(n.retry("get", "-prefix", "order/", "-json")) {
		order := decode[struct {
			Value   string
			Version int
		}](t, line)
		assert.Equal(t, 1, order.Version, "the writes of order %s", order.Value)
		orders = append(orders, order.Value)
	}
	for after, more := "0", true; more; {
		page := decode[struct {
			Messages []struct {
				Place   string
				Message struct{ Body string }
			}
		}](t, n.retry("queue", "peek", "jobs", "-max", "500", "-after", after, "-json"))
		more = len(page.Messages) > 0
		for _, m := range page.Messages {
			jobs, after = append(jobs, m.Message.Body), m.Place
		}
	}
	slices.Sort(jobs)
	assert.Equal(t, orders, jobs)
	for _, id := range acknowledged {
		_, found := slices.BinarySearch(orders, id)
		assert.True(t, found, "order %s is lost", id)
	}
	t.Logf("%s has %d orders; %d were acknowledged", n.id, len(orders), len(acknowledged))
}

// shop sends orders to random nodes, also to nodes that are down. It repeats an order until a node acknowledges it.
type shop struct {
	t     *testing.T
	nodes []*node
	http  http.Client
	close func()

	mu     sync.Mutex
	orders []string
}

const customers = 4

func openShop(t *testing.T, nodes []*node) *shop {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	s := &shop{t: t, nodes: nodes, http: http.Client{Transport: &http.Transport{}}, close: func() { cancel(); all.Wait() }}
	t.Cleanup(s.close)
	for customer := range customers {
		all.Go(func() {
			pace := time.Tick(5 * time.Millisecond)
			for number, tries := 0, 0; ctx.Err() == nil; <-pace {
				id := fmt.Sprintf("%d-%d", customer, number)
				if tries++; s.order(ctx, id, customer%2 == 0, tries > 1) {
					s.mu.Lock()
					s.orders = append(s.orders, id)
					s.mu.Unlock()
					number, tries = number+1, 0
				}
			}
		})
	}
	return s
}

// order is safe to repeat by one of two means: a condition, or an Idempotency-Key.
func (s *shop) order(ctx context.Context, id string, conditional, repeated bool) (acknowledged bool) {
	body := fmt.Sprintf(`"then": [{"put": {"key": "order/%s", "value": %[1]q}}], "publish": [{"topic": "jobs", "body": %[1]q}]`, id)
	header := http.Header{"Idempotency-Key": {id}}
	if conditional {
		body, header = fmt.Sprintf(`"if": [{"key": "order/%s", "exists": false}], %s`, id, body), http.Header{}
	}
	url := "http://" + s.nodes[rand.IntN(len(s.nodes))].http + "/v1/txn?timeout=500ms"
	request, _ := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader("{"+body+"}"))
	request.Header = header
	response, err := s.http.Do(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	switch code := response.StatusCode; {
	case code == http.StatusOK, code == http.StatusPreconditionFailed && conditional && repeated:
		return true
	case code != http.StatusServiceUnavailable && code != http.StatusGatewayTimeout:
		s.t.Errorf("order %s: %s %s", id, response.Status, text)
	}
	return false
}

func (s *shop) acknowledged() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.orders)
}

// awaitMore waits for more orders than can be in flight.
func (s *shop) awaitMore() {
	want := len(s.acknowledged()) + 3*customers
	await(s.t, func() (bool, any) { n := len(s.acknowledged()); return n >= want, n })
}
