package resilience

import (
	"container/list"
	"sync"
	"sync/atomic"

	"github.com/coterie-go/coterie/internal/valid"
)

// PerKeyConfig configures a PerKey.
type PerKeyConfig[K comparable, V any] struct {
	New func(K) V // required: makes the value of a key that is asked for first
	// MaxKeys limits the values that are kept. A further key evicts the least recently used key. Default
	// 10000.
	MaxKeys int
}

// PerKey keeps a value for each key: a limiter for each user, a breaker for each peer. The number of keys is bounded,
// because keys may come from outside. A key that was evicted starts again with a new value.
type PerKey[K comparable, V any] struct {
	cfg  PerKeyConfig[K, V]
	size atomic.Int64 // len(byKey), so that New can call Len

	mu    sync.Mutex // guards the fields below
	byKey map[K]*list.Element
	order list.List // holds keyed[K, V], the least recently used first
}

type keyed[K comparable, V any] struct {
	key   K
	value V
}

// NewPerKey makes a PerKey without keys.
func NewPerKey[K comparable, V any](cfg PerKeyConfig[K, V]) (*PerKey[K, V], error) {
	if cfg.MaxKeys == 0 {
		cfg.MaxKeys = 10000
	}
	v := valid.New("resilience: PerKeyConfig.")
	v.Refuse(cfg.New == nil, "New is required")
	v.Refuse(cfg.MaxKeys < 0, "MaxKeys is negative")
	if err := v.Err(); err != nil {
		return nil, err
	}
	return &PerKey[K, V]{cfg: cfg, byKey: make(map[K]*list.Element)}, nil
}

// Get returns the value of a key, and makes it if there is none. New is called by one goroutine at a time and must not
// call Get.
func (p *PerKey[K, V]) Get(key K) V {
	p.mu.Lock()
	defer p.mu.Unlock()
	if el := p.byKey[key]; el != nil {
		p.order.MoveToBack(el)
		return el.Value.(keyed[K, V]).value
	}
	value := p.cfg.New(key)
	for len(p.byKey) >= p.cfg.MaxKeys {
		oldest := p.order.Remove(p.order.Front()).(keyed[K, V])
		delete(p.byKey, oldest.key)
	}
	p.byKey[key] = p.order.PushBack(keyed[K, V]{key, value})
	p.size.Store(int64(len(p.byKey)))
	return value
}

// Len is how many keys there are.
func (p *PerKey[K, V]) Len() int { return int(p.size.Load()) }
