package registry_test

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/hostload"
	"github.com/coterie-go/coterie/internal/testkit/workload/registryload"
	"github.com/coterie-go/coterie/membership/registry"
	"github.com/coterie-go/coterie/membership/swim"
)

// One operation finds one in a hundred instances by two attributes.
func BenchmarkFind(b *testing.B) {
	for _, instances := range []int{100, 1000} {
		b.Run(fmt.Sprint("instances=", instances), func(b *testing.B) {
			reg, err := registry.NewFixed(registryload.Instances(instances)...)
			workload.Check(b, err)
			registryload.Find(b, instances, reg.Find)
		})
	}
}

// One operation registers an instance and says goodbye, in a group of one member.
func BenchmarkRegister(b *testing.B) {
	node, err := swim.Start(swim.Config{ID: "a", Group: "test", Transport: hostload.GroupNetwork().Join("a")})
	workload.Check(b, err)
	workload.Cleanup(b, node.Close)
	reg, err := registry.New(registry.Config{Group: node, Options: registry.Options{Drain: -1}})
	workload.Check(b, err)
	ctx, instance := b.Context(), registryload.Instances(1)[0]
	workload.Cleanup(b, func() error { return reg.Close(ctx) })
	b.ReportAllocs()
	for b.Loop() {
		mine, err := reg.Register(ctx, instance)
		workload.Check(b, err)
		workload.Check(b, mine.Close(ctx))
	}
}
