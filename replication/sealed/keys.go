package sealed

import (
	"bytes"
	"crypto/hkdf"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
)

// KeySize is the length of a key in bytes. Take the bytes from crypto/rand, not from a password.
const KeySize = 32

// Keys is a set of numbered keys. The key with the highest number seals new data. The methods are safe for concurrent use.
type Keys struct {
	adding  sync.Mutex
	secrets atomic.Pointer[map[uint32]keyBytes] // Add replaces the map; package fmt does not print its content
	newest  atomic.Uint32

	sealed, opened, failures atomic.Uint64
}

// keyBytes has the pseudorandom key of HKDF, and the check of the key for headers.
type keyBytes struct{ root, check []byte }

// NewKeys copies at least one key. Numbers begin at 1.
func NewKeys(secrets map[uint32][]byte) (*Keys, error) {
	k, v := new(Keys), valid.New("sealed: ")
	v.Refuse(len(secrets) == 0, "at least one key is required")
	for number, secret := range secrets {
		v.Add(k.Add(number, secret))
	}
	if err := v.Err(); err != nil {
		return nil, err
	}
	return k, nil
}

// Add copies one more key. If its number is the highest, the next record and the next snapshot use it. So store the key for the
// next start first. A number must never get other bytes.
func (k *Keys) Add(number uint32, secret []byte) error {
	if number == 0 || len(secret) != KeySize || [KeySize]byte(secret) == [KeySize]byte{} {
		return fmt.Errorf("sealed: key %d has %d bytes; want a number from 1, and %d random bytes", number, len(secret), KeySize)
	}
	root, _ := hkdf.Extract(sha256.New, secret, nil) // these calls reject only other lengths
	check, _ := hkdf.Expand(sha256.New, root, "check", 4)
	k.adding.Lock()
	defer k.adding.Unlock()
	secrets := map[uint32]keyBytes{number: {root, check}}
	maps.Copy(secrets, k.all())
	if !bytes.Equal(secrets[number].root, root) {
		return fmt.Errorf("sealed: key %d has other bytes already; give the new key a higher number", number)
	}
	k.secrets.Store(&secrets)
	k.newest.Store(max(k.newest.Load(), number))
	return nil
}

// all returns the keys by number. The map never changes.
func (k *Keys) all() map[uint32]keyBytes {
	if secrets := k.secrets.Load(); secrets != nil {
		return *secrets
	}
	return nil
}

// Metrics counts the work of all journals and snapshots that share one Keys.
type Metrics struct {
	Key         uint64 `metric:"gauge" help:"The number of the key that seals new data."`
	SealedBytes uint64 `help:"Plain bytes that were encrypted."`
	OpenedBytes uint64 `help:"Plain bytes that were decrypted."`
	Failures    uint64 `help:"Reads of a journal or a snapshot that could not open its data."`
}

// Metrics returns the counters.
func (k *Keys) Metrics() Metrics {
	return Metrics{uint64(k.newest.Load()), k.sealed.Load(), k.opened.Load(), k.failures.Load()}
}

// Config configures a Journal or Snapshots.
type Config struct {
	Keys *Keys // required
	// Owner is required. The data opens only under this name. Use the node's id, with the name of the group if the node has several
	// journals. For backups use a name that the restoring program knows.
	Owner coterie.NodeID
}

func (c Config) validate(below any) error {
	v := valid.New("sealed: ")
	v.Refuse(below == nil, "the storage to wrap is nil")
	v.Refuse(c.Keys == nil || c.Keys.newest.Load() == 0, "Config.Keys is required")
	v.Refuse(c.Owner == "", "Config.Owner is required")
	return v.Err()
}

// These are the causes of an [Error]. ErrDamaged means that data is lost. Damage to the very first byte looks like ErrPlain.
var (
	ErrDamaged = errors.New("the data was changed, cut or moved; use another copy")
	ErrKey     = errors.New("the key is missing or has other bytes; give the key that sealed the data")
	ErrOwner   = errors.New("the data belongs to another Config.Owner; check the folder")
	ErrPlain   = errors.New("the data is not sealed; open it without keys, or begin with an empty directory")
)

// Error is returned for data that cannot be opened.
type Error struct {
	What string // such as "record 7"
	Key  uint32 // the number of the key that sealed the data; 0 if it is unknown
	Err  error  // one of the causes above, or a *coterie.FormatError
}

// Error names the data, the key and the cause.
func (e *Error) Error() string {
	if e.Key == 0 {
		return fmt.Sprintf("sealed: %s: %v", e.What, e.Err)
	}
	return fmt.Sprintf("sealed: %s, under key %d: %v", e.What, e.Key, e.Err)
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

func (k *Keys) fail(what string, key uint32, cause error) error {
	k.failures.Add(1)
	return &Error{what, key, cause}
}

// Mismatch reports whether an error says that intact data was opened with the wrong keys, under another owner, or without its
// keys. That includes plain data that was opened with keys. Do not repair or remove such data.
func Mismatch(err error) bool {
	plain, ok := errors.AsType[*coterie.FormatError](err)
	return ok && plain.Got == mark || errors.Is(err, ErrKey) || errors.Is(err, ErrOwner) || errors.Is(err, ErrPlain)
}
