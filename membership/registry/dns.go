package registry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/coterie-go/coterie/internal/backoff"
)

const (
	maxRecords = 1000
	// zeroWeight stands for the SRV weight 0. Such a target gets few calls beside weighted targets.
	zeroWeight = 0.01
)

// Resolver looks up SRV records, as a *net.Resolver does.
type Resolver interface {
	LookupSRV(ctx context.Context, service, proto, name string) (cname string, records []*net.SRV, err error)
}

// DNSConfig configures a [DNS]. The zero value is ready to use.
type DNSConfig struct {
	// Domain makes the service "orders" stand for "_orders._tcp." and the Domain. By default a service is the whole DNS name.
	Domain   string
	Interval time.Duration // between the lookups of a watch, because Go's resolver reports no TTL; default 10 s
	Timeout  time.Duration // of one lookup; default 5 s
	Resolver Resolver      // default net.DefaultResolver
}

// DNS is a [Registry] over SRV records. Each record is an instance with the attribute "priority". Without a condition
// in the query, only the records with the lowest priority count. To get all records, ask for Present("priority").
//
// DNS refuses an answer with more than 1,000 records, a record without a target, or port 0. The error is ErrInvalid.
type DNS struct{ cfg DNSConfig }

// NewDNS returns a registry over SRV records. It asks nothing yet, and needs no Close.
func NewDNS(cfg DNSConfig) (*DNS, error) {
	if cfg.Interval < 0 || cfg.Timeout < 0 {
		return nil, errors.New("registry: DNSConfig.Interval and Timeout must not be negative")
	}
	cfg.Interval, cfg.Timeout = cmp.Or(cfg.Interval, 10*time.Second), cmp.Or(cfg.Timeout, 5*time.Second)
	if cfg.Resolver == nil {
		cfg.Resolver = net.DefaultResolver
	}
	return &DNS{cfg}, nil
}

// Register returns errors.ErrUnsupported.
func (d *DNS) Register(context.Context, Instance) (*Registration, error) {
	return nil, fmt.Errorf("registry: DNS is read-only: %w", errors.ErrUnsupported)
}

// Find implements [Registry] by one lookup.
func (d *DNS) Find(ctx context.Context, q Query) ([]Instance, error) {
	if err := q.Validate(); err != nil {
		return nil, err
	}
	records, err := d.lookup(ctx, q.Service)
	if err != nil || len(records) == 0 {
		return nil, err
	}
	instances, lowest := make([]Instance, len(records)), records[0].Priority
	for i, r := range records {
		if strings.Trim(r.Target, ".") == "" {
			return nil, fmt.Errorf("%w SRV record of %q: it has no target", ErrInvalid, q.Service)
		}
		instances[i], err = Instance{
			Service: q.Service, Addr: net.JoinHostPort(r.Target, strconv.Itoa(int(r.Port))), Weight: max(float64(r.Weight), zeroWeight),
			Attributes: map[string]string{"priority": strconv.Itoa(int(r.Priority))},
		}.prepared(maxAttributeBytes)
		if err != nil {
			return nil, fmt.Errorf("%w, in an SRV record of %q", err, q.Service)
		}
		lowest = min(lowest, r.Priority)
	}
	if len(q.Where) == 0 {
		q.Where = []Condition{Equal("priority", strconv.Itoa(int(lowest)))}
	}
	return tableOf(instances...).Find(ctx, q)
}

func (d *DNS) lookup(ctx context.Context, name string) ([]*net.SRV, error) {
	if d.cfg.Domain != "" {
		name = "_" + name + "._tcp." + d.cfg.Domain
	}
	ctx, cancel := context.WithTimeout(ctx, d.cfg.Timeout)
	defer cancel()
	_, records, err := d.cfg.Resolver.LookupSRV(ctx, "", "", name)
	switch failure, _ := errors.AsType[*net.DNSError](err); {
	case failure != nil && failure.IsNotFound:
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("registry: %w", err)
	case len(records) > maxRecords:
		return nil, fmt.Errorf("%w SRV answer for %q: %d records, at most %d", ErrInvalid, name, len(records), maxRecords)
	}
	return records, nil
}

// Watch implements [Registry]. It yields the result of every lookup. DNS has no goodbye, so List.Left stays empty.
func (d *DNS) Watch(ctx context.Context, q Query) iter.Seq2[List, error] {
	return func(yield func(List, error) bool) {
		for ok := q.Validate() == nil; ok; ok = backoff.Sleep(ctx, d.cfg.Interval-rand.N(d.cfg.Interval/10+1)) == nil {
			if instances, err := d.Find(ctx, q); !yield(List{Instances: instances}, err) {
				return
			}
		}
		yield(List{}, cmp.Or(q.Validate(), ctx.Err()))
	}
}
