package rpc

import (
	"cmp"
	"context"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/hashring/balance"
)

// Servers is the changing list of the servers of a Client. A [ServerList] is a fixed list, and package
// membership/registry follows a registry.
//
// The Client treats calls as follows:
//   - A call that was not sent, or that met a server in Shutdown, goes to another server at once.
//   - A Maybe call that may have run is not sent again.
//   - The retries and hedges of an AtLeastOnce call prefer another server.
//   - An AtMostOnce call that may have run stays at its server. It ends with coterie.ErrUnknownOutcome when that server
//     is gone: unreachable for DialTimeout, or unreachable and removed from the list.
//   - A stream stays at the server that opened it.
//   - Without a connection, a call waits for the first list and for one attempt to connect to each server. It waits at
//     most DialTimeout. Then the try fails with ErrUnreachable. Calls share these attempts, whose pauses grow to 200 ms.
//   - A silent server gets calls only if no other server is connected. A server is silent when a call waits there, and a ping
//     has had no response for a second.
//
// The Client treats lists as follows:
//   - A new server gets calls as soon as the Client has connected to it.
//   - A server in ServerList.Left gets no further calls. Its connections close when its calls and streams have ended.
//   - A server that is merely missing stays in use for MissingTimeout. Then it joins the tier of missing servers. The Client
//     forgets it when it refuses a connection, or was not needed for five minutes.
//   - After an error or an empty list, all known servers stay in use while they accept connections.
//
// The servers form tiers: ServerList.Servers, each tier of Backups, the missing servers, and the Unhealthy servers. The Client
// adds one whole tier after another until enough servers answer, and leaves a lower tier as soon as it is not needed. Enough
// are half of the expected servers, and at least one. The expected servers are:
//   - ServerList.Servers;
//   - the Unhealthy servers that this Client has seen in Servers, so not the servers that are still starting;
//   - with ServerList.Goodbyes, the missing servers.
//
// A server does not answer in these cases:
//   - It refuses connections, or keeps closing them.
//   - It takes over a second to connect.
//   - It is silent.
//   - It has let five calls in a row reach their deadline.
//
// An error of a handler is a response.
type Servers interface {
	// Watch yields the whole list, first as it is and then after changes. It must return when ctx is done. It may continue
	// after an error. If the sequence ends with an error, the Client calls Watch again after a pause.
	Watch(ctx context.Context) iter.Seq2[ServerList, error]
}

// Target is one of the servers of a Client.
type Target struct {
	ID     coterie.NodeID // unique in the list; default Addr
	Addr   string         // "host:port"; required
	Weight float64        // its share of the calls, relative to the other servers; default 1
	Domain string         // its failure domain, such as a zone or a rack; default none
}

// ServerList lists the servers of a Client at one moment.
// Code that filters a list must filter Backups and Unhealthy too, because a Client may call them.
type ServerList struct {
	Servers []Target
	Left    []coterie.NodeID // the servers that said goodbye since the previous list

	Backups [][]Target // the tiers below Servers, the best first; default none
	// Unhealthy has the servers that fail their health check. They are the lowest tier, also if Left names them.
	Unhealthy []Target
	// Goodbyes says that Left names each server that leaves on purpose. So a list that shrinks without goodbyes shows a fault
	// of its source, and the Client stays spread over its missing servers.
	Goodbyes bool
}

// Watch yields the list once. It makes a ServerList a [Servers] that never changes.
func (l ServerList) Watch(context.Context) iter.Seq2[ServerList, error] {
	return func(yield func(ServerList, error) bool) { yield(l, nil) }
}

// balanceKey is the context key that WithKey uses.
type balanceKey struct{}

// WithKey returns a context whose calls pass a key to ClientConfig.Balance. With balance.Consistent, calls with the same
// key go to the same server while that server has capacity. If several Clients must agree on that server, their
// ClientConfig.Subset must cover all servers. The key does not travel.
func WithKey(ctx context.Context, key string) context.Context {
	return context.WithValue(ctx, balanceKey{}, key)
}

// BalanceMetrics describes the servers of a Client with ClientConfig.Servers.
type BalanceMetrics struct {
	Servers    map[coterie.NodeID]TargetMetrics `metric:"label=server"` // the servers that the Client uses or tries to reach
	Listed     int                              `help:"Servers in ServerList.Servers of the newest list."`
	LowerTiers int                              `help:"Tiers below ServerList.Servers that are in use, because too few servers answer."`
	ListAge    time.Duration                    `help:"Time since the newest list that was not empty, or since NewClient."`
	ListErrors uint64                           `help:"Errors of Servers.Watch."`
	BadTargets uint64                           `help:"Servers that were skipped for a missing address, an invalid weight or a repeated id."`
	Failovers  uint64                           `help:"Times that a call passed over a server that could not take the call."`
}

// TargetMetrics describes one of the servers of a Client.
type TargetMetrics struct {
	Addr      string `metric:"-"`
	Connected bool   `help:"It is 1 while the client has a connection to the server."`
	Running   int64  `help:"Calls and streams in progress at the server."`
}

// BalanceMetrics returns the state of ClientConfig.Servers. It is zero for a Client with one server.
func (c *Client) BalanceMetrics() BalanceMetrics {
	p, ok := c.link.(*pool)
	if !ok {
		return BalanceMetrics{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	out := BalanceMetrics{
		Servers: make(map[coterie.NodeID]TargetMetrics), LowerTiers: p.lowerTiers, ListAge: time.Since(p.listedAt),
		ListErrors: p.listErrors, BadTargets: p.badTargets, Failovers: p.failovers.Load(),
	}
	if p.list != nil {
		out.Listed = len(p.list.best)
	}
	for id, m := range *p.members.Load() {
		out.Servers[id] = TargetMetrics{Addr: m.core.cfg.Addr, Connected: m.connected(), Running: m.users.Load()}
	}
	return out
}

// validTargets returns the usable targets of a list by id, with their defaults.
func validTargets(targets []Target) map[coterie.NodeID]Target {
	const maxWeight = 1e300 // the limit of package balance
	valid := make(map[coterie.NodeID]Target, len(targets))
	for _, t := range targets {
		t.ID, t.Weight = cmp.Or(t.ID, coterie.NodeID(t.Addr)), cmp.Or(t.Weight, 1)
		if _, repeated := valid[t.ID]; !repeated && t.Addr != "" && t.Weight > 0 && t.Weight <= maxWeight {
			valid[t.ID] = t
		}
	}
	return valid
}

// rank orders the targets by the preference of one client. The servers of each failure domain stand at equal distances,
// so that every prefix has the domains in proportion to their sizes.
func rank(client string, targets map[coterie.NodeID]Target) []Target {
	domains := make(map[string][]Target)
	for _, t := range targets {
		domains[t.Domain] = append(domains[t.Domain], t)
	}
	ranked := make([]Target, 0, len(targets))
	position := make(map[coterie.NodeID]float64, len(targets))
	for name, domain := range domains {
		offset := float64(hashring.Hash(client+name)) / math.MaxUint64
		for i, t := range balance.Subset(client, len(domain), domain, func(t Target) string { return string(t.ID) }) {
			ranked = append(ranked, t)
			position[t.ID] = (float64(i) + offset) / float64(len(domain))
		}
	}
	slices.SortFunc(ranked, func(a, b Target) int { return cmp.Compare(position[a.ID], position[b.ID]) })
	return ranked
}
