package embed

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
)

// These bounds are rules of Apply. Another value needs another kind of command.
const (
	onceLongest  = 24 * time.Hour  // an answer is dropped after this time
	onceShortest = 5 * time.Minute // an answer stays for this time, even if the table is full
	onceBytes    = 64 << 20        // the size of the table
	onceOverhead = 128             // bytes that an answer counts beside its length
)

// The first byte of the answer to a kindOnce.
const (
	onceAnswered byte = iota
	onceReused
	onceFull
)

var (
	errKeyReused = errors.New("embed: the Idempotency-Key belongs to another request; give each request a key of its own")
	errKeysFull  = errors.New("embed: the table of Idempotency-Keys is full; try again later, or send no key")
)

// onceKey is the start of the SHA-256 of an Idempotency-Key.
type onceKey [16]byte

// onceRecord is the answer to a command with an Idempotency-Key. It never changes.
type onceRecord struct {
	key     onceKey
	command uint64 // its hash
	at      int64  // by the log's clock, in Unix nanoseconds
	answer  []byte
}

// onceTable deduplicates the writes of HTTP clients, which have no session. The zero value is empty.
type onceTable struct {
	records []*onceRecord // the oldest first; a snapshot shares the slice
	byKey   map[onceKey]*onceRecord
	bytes   int
}

// apply returns the stored answer of a key, or runs the command. If run reports a refusal, nothing is stored.
func (t *onceTable) apply(key onceKey, command []byte, now time.Time, run func() (answer []byte, refused bool)) []byte {
	for len(t.records) > 0 {
		oldest := t.records[0]
		if age := now.Sub(time.Unix(0, oldest.at)); age < onceShortest || age < onceLongest && t.bytes < onceBytes {
			break
		}
		delete(t.byKey, oldest.key)
		t.records, t.bytes = t.records[1:], t.bytes-len(oldest.answer)-onceOverhead
	}
	hash := xxhash.Sum64(command)
	switch known := t.byKey[key]; {
	case known != nil && known.command == hash:
		return known.answer
	case known != nil:
		return []byte{onceReused}
	case t.bytes >= onceBytes:
		return []byte{onceFull}
	}
	answer, refused := run()
	answer = append([]byte{onceAnswered}, answer...)
	if !refused {
		t.add(&onceRecord{key, hash, now.UnixNano(), answer})
	}
	return answer
}

func (t *onceTable) add(r *onceRecord) {
	if t.byKey == nil {
		t.byKey = map[onceKey]*onceRecord{}
	}
	t.records, t.byKey[r.key], t.bytes = append(t.records, r), r, t.bytes+len(r.answer)+onceOverhead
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

// readOnce returns the answer of the command within a kindOnce.
func readOnce(answer []byte) ([]byte, error) {
	switch {
	case len(answer) == 0:
		return nil, fmt.Errorf("embed: empty answer: %w", coterie.ErrUnknownOutcome)
	case answer[0] == onceReused:
		return nil, errKeyReused
	case answer[0] == onceFull:
		return nil, errKeysFull
	}
	return answer[1:], nil
}
