package registry

import (
	"context"
	"maps"
	"net"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
)

// TextResolver is a [Resolver] that also looks up TXT records, as a *net.Resolver does. Several goroutines call it at once.
type TextResolver interface {
	Resolver
	LookupTXT(ctx context.Context, name string) (texts []string, err error)
}

// attributes returns the attributes of each record.
func (d *DNS) attributes(ctx context.Context, name string, records []*net.SRV) ([]map[string]string, error) {
	all, shared := make([]map[string]string, len(records)), map[string]string{}
	if !d.cfg.TXT || len(records) == 0 {
		return all, nil
	}
	if err := d.readTexts(ctx, name, shared); err != nil {
		return nil, err
	}
	lookups, ctx := errgroup.WithContext(ctx)
	lookups.SetLimit(32)
	for i, r := range records {
		if all[i] = maps.Clone(shared); r != nil && strings.Trim(r.Target, ".") != "" && net.ParseIP(r.Target) == nil {
			lookups.Go(func() error { return d.readTexts(ctx, r.Target, all[i]) })
		}
	}
	return all, lookups.Wait()
}

func (d *DNS) readTexts(ctx context.Context, name string, into map[string]string) error {
	texts, err := d.cfg.Resolver.(TextResolver).LookupTXT(ctx, name)
	for _, text := range slices.Sorted(slices.Values(texts)) { // servers change the order of records
		if key, value, ok := strings.Cut(text, "="); ok && key != "" {
			into[key] = value
		}
	}
	return d.judge(name, len(texts), err)
}
