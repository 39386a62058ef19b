package registry

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/rpc"
)

// Servers returns the instances of a query as the servers of an rpc.Client. These instances form lower tiers, which get
// calls only while too few other instances answer; see [rpc.Servers]:
//   - an instance that fails its check, because the check may be at fault, unless the query has IncludeUnhealthy;
//   - an instance that is missing without a goodbye, because the registry may be at fault;
//   - in a [DNS], the records of each higher priority number, if the query has no condition.
//
// A [DNS] looks the name up early when the client loses a connection, and repeats that while no server answers. These
// lookups are at least a second apart, and a failed lookup keeps its pause of up to 5 s. So the client follows a deploy without
// waiting for DNSConfig.Interval.
//
// To take an instance out for certain, close its [Registration] or remove the instance. A failing check is not enough.
func Servers(r Registry, q Query) rpc.Servers {
	if d, ok := r.(*DNS); ok {
		return dnsServers{d, q}
	}
	return servers{r, q}
}

type servers struct {
	registry Registry
	query    Query
}

func (s servers) Watch(ctx context.Context) iter.Seq2[rpc.ServerList, error] {
	return func(yield func(rpc.ServerList, error) bool) {
		all := s.query
		all.IncludeUnhealthy, all.lateGoodbyes = true, true
		for list, err := range s.registry.Watch(ctx, all) {
			out := s.convert(list)
			if out.Goodbyes = err == nil; !yield(out, err) {
				return
			}
		}
	}
}

func (s servers) convert(list List) (out rpc.ServerList) {
	for _, in := range list.Instances {
		if t := in.target(); in.Unhealthy && !s.query.IncludeUnhealthy {
			out.Unhealthy, out.Left = append(out.Unhealthy, t), append(out.Left, t.ID) // Left is for a reader without tiers
		} else {
			out.Servers = append(out.Servers, t)
		}
	}
	if len(out.Servers) == 0 {
		out.Left = nil
	}
	for _, id := range list.Left {
		out.Left = append(out.Left, coterie.NodeID(id))
	}
	return out
}

func (in Instance) target() rpc.Target {
	return rpc.Target{ID: coterie.NodeID(in.ID), Addr: in.Addr, Weight: in.Weight, Domain: in.Domain}
}

// dnsServers passes on all priorities, although a List has only the lowest.
type dnsServers struct {
	dns   *DNS
	query Query
}

func (s dnsServers) Watch(ctx context.Context) iter.Seq2[rpc.ServerList, error] {
	return func(yield func(rpc.ServerList, error) bool) {
		named := make(map[coterie.NodeID]bool) // the servers that the Client may still remember
		for tiers, err := range s.dns.watchTiers(ctx, s.query) {
			if errors.Is(err, errNoService) && len(named) > 0 {
				if !yield(rpc.ServerList{Left: slices.Sorted(maps.Keys(named))}, nil) {
					return
				}
				clear(named)
			}
			if len(named) > 4*maxRecords && len(tiers) > 0 {
				clear(named)
			}
			var list rpc.ServerList
			for i, tier := range tiers {
				targets := make([]rpc.Target, len(tier))
				for j, in := range tier {
					targets[j] = in.target()
					named[targets[j].ID] = true
				}
				if i == 0 {
					list.Servers = targets
				} else {
					list.Backups = append(list.Backups, targets)
				}
			}
			if !yield(list, err) {
				return
			}
		}
	}
}
