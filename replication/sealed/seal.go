package sealed

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"hash/crc32"
	"slices"

	"github.com/coterie-go/coterie/internal/wire"
)

// Each record and each snapshot begins with a header. The salt has 16 bytes, and the fields around it have 4 bytes each:
//
//	mark | format | key | oldest | salt | check of the key | check of the owner | CRC-32
//
// The last three fields only choose the error, so that nobody wipes a healthy disk because of a wrong key. AES-GCM authenticates
// the other fields, the owner and the purpose, because the derived key depends on them.
const (
	mark   = 0xe5 // no record of a protocol begins so; coterie.FormatError knows it
	format = 1

	checksAt   = 26
	headerSize = checksAt + 12
	nonceSize  = 12
	tagSize    = 16
)

// seal is a header with its derived key.
type seal struct {
	cipher.AEAD
	header []byte
	key    uint32
	oldest uint32 // in a journal: Keep has released all records under lower keys
}

// newSeal generates a salt. The purpose tells a journal from each snapshot.
func (c Config) newSeal(key, oldest uint32, purpose string) (seal, error) {
	salt := make([]byte, 16)
	_, _ = rand.Read(salt) // it never fails
	s := seal{key: key, oldest: oldest}
	s.header = append(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32([]byte{mark, format}, key), oldest), salt...)
	return c.derive(s, purpose)
}

// derive gives a seal its key, and the fields from checksAt on.
func (c Config) derive(s seal, purpose string) (seal, error) {
	secret, ok := c.Keys.all()[s.key]
	if !ok {
		return s, ErrKey
	}
	start, owner := s.header[:checksAt], sha256.Sum256([]byte(c.Owner))
	key, _ := hkdf.Expand(sha256.New, secret.root, string(start)+string(owner[:])+purpose, KeySize) // the lengths are valid
	s.header = slices.Concat(start, secret.check, owner[:4])
	s.header = binary.BigEndian.AppendUint32(s.header, crc32.ChecksumIEEE(s.header))
	block, err := aes.NewCipher(key)
	if err == nil {
		s.AEAD, err = cipher.NewGCM(block)
	}
	return s, err
}

// readSeal reads the header at the start of b. After ErrKey and ErrOwner the seal has the number of the key.
func (c Config) readSeal(b []byte, purpose string) (seal, error) {
	if len(b) > 0 && b[0] != mark {
		return seal{}, ErrPlain
	}
	r := wire.NewReader(b[min(len(b), 1):])
	if _, err := r.Format(format, "sealed data"); err != nil {
		return seal{}, err
	}
	if len(b) < headerSize || crc32.ChecksumIEEE(b[:headerSize-4]) != binary.BigEndian.Uint32(b[headerSize-4:]) {
		return seal{}, ErrDamaged
	}
	s, err := c.derive(seal{header: b, key: r.Uint32(), oldest: r.Uint32()}, purpose)
	switch {
	case err != nil:
	case !slices.Equal(s.header[:checksAt+4], b[:checksAt+4]):
		err = ErrKey
	case !slices.Equal(s.header, b[:headerSize]):
		err = ErrOwner
	}
	return s, err
}
