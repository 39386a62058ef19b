package swim

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/membership/internal/strictdns"
	"github.com/coterie-go/coterie/transport"
)

// resolver is the DNS client of a Node. It runs at most one lookup at a time for each seed.
type resolver struct {
	own     netip.Addr // the advertised IP address; not valid if the member advertises none
	log     *slog.Logger
	outages notice.Outages  // by seed; a name may appear in DNS only after its node has started
	ctx     context.Context // cancelled by Node.Close
	cancel  context.CancelFunc
	started chan struct{} // closed when Node.host is set
	busy    sync.Map      // has the seeds whose lookup is in progress
	wg      sync.WaitGroup
}

func newResolver(cfg Config) *resolver {
	own, _ := netip.ParseAddrPort(cfg.Address)
	r := &resolver{own: own.Addr(), log: cfg.Log.With("node", cfg.ID), started: make(chan struct{})}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// resolve looks a seed up in the background, and passes the result to the Core.
func (n *Node) resolve(seed coterie.NodeID) {
	r := n.resolver
	if _, busy := r.busy.LoadOrStore(seed, true); busy {
		return
	}
	r.wg.Go(func() {
		defer r.busy.Delete(seed)
		name, _ := transport.AddressOf(seed)
		addresses, err := r.lookUp(name)
		if err == nil {
			r.outages.End(name)
		} else if r.ctx.Err() == nil {
			r.outages.Log(r.log, name, "swim: cannot resolve a seed", "seed", name, "error", err)
		}
		<-r.started
		_ = n.do(r.ctx, "resolve", func(now time.Time, c *Core) error { // fails only if the node has stopped
			c.resolved(now, seed, addresses, strictdns.IsNotFound(err), err)
			return nil
		})
	})
}

// lookUp returns the addresses of a "host:port", sorted. If the name has both IP versions, it lists each member twice.
// Then lookUp returns only the version that this member advertises, by default IPv4.
func (r *resolver) lookUp(name string) ([]string, error) {
	host, service, err := net.SplitHostPort(name)
	if err != nil {
		return nil, err
	}
	port, err := net.DefaultResolver.LookupPort(r.ctx, "udp", service)
	if err != nil {
		return nil, err
	}
	ips, err := net.DefaultResolver.LookupNetIP(r.ctx, "ip", host)
	if strictdns.IsNotFound(err) {
		ips, err = strictdns.Like(net.DefaultResolver).LookupAddresses(r.ctx, host)
	}
	if err != nil {
		return nil, err
	}
	var addresses, others []string
	for _, ip := range ips {
		at := netip.AddrPortFrom(ip.Unmap(), uint16(port))
		if at.Addr().Is6() == r.own.Is6() {
			addresses = append(addresses, at.String())
		} else {
			others = append(others, at.String())
		}
	}
	if len(addresses) == 0 {
		addresses = others
	}
	slices.Sort(addresses)
	return slices.Compact(addresses), nil
}

// close ends the lookups. The host must have stopped, so that it starts no more.
func (r *resolver) close() {
	r.cancel()
	r.wg.Wait()
}
