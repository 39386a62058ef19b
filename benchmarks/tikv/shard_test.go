package tikv

import (
	"slices"
	"testing"

	"github.com/pingcap/log"
	"github.com/tikv/client-go/v2/testutils"
	"github.com/tikv/client-go/v2/tikv"
	"go.uber.org/zap"

	"github.com/coterie-go/coterie/internal/testkit/workload/shardload"
)

// BenchmarkShard works on 10,000 ranges. TiKV's region cache holds all of them.
func BenchmarkShard(b *testing.B) {
	ranges := shardload.NewRanges(b)
	b.Run("work=check/impl=coterie", ranges.Check)
	b.Run("work=split/impl=coterie", ranges.Split)
	b.Run("work=split/impl=slice", func(b *testing.B) {
		pointers := []*string{new("")}
		for _, bound := range ranges.Bounds {
			pointers = append(pointers, &bound)
		}
		for b.Loop() {
			pointers = slices.Clone(pointers)
		}
	})
	b.Run("work=locate/impl=coterie", ranges.Locate)
	b.Run("work=locate/impl=tikv", func(b *testing.B) {
		log.SetLevel(zap.ErrorLevel)
		client, cluster, placement, err := testutils.NewMockTiKV("", nil)
		check(b, err)
		testutils.BootstrapWithMultiRegions(cluster, asBytes(ranges.Bounds)...)
		store, err := tikv.NewTestTiKVStore(client, placement, nil, nil, 0)
		check(b, err)
		defer store.Close()
		cache, retries, keys := store.GetRegionCache(), tikv.NewBackoffer(b.Context(), 1000), asBytes(ranges.Keys[:])
		if regions, err := cache.LoadRegionsInKeyRange(retries, nil, nil); len(regions) != len(ranges.Bounds)+1 {
			b.Fatalf("%d regions: %v", len(regions), err)
		}
		b.ReportAllocs()
		for i := 0; b.Loop(); i++ {
			if _, err := cache.LocateKey(retries, keys[i%len(ranges.Keys)]); err != nil {
				b.Fatal(err)
			}
		}
	})
}

func asBytes(keys []string) (all [][]byte) {
	for _, key := range keys {
		all = append(all, []byte(key))
	}
	return all
}
