package catalog_test

import (
	"context"
	"testing"

	"github.com/coterie-go/coterie/consensus/kv/catalog"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/kvload"
	"github.com/coterie-go/coterie/membership/registry"
)

// One operation is a registration and its end, on one node in memory.
func BenchmarkRegister(b *testing.B) {
	client, _ := kvload.KV(b)
	c, err := catalog.New(catalog.Config{Client: client, Options: registry.Options{Drain: -1}})
	workload.Check(b, err)
	workload.Cleanup(b, func() error { return c.Close(context.Background()) })
	b.ReportAllocs()
	for b.Loop() {
		mine, err := c.Register(b.Context(), registry.Instance{Service: "orders", Addr: "a.test:80"})
		workload.Check(b, err)
		workload.Check(b, mine.Close(b.Context()))
	}
}
