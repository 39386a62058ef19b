package embed

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
)

// These bounds are rules of Apply. Another value needs another kind of command.
const (
	onceLongest  = 24 * time.Hour  // a response is dropped after this time
	onceShortest = 5 * time.Minute // a response stays for this time, even if the table is full
	onceBytes    = 64 << 20        // the size of the table under the first rules, and by default
	onceLarge    = 1 << 10         // under the second rules, longer responses leave a quarter of the table to the others
	onceOverhead = 128             // bytes that a response counts beside its length
)

// The first byte of the response to a kindOnce.
const (
	onceAnswered byte = iota
	onceReused
	onceFull
)

var (
	errKeyReused = errors.New("embed: the Idempotency-Key belongs to another request; give each request a key of its own")
	errKeysFull  = errors.New("embed: the table of Idempotency-Keys is full; try again later, send no key, or raise Config.IdempotencyBytes")
)

// onceKey is the start of the SHA-256 of an Idempotency-Key.
type onceKey [16]byte

// onceRecord is the response to a command with an Idempotency-Key. It never changes.
type onceRecord struct {
	key      onceKey
	command  uint64 // its hash
	at       int64  // by the log's clock, in Unix nanoseconds
	response []byte
}

// onceTable deduplicates the writes of HTTP clients, which have no session. The zero value is empty.
type onceTable struct {
	records []*onceRecord // the oldest first; a snapshot shares the slice
	byKey   map[onceKey]*onceRecord
	large   int64 // the bytes of the large responses

	// Any goroutine may read these fields.
	limit      atomic.Int64 // the size in the log; 0 under the first rules
	bytes      atomic.Int64
	rejections atomic.Uint64 // not replicated
}

func (t *onceTable) maxBytes() int64 { return cmp.Or(t.limit.Load(), onceBytes) }

func (t *onceTable) full() bool { return t.bytes.Load() >= t.maxBytes() }

// resultBytes returns the longest result that the table takes now.
func (t *onceTable) resultBytes() int64 {
	if t.limit.Load() == 0 {
		return maxResultBytes
	}
	return min(max(t.maxBytes()/4*3-t.large, onceLarge), maxResultBytes)
}

// crowded reports whether the table may have to reject a large response.
func (t *onceTable) crowded() bool { return t.resultBytes() < maxResultBytes }

// apply returns the stored response of a key, or runs the command. If run reports a rejection, nothing is stored.
func (t *onceTable) apply(key onceKey, command []byte, now time.Time, run func(resultBytes int64) (response []byte, rejection error)) []byte {
	t.dropOld(now)
	hash := xxhash.Sum64(command)
	switch known := t.byKey[key]; {
	case known != nil && known.command == hash:
		return known.response
	case known != nil:
		return []byte{onceReused}
	case t.full():
		return t.reject()
	}
	response, rejection := run(t.resultBytes())
	if t.crowded() && errors.Is(rejection, coterie.ErrTooLarge) {
		return t.reject()
	}
	response = append([]byte{onceAnswered}, response...)
	if rejection == nil {
		t.add(&onceRecord{key, hash, now.UnixNano(), response})
	}
	return response
}

func (t *onceTable) reject() []byte {
	t.rejections.Add(1)
	return []byte{onceFull}
}

func (t *onceTable) dropOld(now time.Time) {
	for len(t.records) > 0 {
		oldest, lifetime := t.records[0], onceLongest
		if t.full() || (t.crowded() && t.large > 0) {
			lifetime = onceShortest
		}
		if now.Sub(time.Unix(0, oldest.at)) < lifetime {
			return
		}
		delete(t.byKey, oldest.key)
		t.records = t.records[1:]
		t.count(oldest, -1)
	}
}

func (t *onceTable) add(r *onceRecord) {
	if t.byKey == nil {
		t.byKey = map[onceKey]*onceRecord{}
	}
	t.records = append(t.records, r)
	t.byKey[r.key] = r
	t.count(r, +1)
}

func (t *onceTable) count(r *onceRecord, sign int64) {
	bytes := sign * int64(len(r.response)+onceOverhead)
	t.bytes.Add(bytes)
	if len(r.response) > onceLarge {
		t.large += bytes
	}
}

type onceContext struct{}

// withOnce returns a context whose command is applied once for an Idempotency-Key.
func withOnce(ctx context.Context, key string) context.Context {
	sum := sha256.Sum256([]byte(key))
	return context.WithValue(ctx, onceContext{}, append([]byte{kindOnce}, sum[:len(onceKey{})]...))
}

// onceHeader returns the bytes that precede a command of the context, or nil.
func onceHeader(ctx context.Context) []byte {
	header, _ := ctx.Value(onceContext{}).([]byte)
	return header
}

// readOnce returns the response of the command within a kindOnce.
func readOnce(response []byte) ([]byte, error) {
	switch {
	case len(response) == 0:
		return nil, fmt.Errorf("embed: empty response: %w", coterie.ErrUnknownOutcome)
	case response[0] == onceReused:
		return nil, errKeyReused
	case response[0] == onceFull:
		return nil, errKeysFull
	}
	return response[1:], nil
}
