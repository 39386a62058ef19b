// Package registryload holds the shared benchmark work of membership/registry.
package registryload

import (
	"context"
	"fmt"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/membership/registry"
)

// Instances returns instances of the service "orders". They have two attributes with ten values each.
func Instances(n int) []registry.Instance {
	all := make([]registry.Instance, n)
	for i := range all {
		all[i] = registry.Instance{Service: "orders", Addr: fmt.Sprint("a.test:", i+1), Attributes: map[string]string{
			"zone": fmt.Sprint("zone-", i%10), "tier": fmt.Sprint("tier-", i/10%10),
		}}
	}
	return all
}

// Find measures a query for "zone-3" and "tier-7", which matches one in a hundred of the Instances.
func Find(b *testing.B, instances int, find func(context.Context, registry.Query) ([]registry.Instance, error)) {
	b.Helper()
	ctx := b.Context()
	q := registry.Query{Service: "orders", Where: []registry.Condition{registry.Equal("zone", "zone-3"), registry.Equal("tier", "tier-7")}}
	_, err := find(ctx, q) // fills the caches
	workload.Check(b, err)
	b.ReportAllocs()
	for b.Loop() {
		if found, err := find(ctx, q); err != nil || len(found) != instances/100 {
			b.Fatalf("found %d instances: %v", len(found), err)
		}
	}
}
