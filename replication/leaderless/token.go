package leaderless

import (
	"encoding/binary"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie/internal/wire"
)

// A context records the writes of a key that a client has seen. It consists of the format byte, a checksum of 8 bytes
// over key and vector, and the vector, a clock.Vector. The checksum keeps the context of another key, or a damaged one,
// from discarding writes that the client has not seen.

// maxContext bounds the bytes of a context. It also bounds, roughly, the versions that a key may gain by contexts: a
// client can make up any.
const maxContext = 256 << 10

func encodeContext(key string, seen siblings) []byte {
	var room few
	b := make([]byte, 9, 64)
	b[0] = format
	b = seen.parts(&room).appendContext(b)
	binary.BigEndian.PutUint64(b[1:9], contextSum(key, b[9:]))
	return b
}

// decodeContext checks a context, and returns its vector; an empty one has seen nothing.
func decodeContext(key string, token []byte) (seen []byte, err error) {
	switch {
	case len(token) == 0:
		return nil, nil
	case len(token) > maxContext:
		return nil, fmt.Errorf("%d bytes, limit %d: %w", len(token), maxContext, ErrTooLarge)
	}
	head := wire.NewReader(token)
	f, err := head.Format(format, "leaderless context")
	if err != nil {
		return nil, err
	}
	if f == 0 || len(token) < 9 || binary.BigEndian.Uint64(token[1:9]) != contextSum(key, token[9:]) {
		return nil, ErrContext
	}
	if _, err := parseParts(nil, token[9:], true); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrContext, err)
	}
	return token[9:], nil
}

func contextSum(key string, vector []byte) uint64 {
	d := xxhash.New()
	_, _ = d.WriteString(key)
	_, _ = d.Write(vector)
	return d.Sum64()
}
