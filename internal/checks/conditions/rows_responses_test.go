package conditions

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/pbft"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/transport/rpc"
)

// These scenarios of row 21 fill a link with responses. The requests are short, so their senders cannot foresee the load.

const (
	responseBytes = 512 << 10
	callers       = offeredLoad / responseBytes
)

// largeResponses lists the scenarios of a package. The other packages run on one of these, or respond only from the caller's node.
func largeResponses(a *adapter) []scenario {
	var (
		reads   = crowd("reads at a follower", (*group).followerReads)
		results = crowd("results at a follower", (*group).followerResults)
	)
	switch a {
	case &abdAdapter, &leaderlessAdapter:
		return []scenario{reads, crowd("reads between writes", (*group).readsBetweenWrites)}
	case &fleetAdapter:
		return []scenario{reads}
	case &rpcAdapter:
		return []scenario{reads, readsOnConnections(1), readsOnConnections(callers)}
	case &raftAdapter, &paxosAdapter, &chainAdapter:
		return []scenario{reads, results}
	case &pbftAdapter:
		return []scenario{
			crowd("reads of a remote client", func(g *group) caller { return g.byzantineReads(0) }),
			crowd("reads with a long TryTimeout", func(g *group) caller { return g.byzantineReads(maxWait) }),
		}
	case &kvAdapter:
		return append(remoteCrowds("HTTP", (*group).serveHTTP), remoteCrowds("rpc", (*group).serveRPC)...)
	case &embedAdapter:
		return remoteCrowds("rpc", (*group).serveEmbedded)
	}
	return nil
}

// caller makes the call of one member of a crowd, and checks the response.
type caller func(ctx context.Context, number int) error

// crowd makes all calls at once: on free links, and then on thin links. Each time prepare runs first, on free links.
// So remote clients are new, and have not seen a long response.
func crowd(name string, prepare func(*group) caller) scenario {
	return scenario{name, peers, func(g *group) {
		g.bulky = true
		g.begin()
		free := g.callAtOnce(prepare(g), "free", 0)
		g.compareWithFreeLinks(free, free.took+transferTime(free.busiest, thinLink), func() cost {
			return g.callAtOnce(prepare(g), "full", thinLink)
		})
	}}
}

func (g *group) callAtOnce(call caller, links string, rate int) cost {
	g.throttle(rate)
	began := time.Now()
	ctx, cancel := context.WithTimeout(g.trial.ctx, maxWait)
	defer cancel()
	var all errgroup.Group
	for i := range callers {
		all.Go(func() error { return call(ctx, i) })
	}
	if err := all.Wait(); err != nil {
		sent, _ := g.traffic()
		fail("a call on %s links fails after %v and %d bytes: %v", links, time.Since(began), sent, err)
	}
	c := cost{took: time.Since(began)}
	<-ctx.Done() // late copies count too
	c.bytes, c.busiest = g.traffic()
	return c
}

// fetching stores large values, and returns a caller that fetches one of them.
func (g *group) fetching(fetch func(ctx context.Context, number int, key string) (string, error)) caller {
	keys := 2
	if b, ok := g.outside.(*backing); ok {
		b.padded.Store(true)
		keys = max(keys, pick(g.adapter.name == fleetAdapter.name, callers)) // a fleet merges the reads of one key
	}
	key := numbered("large")
	g.load(keys, responseBytes, key)
	time.Sleep(settle)
	return func(ctx context.Context, i int) error {
		began := g.history.now()
		value, err := fetch(ctx, i, key(i%keys))
		if err != nil {
			return err
		}
		return g.history.judge(key(i%keys), value, began, false)
	}
}

// follower is neither the leader nor the tail of a chain.
func (g *group) follower() *process { return g.process(g.roles()[1]) }

func (g *group) followerReads() caller {
	at := g.follower().node
	return g.fetching(func(ctx context.Context, _ int, key string) (string, error) { return at.read(ctx, key) })
}

// readsBetweenWrites fills both directions of a link, so short requests and short responses wait behind long ones.
func (g *group) readsBetweenWrites() caller {
	read, p := g.followerReads(), g.follower()
	return func(ctx context.Context, i int) error {
		time.Sleep(time.Duration(i) * time.Millisecond)
		if i%2 == 1 {
			return read(ctx, i)
		}
		key := fmt.Sprint("between", g.history.now())
		value, acknowledge := g.history.beginWrite(p.id, key, g.name, responseBytes)
		if err := p.node.write(ctx, key, value); err != nil {
			return err
		}
		acknowledge()
		return nil
	}
}

func (g *group) followerResults() caller {
	c := must(kv.NewClient(kv.ClientConfig{Replica: g.follower().node.api.(coterie.Replica)}))
	return g.fetching(func(ctx context.Context, _ int, key string) (string, error) { return getByCommand(ctx, c, key) })
}

// getByCommand gets a value as the result of a command. The delete keeps the transaction from being a query.
func getByCommand(ctx context.Context, c *kv.Client, key string) (string, error) {
	r, err := c.Txn(ctx, kv.Txn{Then: []kv.Op{kv.Get{Span: kv.Key(key)}, kv.Delete{Span: kv.Key("never written")}}})
	if err != nil || len(r.Results[0].KVs) == 0 {
		return "", err
	}
	return brief(r.Results[0].KVs[0].Value), nil
}

func getByQuery(ctx context.Context, c *kv.Client, key string) (string, error) {
	return keysNode(nil, c).read(ctx, key)
}

func readsOnConnections(count int) scenario {
	return crowd(fmt.Sprint("reads of ", count, " over connections"), func(g *group) caller {
		dial := g.listen(func(*node) server {
			s := must(rpc.NewServer(rpc.ServerConfig{}))
			rpc.Handle(s, "read", g.outside.(*backing).load)
			return s
		})
		clients := make([]*rpc.Client, count)
		for i := range clients {
			clients[i] = must(rpc.NewClient(rpc.ClientConfig{Addr: string(g.ids[0]), DialAddr: dial, Options: rpc.Options{Semantics: rpc.AtMostOnce}}))
			g.closeAtEnd(clients[i].Close)
		}
		return g.fetching(func(ctx context.Context, i int, key string) (string, error) {
			value, err := rpc.Call[string, []byte](ctx, clients[i%count], "read", key)
			return brief(value), err
		})
	})
}

func (g *group) byzantineReads(tryTimeout time.Duration) caller {
	ask := func(ctx context.Context, to id, request []byte) ([]byte, error) {
		response, err := g.askByzantine(ctx, to, request)
		g.transfer(ctx, link{to, "client"}, len(response))
		return response, cmp.Or(err, ctx.Err())
	}
	cluster := must(pbft.Dial(g.trial.ctx, pbft.ClientConfig{Nodes: g.ids, Ask: ask, TryTimeout: tryTimeout}))
	return g.fetchingBy([]*kv.Client{must(kv.NewClient(kv.ClientConfig{Replica: cluster}))}, getByQuery)
}

// service opens the nodes to remote clients. Each call of connect makes a client with connections of its own.
type service func(*group) (connect func() *kv.Client)

func remoteCrowds(protocol string, s service) (all []scenario) {
	for _, count := range []int{1, callers} {
		suffix := fmt.Sprint(" of ", count, " over ", protocol)
		all = append(all,
			crowd("reads"+suffix, func(g *group) caller { return g.fetchingBy(s.clients(g, count), getByQuery) }),
			crowd("results"+suffix, func(g *group) caller { return g.fetchingBy(s.clients(g, count), getByCommand) }),
			crowd("watches"+suffix, func(g *group) caller { return g.watching(s.clients(g, count)) }),
		)
	}
	return all
}

func (s service) clients(g *group, count int) (all []*kv.Client) {
	connect := s(g)
	for range count {
		all = append(all, connect())
	}
	return all
}

func (g *group) fetchingBy(clients []*kv.Client, get func(context.Context, *kv.Client, string) (string, error)) caller {
	return g.fetching(func(ctx context.Context, i int, key string) (string, error) {
		return get(ctx, clients[i%len(clients)], key)
	})
}

// watching returns a caller that waits for a large value, and then for a short one. The short value is written while the link is full.
func (g *group) watching(clients []*kv.Client) caller {
	leader := g.roles()[0]
	keys := []string{"watched-large", "watched-short"}
	for i, size := range []int{responseBytes, tiny} {
		time.AfterFunc(time.Duration(1+2*i)*time.Second/2, func() {
			if err := g.put(leader, keys[i], size); err != nil {
				g.trial.wrong("a write beside the watches fails: %v", err)
			}
		})
	}
	return func(ctx context.Context, i int) error {
		missing := keys
		for e, err := range clients[i%len(clients)].Watch(ctx, kv.Prefix("watched-"), 0) {
			if err != nil {
				return err
			}
			if want := g.history.newest(missing[0]); e.KV.Key != missing[0] || brief(e.KV.Value) != want {
				return fmt.Errorf("a watch yields %s=%.40q, and not %s=%q", e.KV.Key, brief(e.KV.Value), missing[0], want)
			}
			if missing = missing[1:]; len(missing) == 0 {
				return nil
			}
		}
		return fmt.Errorf("a watch ends without %v", missing)
	}
}

func (g *group) serveHTTP() func() *kv.Client {
	dial := g.listen(func(n *node) server { return &http.Server{Handler: consensus.Handler(n.watchable)} })
	return func() *kv.Client {
		connections := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return dial(ctx, strings.TrimSuffix(address, ":80"))
		}}
		return g.dialKeys(g.trial.ctx, consensus.ClientConfig{Addrs: g.remoteAddresses("http://"), HTTP: &http.Client{Transport: connections}})
	}
}

func (g *group) serveRPC() func() *kv.Client {
	ctx := context.WithValue(g.trial.ctx, callopt.DialKey{}, g.listen(func(n *node) server {
		s := must(rpc.NewServer(rpc.ServerConfig{}))
		consensus.Serve(s, n.watchable)
		return s
	}))
	return func() *kv.Client { return g.dialKeys(ctx, consensus.ClientConfig{Addrs: g.remoteAddresses("")}) }
}

func (g *group) serveEmbedded() func() *kv.Client {
	ctx := context.WithValue(g.trial.ctx, callopt.DialKey{}, g.listen(func(n *node) server { return n.api.(*embed.Node).Server() }))
	return func() *kv.Client {
		ctx, cancel := context.WithTimeout(ctx, attempt)
		defer cancel()
		c := must(embed.Dial(ctx, embed.ClientConfig{Peers: g.remoteAddresses("")}))
		g.closeAtEnd(c.Close)
		return c.KV()
	}
}

func (g *group) dialKeys(ctx context.Context, cfg consensus.ClientConfig) *kv.Client {
	ctx, cancel := context.WithTimeout(ctx, attempt)
	defer cancel()
	cluster := must(consensus.Dial(ctx, cfg))
	g.closeAtEnd(cluster.Close)
	return must(kv.NewClient(kv.ClientConfig{Replica: cluster}))
}

func (g *group) remoteAddresses(scheme string) map[id]string {
	addresses := map[id]string{}
	for _, n := range g.ids {
		addresses[n] = scheme + string(n)
	}
	return addresses
}
