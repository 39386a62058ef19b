package registry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/membership/internal/strictdns"
)

const (
	maxRecords = 1000
	// zeroWeight stands for the SRV weight 0. Such a target gets few calls beside weighted targets.
	zeroWeight = 0.01
	// The pauses after failed or empty lookups double within these bounds, and are never longer than DNSConfig.Interval.
	minRelookup = 100 * time.Millisecond
	maxRelookup = 5 * time.Second
	// minRefresh is the shortest pause before a lookup that a client of Servers asks for.
	minRefresh = time.Second
)

// errNoService is the response by which RFC 2782 says that a service "is decidedly not available".
var errNoService = fmt.Errorf(`%w SRV response: its only target is ".", so the domain does not offer the service`, ErrInvalid)

// Resolver looks up SRV records, as a *net.Resolver does. It may return good records together with an error.
type Resolver interface {
	LookupSRV(ctx context.Context, service, proto, name string) (cname string, records []*net.SRV, err error)
}

// HostResolver is a [Resolver] that also looks up A and AAAA records, as a *net.Resolver does.
type HostResolver interface {
	Resolver
	LookupHost(ctx context.Context, host string) (addrs []string, err error)
}

// DNSConfig configures a [DNS]. The zero value is ready to use.
type DNSConfig struct {
	// Domain makes the service "orders" stand for "_orders._tcp." and the Domain, and the service "orders:80" for "orders."
	// and the Domain. By default a service is the whole DNS name.
	Domain   string
	Interval time.Duration // the time between a watch's lookups, because Go's resolver reports no TTL; default 10 s
	Timeout  time.Duration // limits one lookup; default 5 s
	Resolver Resolver      // default net.DefaultResolver

	// Port is the usual port of the services. A service without SRV records then has the addresses of its domain at this
	// port, as in RFC 2782. It needs a HostResolver. Default none.
	Port uint16
	// TXT reads TXT records of the form key=value into the attributes, one pair from each record. The records of the service's name hold
	// for all instances. The records of an SRV target override them. It costs a lookup for each target, and needs a TextResolver.
	// If one lookup fails, the whole response fails, because a query could otherwise miss an instance.
	TXT bool
	Log *slog.Logger // gets the malformed records; default slog.Default from Warn up
}

// DNS is a [Registry] over SRV records (RFC 2782), or over A and AAAA records.
//
// Each record is an instance with the attribute "priority". Without a condition in the query, only the records with the lowest
// priority count, and [Servers] passes the other records on as backups. To get all records, ask for Present("priority").
//
// A service with a port, such as "orders.example.com:8080", has an instance of priority 0 for each A and AAAA record of the
// host. That needs a [HostResolver].
//
// End each name with a dot. Otherwise an outage of DNS can pass for a service without instances.
//
// A malformed record, such as one with port 0, is skipped and counted. These responses give ErrInvalid:
//   - more than 1,000 records;
//   - only malformed records;
//   - the single target ".", which withdraws the service. A client of [Servers] then drops its servers.
type DNS struct {
	cfg       DNSConfig
	registrar *Registrar // counts the malformed records
}

// NewDNS returns a registry over DNS records. It asks nothing yet, and needs no Close.
func NewDNS(cfg DNSConfig) (*DNS, error) {
	if cfg.Resolver == nil {
		cfg.Resolver = net.DefaultResolver
	}
	_, hosts := cfg.Resolver.(HostResolver)
	registrar, err := NewRegistrar(Options{Log: cfg.Log})
	v := valid.New("registry: DNSConfig.", err)
	v.Refuse(cfg.Interval < 0 || cfg.Timeout < 0, "Interval and Timeout must not be negative")
	v.Refuse(cfg.Port != 0 && !hosts, "Port needs a Resolver with the method LookupHost")
	_, texts := cfg.Resolver.(TextResolver)
	v.Refuse(cfg.TXT && !texts, "TXT needs a Resolver with the method LookupTXT")
	if err := v.Err(); err != nil {
		return nil, err
	}
	cfg.Interval, cfg.Timeout = cmp.Or(cfg.Interval, 10*time.Second), cmp.Or(cfg.Timeout, 5*time.Second)
	return &DNS{cfg, registrar}, nil
}

// Register returns errors.ErrUnsupported.
func (d *DNS) Register(context.Context, Instance) (*Registration, error) {
	return nil, fmt.Errorf("registry: DNS is read-only: %w", errors.ErrUnsupported)
}

// Metrics returns the counters. Malformed counts a record at each lookup.
func (d *DNS) Metrics() Metrics { return d.registrar.Metrics() }

// Find implements [Registry] by one lookup.
func (d *DNS) Find(ctx context.Context, q Query) ([]Instance, error) {
	tiers, err := d.tiers(ctx, q)
	return firstOf(tiers), err
}

// Watch implements [Registry]. It yields the result of every lookup. A failed or empty lookup is repeated after 100 ms, and
// then with pauses that grow to 5 s. DNS has no goodbye, so List.Left stays empty.
func (d *DNS) Watch(ctx context.Context, q Query) iter.Seq2[List, error] {
	return func(yield func(List, error) bool) {
		for tiers, err := range d.watchTiers(ctx, q) {
			if !yield(List{Instances: firstOf(tiers)}, err) {
				return
			}
		}
	}
}

func firstOf(tiers [][]Instance) []Instance {
	if len(tiers) == 0 {
		return nil
	}
	return tiers[0]
}

func (d *DNS) watchTiers(ctx context.Context, q Query) iter.Seq2[[][]Instance, error] {
	return func(yield func([][]Instance, error) bool) {
		pauses := backoff.Policy{First: minRelookup, Longest: min(maxRelookup, d.cfg.Interval)}
		for failures := 0; q.Validate() == nil; failures++ {
			tiers, err := d.tiers(ctx, q)
			if !yield(tiers, err) {
				return
			}
			pause := pauses.Pause(failures)
			if len(tiers) > 0 {
				pause, failures = d.cfg.Interval-rand.N(d.cfg.Interval/10+1), -1
			}
			least := min(pause, minRefresh)
			if err != nil {
				least = pause // a failing DNS server gets no extra load
			}
			if awaitLookup(ctx, least, pause) != nil {
				break
			}
		}
		yield(nil, cmp.Or(q.Validate(), ctx.Err()))
	}
}

// awaitLookup waits for the usual pause. If the reader of the watch asks for a refresh, it waits only for the least pause.
func awaitLookup(ctx context.Context, least, usual time.Duration) error {
	if err := backoff.Sleep(ctx, least); err != nil {
		return err
	}
	select {
	case <-time.After(usual - least):
	case <-callopt.Refresh(ctx):
	case <-ctx.Done():
	}
	return ctx.Err()
}

// tiers returns the instances of a query by rising priority number. A query with conditions has one tier, and a response
// without records has none.
func (d *DNS) tiers(ctx context.Context, q Query) (tiers [][]Instance, err error) {
	if err := q.Validate(); err != nil {
		return nil, err
	}
	limited, cancel := context.WithTimeout(ctx, d.cfg.Timeout)
	defer cancel()
	name, records, err := d.lookup(limited, q.Service)
	absolute := strings.HasSuffix(name, ".") // for another name, one broken search domain would turn an empty service into an error
	if base, ok := d.cfg.Resolver.(*net.Resolver); ok && absolute && len(records) == 0 && err == nil {
		strict := *d
		strict.cfg.Resolver = strictdns.Like(base)
		name, records, err = strict.lookup(limited, q.Service)
	}
	if err != nil {
		return nil, err
	}
	attributes, err := d.attributes(limited, name, records)
	if err != nil {
		return nil, err
	}
	groups, err := d.byPriority(q.Service, records, attributes)
	if len(groups) > 0 && len(q.Where) > 0 {
		groups = [][]Instance{slices.Concat(groups...)}
	}
	for _, group := range groups {
		found, _ := tableOf(group...).Find(ctx, q) // the query is valid
		tiers = append(tiers, found)
	}
	return tiers, err
}

// byPriority turns records into instances, and groups them. A repeated target counts with its lowest priority.
func (d *DNS) byPriority(service string, records []*net.SRV, attributes []map[string]string) (groups [][]Instance, malformed error) {
	best := make(map[string]uint16) // by id
	instances := make(map[string]Instance)
	for i, r := range records {
		in, err := instanceOf(service, r, attributes[i])
		if err != nil {
			malformed = fmt.Errorf("%w, in a DNS record of %q", err, service)
			d.registrar.Skipped(service, err)
		} else if priority, repeated := best[in.ID]; !repeated || r.Priority < priority {
			best[in.ID], instances[in.ID] = r.Priority, in
		}
	}
	if len(instances) == 0 {
		return nil, malformed
	}
	grouped := make(map[uint16][]Instance)
	for id, in := range instances {
		grouped[best[id]] = append(grouped[best[id]], in)
	}
	for _, priority := range slices.Sorted(maps.Keys(grouped)) {
		groups = append(groups, grouped[priority])
	}
	return groups, nil
}

func instanceOf(service string, r *net.SRV, attributes map[string]string) (Instance, error) {
	if r == nil || strings.Trim(r.Target, ".") == "" {
		return Instance{}, fmt.Errorf("%w SRV record: it has no target", ErrInvalid)
	}
	if attributes == nil {
		attributes = map[string]string{}
	}
	attributes["priority"] = strconv.Itoa(int(r.Priority))
	return Instance{
		Service: service, Addr: net.JoinHostPort(r.Target, strconv.Itoa(int(r.Port))), Weight: max(float64(r.Weight), zeroWeight),
		Attributes: attributes,
	}.prepared(maxAttributeBytes)
}

// lookup returns the DNS name and the records of a service. It gives addresses the form of SRV records.
func (d *DNS) lookup(ctx context.Context, service string) (string, []*net.SRV, error) {
	if host, port, ok := d.hostAndPort(service); ok {
		return d.lookupHost(ctx, host, port)
	}
	name := service
	if d.cfg.Domain != "" {
		name = "_" + service + "._tcp." + d.cfg.Domain
	}
	_, records, err := d.cfg.Resolver.LookupSRV(ctx, "", "", name)
	switch err := d.judge(name, len(records), err); {
	case err != nil:
		return "", nil, err
	case len(records) == 1 && records[0] != nil && records[0].Target == ".":
		return "", nil, fmt.Errorf("%w %q", errNoService, name)
	case len(records) == 0 && d.cfg.Port != 0:
		return d.lookupHost(ctx, domainOf(name), d.cfg.Port)
	}
	return name, records, nil
}

// hostAndPort splits a service that stands for A and AAAA records.
func (d *DNS) hostAndPort(service string) (host string, port uint16, ok bool) {
	host, digits, err := net.SplitHostPort(service)
	number, notNumber := strconv.ParseUint(digits, 10, 16)
	if _, hosts := d.cfg.Resolver.(HostResolver); !hosts || err != nil || notNumber != nil {
		return "", 0, false
	}
	if d.cfg.Domain != "" {
		host += "." + d.cfg.Domain
	}
	return host, uint16(number), true
}

// domainOf returns a name without the labels of the service and the protocol.
func domainOf(name string) string {
	if labels := strings.SplitN(name, ".", 3); len(labels) == 3 && strings.HasPrefix(labels[0], "_") && strings.HasPrefix(labels[1], "_") {
		return labels[2]
	}
	return name
}

func (d *DNS) lookupHost(ctx context.Context, host string, port uint16) (_ string, records []*net.SRV, err error) {
	addrs, err := d.cfg.Resolver.(HostResolver).LookupHost(ctx, host)
	for _, addr := range addrs {
		records = append(records, &net.SRV{Target: addr, Port: port, Weight: 1})
	}
	return host, records, d.judge(host, len(addrs), err)
}

// judge returns an error if a response is of no use. An unknown name is a response without records.
func (d *DNS) judge(name string, records int, err error) error {
	switch {
	case records > maxRecords:
		return fmt.Errorf("%w DNS response for %q: %d records, at most %d", ErrInvalid, name, records, maxRecords)
	case err == nil, strictdns.IsNotFound(err):
		return nil
	case records > 0: // the resolver has left out the malformed records
		d.registrar.Skipped(name, err)
		return nil
	}
	return fmt.Errorf("registry: %w", err)
}
