package benchmarks

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/buraksezer/consistent"
	"github.com/cespare/xxhash/v2"
	"github.com/dgryski/go-jump"
	"github.com/dgryski/go-rendezvous"
	stathat "stathat.com/c/consistent"

	"github.com/coterie-go/coterie/hashring"
)

// ringKeys are a million keys of 21 bytes.
func ringKeys() []string {
	keys := make([]string, 1<<20)
	for i := range keys {
		keys[i] = fmt.Sprintf("key:%017d", i)
	}
	return keys
}

func ringNodes(n int) []string {
	nodes := make([]string, n)
	for i := range nodes {
		nodes[i] = fmt.Sprintf("10.0.%d.%d:7000", i/256, i%256)
	}
	return nodes
}

type ringMember string

func (m ringMember) String() string { return string(m) }

type ringHasher struct{}

func (ringHasher) Sum64(b []byte) uint64 { return xxhash.Sum64(b) }

// ringPeerPoints is the default number of points for a node in both peers. The scheme "ring20" gives coterie as many.
const ringPeerPoints = 20

func ringBuraksezer(nodes []string) *consistent.Consistent {
	members := make([]consistent.Member, len(nodes))
	for i, n := range nodes {
		members[i] = ringMember(n)
	}
	return consistent.New(members, consistent.Config{
		PartitionCount: max(271, 10*len(nodes)+1), ReplicationFactor: ringPeerPoints, Load: 1.25, Hasher: ringHasher{},
	})
}

// ringScheme makes one of this library's schemes.
func ringScheme(b *testing.B, scheme string, nodes []string) hashring.Locator[string] {
	b.Helper()
	var l hashring.Locator[string]
	var err error
	cfg := hashring.Config[string]{}
	switch scheme {
	case "default":
		l, err = hashring.New(cfg, nodes...)
	case "ring":
		l, err = hashring.NewRing(cfg, nodes...)
	case "ring20":
		cfg.VirtualNodes = ringPeerPoints
		l, err = hashring.NewRing(cfg, nodes...)
	case "rendezvous":
		l, err = hashring.NewRendezvous(cfg, nodes...)
	case "maglev":
		if len(nodes) > 1000 {
			cfg.TableSize = 1_000_003
		}
		l, err = hashring.NewMaglev(cfg, nodes...)
	case "jump":
		l, err = hashring.NewJump(cfg, nodes...)
	case "anchor":
		l, err = hashring.NewAnchor(cfg, nodes...)
	}
	if err != nil {
		b.Fatal(err)
	}
	return l
}

var ringSchemes = []string{"default", "ring", "ring20", "rendezvous", "maglev", "jump", "anchor"}

var ringSizes = []int{100, 1000, 10_000}

// ringPeersBuild reports whether stathat and buraksezer run with so many nodes. They sort all points for each node that
// they add, so a ring of 10,000 nodes takes them minutes. A peer that does not run is named as skipped.
func ringPeersBuild(b *testing.B, nodes int, peers ...string) bool {
	if nodes <= 100 || nodes <= 1000 && !testing.Short() {
		return true
	}
	for _, peer := range peers {
		b.Run(fmt.Sprintf("scheme=ring20/nodes=%d/impl=%s", nodes, peer), func(b *testing.B) { b.Skip("its ring takes too long to build") })
	}
	return false
}

// ringBench runs locate over the keys.
func ringBench[K any](b *testing.B, name string, keys []K, locate func(key K) string) {
	b.Run(name, func(b *testing.B) {
		b.ReportAllocs()
		total := 0
		for i := 0; b.Loop(); i++ {
			total += len(locate(keys[i&(1<<20-1)]))
		}
		runtime.KeepAlive(total)
	})
}

// BenchmarkLocate looks up string keys; impl=mod is the hash and a remainder, which is what placement costs at least.
// impl=buraksezer is v0.10.0 with 20 points a node and 10 partitions a node; stathat v1.0.0 has 20 points a node.
func BenchmarkLocate(b *testing.B) {
	keys := ringKeys()
	byteKeys := make([][]byte, len(keys)) // buraksezer takes bytes, and must not pay for the conversion
	for i, key := range keys {
		byteKeys[i] = []byte(key)
	}
	for _, n := range ringSizes {
		nodes := ringNodes(n)
		for _, scheme := range ringSchemes {
			l := ringScheme(b, scheme, nodes)
			ringBench(b, fmt.Sprintf("scheme=%s/nodes=%d/impl=coterie", scheme, n), keys, l.Locate)
		}
		ringBench(b, fmt.Sprintf("scheme=mod/nodes=%d/impl=mod", n), keys, func(key string) string {
			return nodes[xxhash.Sum64String(key)%uint64(len(nodes))]
		})
		ringBench(b, fmt.Sprintf("scheme=jump/nodes=%d/impl=jump", n), keys, func(key string) string {
			return nodes[jump.Hash(xxhash.Sum64String(key), len(nodes))]
		})
		r := rendezvous.New(nodes, xxhash.Sum64String)
		ringBench(b, fmt.Sprintf("scheme=rendezvous/nodes=%d/impl=rendezvous", n), keys, r.Lookup)
		if !ringPeersBuild(b, n, "stathat", "buraksezer") {
			continue
		}
		s := stathat.New()
		s.Set(nodes)
		ringBench(b, fmt.Sprintf("scheme=ring20/nodes=%d/impl=stathat", n), keys, func(key string) string {
			node, _ := s.Get(key)
			return node
		})
		c := ringBuraksezer(nodes)
		ringBench(b, fmt.Sprintf("scheme=ring20/nodes=%d/impl=buraksezer", n), byteKeys, func(key []byte) string {
			return c.LocateKey(key).String()
		})
	}
}

// BenchmarkUpdate removes and adds one node; ns/update is for one of the two. impl=rebuild makes a fresh table of the
// changed members instead.
func BenchmarkUpdate(b *testing.B) {
	for _, n := range ringSizes {
		nodes := ringNodes(n)
		for _, scheme := range ringSchemes {
			b.Run(fmt.Sprintf("scheme=%s/nodes=%d/impl=coterie", scheme, n), func(b *testing.B) {
				l := ringScheme(b, scheme, nodes)
				node := nodes[n-1]
				for b.Loop() {
					if err := l.Remove(node); err != nil {
						b.Fatal(err)
					}
					if err := l.Add(node); err != nil {
						b.Fatal(err)
					}
				}
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/2, "ns/update")
			})
		}
		b.Run(fmt.Sprintf("scheme=default/nodes=%d/impl=rebuild", n), func(b *testing.B) {
			for b.Loop() {
				ringScheme(b, "default", nodes[:n-1])
				ringScheme(b, "default", nodes)
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/2, "ns/update")
		})
		if !ringPeersBuild(b, n, "buraksezer") {
			continue
		}
		b.Run(fmt.Sprintf("scheme=ring20/nodes=%d/impl=buraksezer", n), func(b *testing.B) {
			c := ringBuraksezer(nodes)
			for b.Loop() {
				c.Remove(nodes[n-1])
				c.Add(ringMember(nodes[n-1]))
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/2, "ns/update")
		})
	}
}

// BenchmarkBuild makes a placement of many nodes at once.
func BenchmarkBuild(b *testing.B) {
	for _, n := range ringSizes {
		nodes := ringNodes(n)
		for _, scheme := range ringSchemes {
			b.Run(fmt.Sprintf("scheme=%s/nodes=%d/impl=coterie", scheme, n), func(b *testing.B) {
				for b.Loop() {
					ringScheme(b, scheme, nodes)
				}
			})
		}
		if !ringPeersBuild(b, n, "stathat", "buraksezer") {
			continue
		}
		b.Run(fmt.Sprintf("scheme=ring20/nodes=%d/impl=stathat", n), func(b *testing.B) {
			for b.Loop() {
				s := stathat.New()
				for _, node := range nodes {
					s.Add(node)
				}
			}
		})
		b.Run(fmt.Sprintf("scheme=ring20/nodes=%d/impl=buraksezer", n), func(b *testing.B) {
			for b.Loop() {
				ringBuraksezer(nodes)
			}
		})
	}
}

// ringSink keeps what BenchmarkRingMemory measures alive.
var ringSink any

// BenchmarkRingMemory measures the heap that a placement holds.
func BenchmarkRingMemory(b *testing.B) {
	const n = 1000
	nodes := ringNodes(n)
	measure := func(name string, build func() any) {
		b.Run(name, func(b *testing.B) {
			var held uint64
			for b.Loop() {
				ringSink = nil
				before := ringHeap()
				ringSink = build()
				held = ringHeap() - before
			}
			b.ReportMetric(float64(held)/n, "heap-B/node")
		})
	}
	for _, scheme := range ringSchemes {
		measure(fmt.Sprintf("scheme=%s/nodes=%d/impl=coterie", scheme, n), func() any { return ringScheme(b, scheme, nodes) })
	}
	measure(fmt.Sprintf("scheme=ring20/nodes=%d/impl=buraksezer", n), func() any { return ringBuraksezer(nodes) })
	measure(fmt.Sprintf("scheme=ring20/nodes=%d/impl=stathat", n), func() any {
		s := stathat.New()
		s.Set(nodes)
		return s
	})
}

func ringHeap() uint64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}
