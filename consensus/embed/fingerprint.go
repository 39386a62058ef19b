package embed

import (
	"hash/maphash"
	"sync"

	"github.com/coterie-go/coterie/consensus/kv"
)

// fingerprint identifies the content of a response by 128 bits. A key and a revision would not do: one transaction may write a key
// twice. The seeds are random and secret, so a caller cannot construct a collision.
type fingerprint [2]uint64

var fingerprintSeeds = [len(fingerprint{})]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

// encodingForm separates the encodings of equal content.
type encodingForm byte

const (
	formEvent encodingForm = iota // one kvJSON
	formList                      // a list of kvJSON
)

func fingerprintOf(form encodingForm, kvs ...kv.KV) (f fingerprint) {
	type link struct{ previous, key, value, create, mod, version, lease uint64 }
	for i, seed := range fingerprintSeeds {
		f[i] = uint64(form)
		for _, k := range kvs {
			f[i] = maphash.Comparable(seed, link{f[i], maphash.String(seed, k.Key), maphash.Bytes(seed, k.Value), k.Create, k.Mod, k.Version, k.Lease})
		}
	}
	return f
}

const (
	eventCacheBytes    = 4 << 20
	eventCacheOverhead = 64 // the bytes that an entry counts beside its JSON
)

// eventCache has the JSON of the recent small events, for all watchers. The zero value is ready to use.
type eventCache struct {
	mu     sync.Mutex
	events map[fingerprint][]byte
	bytes  int
}

// encode returns the JSON of an event. The caller must not change it.
func (c *eventCache) encode(k kv.KV) []byte {
	key := fingerprintOf(formEvent, k)
	c.mu.Lock()
	defer c.mu.Unlock()
	if text, ok := c.events[key]; ok {
		return text
	}
	// A fresh start costs one more encoding of the events in flight. An LRU list would cost time at each event.
	if c.events == nil || c.bytes >= eventCacheBytes {
		c.events, c.bytes = map[fingerprint][]byte{}, 0
	}
	text := marshal(toKV(k))
	c.events[key] = text
	c.bytes += len(text) + eventCacheOverhead
	return text
}
