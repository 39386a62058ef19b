package cache

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/enum"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/valid"
)

// ErrNotFound is returned by Get for a key without a value. A load returns it to say that the key does not exist.
var ErrNotFound = fmt.Errorf("cache: %w", coterie.ErrNotFound)

// Local holds the values of a Cache in place of the built-in table, and evicts them by its own rules. It must be safe for
// concurrent use. A Get after a Set returns the new value or none. Only the Cache may write to it.
//
// Its methods must not call the Cache, which may hold its lock. After a panic in Set or Delete, the Cache is empty.
// The Local keeps its values until it evicts them, but the Cache does not serve them.
type Local[K comparable, V any] interface {
	// Get returns the value of a key.
	Get(key K) (V, bool)
	// Set adds or replaces a value.
	Set(key K, value V)
	// Delete removes a value, if it is there.
	Delete(key K)
	// Range calls yield for each value until yield returns false.
	Range(yield func(K, V) bool)
}

// Backing is the store behind a Cache. It must be safe for concurrent use, and its calls must end when their context is done.
// After an error or a crash, [Behind] repeats a write, and all later writes wait for it. So under Behind, Store should
// report a value that it can never accept in another way, and return nil. A panic in a method becomes its error.
type Backing[K comparable, V any] interface {
	// Load returns the values of the keys that exist.
	Load(ctx context.Context, keys []K) (map[K]V, error)
	// Store writes the values.
	Store(ctx context.Context, values map[K]V) error
	// Delete removes the keys. A missing key is not an error.
	Delete(ctx context.Context, keys []K) error
}

// WriteMode says how Set and Delete reach the Backing.
type WriteMode uint8

// The write modes.
const (
	Aside   WriteMode = iota // change only the cache; the caller writes to the store
	Through                  // write to the store, then to the cache
	Behind                   // write to the cache, and later to the store, in batches
	Around                   // write to the store, and remove the key from the cache
)

// String returns a name such as "aside".
func (w WriteMode) String() string { return enum.Name(w, "aside", "through", "behind", "around") }

// Options are the settings of one entry. The zero value takes the expiry from the Config.
type Options[K comparable] struct {
	TTL       time.Duration // replaces Config.TTL
	ExpiresAt time.Time     // replaces both TTLs, and gets no jitter
	Tags      []string      // DeleteTag of one of these tags removes the entry
	DependsOn []K           // Set, Delete or Invalidate of one of these keys removes the entry
}

// Config configures a Cache. It needs one of MaxEntries, MaxBytes and Local.
type Config[K comparable, V any] struct {
	MaxEntries int   // the capacity in entries
	MaxBytes   int64 // the capacity as a sum of Size; the cache takes about 105 bytes more for each entry
	// Size returns the bytes of an entry. MaxBytes requires it unless V is string or []byte. The default is the length of
	// the value, plus the length of a string key.
	Size   func(K, V) int
	Policy Policy      // chooses the entries to evict; default TinyLFU
	Local  Local[K, V] // holds and evicts the values; default the built-in table

	TTL         time.Duration // an entry expires so long after its write; default never
	IdleTTL     time.Duration // an entry expires so long after its last access; default never
	Jitter      float64       // each TTL grows at random by up to this fraction, from 0 to 1; default 0
	Stale       time.Duration // Get serves an expired value so much longer, while one load renews it; default 0
	NotFoundTTL time.Duration // how long the cache keeps an ErrNotFound of a load; default not at all
	// Options returns the expiry, tags and dependencies of a value from a load or from Set. Default none.
	Options func(K, V) Options[K]
	// OnEvict is called once for each value that leaves the cache. It is not called for a value that never entered. It runs
	// without a lock, on the goroutine of a write, a load or the expiry, so calls may overlap and come in any order. It may
	// call the Cache, but not Close. A reader, or the queue of Behind, may still hold the value. Its panic is
	// logged. Default none.
	OnEvict func(key K, value V, cause Cause)

	// Load fetches a missing value. It must return when its context is done. It may call the Cache, but must not wait for a
	// Get of its own key. Default Backing.Load. Without both, a miss is ErrNotFound.
	Load        func(ctx context.Context, key K) (V, error)
	LoadTimeout time.Duration // ends the context of one load; default 30 s
	Backing     Backing[K, V] // the store; required by each Write mode but Aside
	Write       WriteMode     // default Aside
	BatchSize   int           // most keys in one call of the Backing; default 256

	MaxDirty     int             // Behind: most writes that the store lacks; default 1,024
	MaxDelay     time.Duration   // Behind: longest time between the first and the last of these writes; default 1 s
	StoreTimeout time.Duration   // Behind: time limit of one batch; default 30 s
	Journal      coterie.Journal // Behind: makes each write durable before it returns; Close does not close it
	KeyCodec     Codec[K]        // for the Journal; default DefaultCodec
	ValueCodec   Codec[V]        // for the Journal; default DefaultCodec

	// Log reports when the store of Behind fails and recovers. It also reports failed renewals, and panics of a load or of
	// OnEvict, each at most once in ten minutes. As rarely, it names a key whose Load, Store, Delete or OnEvict
	// still runs after its deadline and after a minute. Default slog.Default from Warn up.
	Log *slog.Logger
}

func (c *Config[K, V]) validate() error {
	v := valid.New("cache: Config.")
	v.Unit("TTL", c.TTL)
	v.Unit("IdleTTL", c.IdleTTL)
	v.Unit("StoreTimeout", c.StoreTimeout)
	v.Require(c.MaxEntries != 0 || c.MaxBytes != 0 || c.Local != nil, "MaxEntries and MaxBytes are 0; set one of them")
	v.Require(c.MaxEntries == 0 || c.MaxBytes == 0, "MaxEntries and MaxBytes are both set; choose one")
	for _, field := range []struct {
		name     string
		negative bool
	}{
		{"MaxEntries", c.MaxEntries < 0}, {"MaxBytes", c.MaxBytes < 0}, {"TTL", c.TTL < 0}, {"IdleTTL", c.IdleTTL < 0},
		{"Stale", c.Stale < 0}, {"NotFoundTTL", c.NotFoundTTL < 0}, {"BatchSize", c.BatchSize < 0},
		{"MaxDirty", c.MaxDirty < 0}, {"MaxDelay", c.MaxDelay < 0}, {"StoreTimeout", c.StoreTimeout < 0},
		{"LoadTimeout", c.LoadTimeout < 0},
	} {
		v.Require(!field.negative, "%s is negative", field.name)
	}
	_, hasLength := length(*new(V))
	v.Require(c.MaxBytes == 0 || c.Size != nil || hasLength, "Size is nil; MaxBytes needs it for values of type %T", *new(V))
	v.Require(c.Policy == "" || slices.Contains(Policies(), c.Policy), "Policy is %q, not one of %v", c.Policy, Policies())
	v.Require(c.Policy == "" || c.Local == nil, "Policy must be empty, because Config.Local evicts")
	v.Require(c.OnEvict == nil || c.Local == nil, "OnEvict must be nil, because Config.Local evicts")
	v.Require(c.Jitter >= 0 && c.Jitter <= 1, "Jitter is %v, not from 0 to 1", c.Jitter)
	v.Require(c.Stale <= 0 || c.loads(), "Stale needs Load or Backing to renew a value")
	v.Require(c.Write <= Around, "Write is %d, which is not a write mode", c.Write)
	v.Require(c.Write == Aside || c.Backing != nil, "Backing is nil; Through, Behind and Around need a store")
	v.Require(c.Journal == nil || c.Write == Behind, "Journal is set, but Write is not Behind")
	return v.Err()
}

func (c *Config[K, V]) setDefaults() {
	c.BatchSize = cmp.Or(c.BatchSize, 256)
	c.MaxDirty = cmp.Or(c.MaxDirty, 1024)
	c.MaxDelay = cmp.Or(c.MaxDelay, time.Second)
	c.StoreTimeout = cmp.Or(c.StoreTimeout, 30*time.Second)
	c.LoadTimeout = cmp.Or(c.LoadTimeout, 30*time.Second)
	c.Log = notice.Log(c.Log)
	if c.KeyCodec == nil {
		c.KeyCodec = DefaultCodec[K]{}
	}
	if c.ValueCodec == nil {
		c.ValueCodec = DefaultCodec[V]{}
	}
}

func (c *Config[K, V]) loads() bool { return c.Load != nil || c.Backing != nil }

func (c *Config[K, V]) options(key K, value V) Options[K] {
	if c.Options == nil {
		return Options[K]{}
	}
	return c.Options(key, value)
}

// absentBytes is the size of a "not found" entry without its key. Config.Size never sees such an entry.
const absentBytes = 64

// weigh returns the share of the capacity that an entry takes.
func (c *Config[K, V]) weigh(key K, value V, absent bool) int64 {
	if c.MaxBytes == 0 {
		return 1
	}
	keyBytes, _ := length(key)
	switch {
	case absent:
		return keyBytes + absentBytes
	case c.Size != nil:
		return int64(max(1, c.Size(key, value)))
	}
	valueBytes, _ := length(value)
	return max(1, keyBytes+valueBytes)
}

func length(v any) (bytes int64, known bool) {
	switch v := v.(type) {
	case string:
		return int64(len(v)), true
	case []byte:
		return int64(len(v)), true
	}
	return 0, false
}
