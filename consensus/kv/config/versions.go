package config

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/kv/internal/follow"
	"github.com/coterie-go/coterie/internal/catch"
	"github.com/coterie-go/coterie/internal/wire"
)

// Limits of a value.
const (
	MaxBytes    = 256 << 10 // the limit of an encoded value
	MaxVersions = 100       // the versions that are kept, the current version included
)

// format is the first byte of a stored version. The time in milliseconds and the encoded value follow.
const format = 1

// currentKey holds the newest version. The store counts the writes of a key, and that count is the version's number.
func (l *Live[T]) currentKey() string { return l.cfg.Prefix + l.cfg.Name }

// historySpan has the kept versions. No name contains two slashes in a row, so the span has no keys of another value.
func (l *Live[T]) historySpan() kv.Span { return kv.Prefix(l.currentKey() + "//") }

func (l *Live[T]) historyKey(number uint64) string {
	return fmt.Sprintf("%s%020d", l.historySpan().From, number)
}

// Put stores a value if the newest version in the store is the expected one, and returns the new version. Before the first
// Put the version is 0. Put then waits until Get has the value, or until ctx is done.
//
// The errors are ErrInvalid, coterie.ErrTooLarge, ErrConflict, and the errors of kv.Client. With ErrConflict, Put returns
// the version that the store has.
func (l *Live[T]) Put(ctx context.Context, value T, expected uint64) (version uint64, err error) {
	encoded, err := l.cfg.Codec.Encode(value)
	if err != nil {
		return 0, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return l.PutEncoded(ctx, encoded, expected)
}

// PutEncoded is [Live.Put] for an encoded value, such as the JSON file of an operator.
func (l *Live[T]) PutEncoded(ctx context.Context, encoded []byte, expected uint64) (version uint64, err error) {
	if len(encoded) > MaxBytes {
		return 0, fmt.Errorf("config: value of %d bytes, at most %d: %w", len(encoded), MaxBytes, coterie.ErrTooLarge)
	}
	if errors.Is(l.Err(), errClosed) {
		return 0, errClosed
	}
	version, stored := expected+1, encodeVersion(time.Now(), encoded)
	if err := l.decode(version, stored).Err; err != nil {
		return 0, err
	}
	key, history, before := l.currentKey(), l.historySpan(), l.snapshot()
	result, err := l.cfg.Client.Txn(ctx, kv.Txn{
		If: []kv.Compare{{Key: key, Field: kv.FieldVersion, Is: kv.Equal, Number: expected}},
		Then: []kv.Op{
			kv.Delete{Span: kv.Span{From: history.From, To: l.historyKey(max(version, MaxVersions) - MaxVersions + 1)}},
			kv.Delete{Span: kv.Span{From: l.historyKey(version + 1), To: history.To}}, // from before a deletion of the key
			kv.Put{Key: l.historyKey(version), Value: stored},
			kv.Put{Key: key, Value: stored},
		},
		Else: []kv.Op{kv.Get{Span: kv.Key(key), KeysOnly: true}},
	})
	if err != nil {
		return 0, fmt.Errorf("config: put %q: %w", l.cfg.Name, err)
	}
	if result.Succeeded {
		if result.Revision <= before.read.Mod { // the Live still has the revisions of a lost store
			select {
			case <-before.changed:
			case <-ctx.Done():
			}
		}
		l.await(ctx, result.Revision)
		return version, nil
	}
	var newest kv.KV
	if found := result.Results[0].KVs; len(found) > 0 {
		newest = found[0]
	}
	l.await(ctx, newest.Mod) // so that a retry begins from the newer value
	return newest.Version, fmt.Errorf("%w: %q has version %d, not %d", ErrConflict, l.cfg.Name, newest.Version, expected)
}

// await waits until the Live has read a revision, is closed, or ctx is done.
func (l *Live[T]) await(ctx context.Context, revision uint64) {
	for s := l.snapshot(); s.read.Mod < revision && !errors.Is(s.err, errClosed); s = l.snapshot() {
		select {
		case <-s.changed:
		case <-ctx.Done():
			return
		}
	}
}

// History returns the kept versions, newest first. A version that this process rejects has an Err and no Value.
func (l *Live[T]) History(ctx context.Context) ([]Version[T], error) {
	span := l.historySpan()
	all, err := follow.Load(ctx, l.cfg.Client, span)
	if err != nil {
		return nil, fmt.Errorf("config: history of %q: %w", l.cfg.Name, err)
	}
	var history []Version[T]
	for _, stored := range slices.Backward(all.Keys) {
		if number, err := strconv.ParseUint(stored.Key[len(span.From):], 10, 64); err != nil {
			history = append(history, Version[T]{Err: fmt.Errorf("%w: key %q is not a version", ErrInvalid, stored.Key)})
		} else {
			history = append(history, l.decode(number, stored.Value))
		}
	}
	return history, nil
}

// Rollback stores the value of an earlier version as a new version. It works as [Live.Put] does, and may also return
// ErrNoVersion.
func (l *Live[T]) Rollback(ctx context.Context, to, expected uint64) (version uint64, err error) {
	stored, err := l.cfg.Client.Get(ctx, l.historyKey(to))
	if errors.Is(err, kv.ErrNotFound) {
		return 0, fmt.Errorf("%w: %d of %q; the last %d are kept", ErrNoVersion, to, l.cfg.Name, MaxVersions)
	}
	if err != nil {
		return 0, fmt.Errorf("config: roll %q back: %w", l.cfg.Name, err)
	}
	_, encoded, err := splitVersion(stored.Value)
	if err != nil {
		return 0, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return l.PutEncoded(ctx, encoded, expected)
}

func encodeVersion(at time.Time, encoded []byte) []byte {
	return wire.AppendBytes(wire.AppendVarint([]byte{format}, at.UnixMilli()), encoded)
}

func splitVersion(stored []byte) (at time.Time, encoded []byte, err error) {
	r := wire.NewReader(stored)
	if _, err := r.Format(format, "config version"); err != nil {
		return at, nil, err
	}
	return time.UnixMilli(r.Varint()), r.Bytes(), r.Done()
}

// decode decodes and validates a stored version, into a new value.
func (l *Live[T]) decode(number uint64, stored []byte) Version[T] {
	var value T
	at, encoded, err := splitVersion(stored)
	if err == nil {
		value, err = l.cfg.Codec.Decode(bytes.Clone(encoded)) // a Codec may work in place, and the watch or the Put needs the bytes
	}
	if err == nil && l.cfg.Validate != nil {
		// Otherwise one stored value could stop all readers, and stop them again at each restart.
		err = catch.Call(func() error { return l.cfg.Validate(value) })
	}
	if err != nil {
		return Version[T]{Number: number, Time: at, Err: fmt.Errorf("%w: version %d of %q: %w", ErrInvalid, number, l.cfg.Name, err)}
	}
	return Version[T]{Value: value, Number: number, Time: at}
}

func decodeStrictly[T any](encoded []byte) (value T, err error) {
	if string(bytes.TrimSpace(encoded)) == "null" { // tools print it for a missing value, and it would clear every field
		if zero, _ := json.Marshal(value); string(zero) != "null" {
			return value, fmt.Errorf("null is not a value of type %T", value)
		}
	}
	decoder := json.NewDecoder(bytes.NewReader(encoded))
	decoder.DisallowUnknownFields()
	if err = decoder.Decode(&value); err == nil && !json.Valid(encoded) {
		err = errors.New("text after the JSON value")
	}
	return value, err
}
