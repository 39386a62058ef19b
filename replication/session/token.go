package session

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"hash/crc32"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// Token is the whole state of a session.
type Token []byte

// MaxTokenBytes is the longest token that [Open] accepts.
const MaxTokenBytes = 1 << 20

// A token is: format | checksum of Config.Name and the rest | fresh reads | position.
const format = 1

// String returns the token as text that is safe in a cookie, a header or a URL.
func (t Token) String() string { return base64.RawURLEncoding.EncodeToString(t) }

// ParseToken reverses [Token.String]. The error is [ErrToken].
func ParseToken(text string) (Token, error) {
	if err := checkSize(base64.RawURLEncoding.DecodedLen(len(text))); err != nil {
		return nil, err
	}
	token, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrToken, err)
	}
	return token, nil
}

func checkSize(size int) error {
	if size > MaxTokenBytes {
		return fmt.Errorf("%w: %w: %d bytes, the limit is %d", ErrToken, coterie.ErrTooLarge, size, MaxTokenBytes)
	}
	return nil
}

// Token returns the current state of the session. Send it back with each response to the user.
func (s *Session) Token() Token {
	body := []byte{byte(len(s.fresh))}
	for _, r := range s.fresh {
		body = wire.AppendVarint(wire.AppendUvarint(body, r.key), r.at)
	}
	body = append(body, s.position...)
	return append(wire.AppendUint32([]byte{format}, s.checksum(body)), body...)
}

func (s *Session) checksum(body []byte) uint32 {
	return crc32.Update(crc32.ChecksumIEEE([]byte(s.cfg.Name)), crc32.IEEETable, body)
}

func (s *Session) load(token Token) error {
	if err := checkSize(len(token)); err != nil || len(token) == 0 {
		return err
	}
	r := wire.NewReader(token)
	got, err := r.Format(format, "session token")
	if err != nil {
		return fmt.Errorf("%w: %w", ErrToken, err)
	}
	if sum := r.Uint32(); got != format || sum != s.checksum(token[len(token)-r.Len():]) {
		return fmt.Errorf("%w: it is damaged, or was not made with Config.Name %q", ErrToken, s.cfg.Name)
	}
	for range r.Int(maxFreshReads) {
		s.fresh = append(s.fresh, freshRead{r.Uvarint(), r.Varint()})
	}
	if s.position = bytes.Clone(r.Rest()); r.Err() != nil {
		return fmt.Errorf("%w: %w", ErrToken, r.Err())
	}
	return nil
}
