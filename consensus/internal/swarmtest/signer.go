package swarmtest

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"slices"
)

// HashSigner is a keyring.Signer for tests of many seeds. Its signatures are hashes, which are quick and which anybody can forge.
type HashSigner struct{}

// Sign returns a hash of the public key and the text, as long as an Ed25519 signature.
func (HashSigner) Sign(key ed25519.PrivateKey, domain, text []byte) []byte {
	return hashSignature(key[ed25519.SeedSize:], domain, text)
}

// Verify accepts the results of Sign, and Ed25519 signatures.
func (HashSigner) Verify(key ed25519.PublicKey, domain, text, sig []byte) bool {
	return bytes.Equal(sig, hashSignature(key, domain, text)) || ed25519.Verify(key, slices.Concat(domain, text), sig)
}

func hashSignature(key, domain, text []byte) []byte {
	sum := sha256.Sum256(slices.Concat(domain, key, text))
	return append(sum[:], sum[:]...)
}
