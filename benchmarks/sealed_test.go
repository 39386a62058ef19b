package benchmarks

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"io"
	"testing"

	"github.com/minio/sio"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/workload/walload"
	"github.com/coterie-go/coterie/replication/sealed"
)

// sealedSink is a journal and snapshots that store nothing.
type sealedSink struct {
	coterie.Journal
	coterie.Snapshots
}

func (*sealedSink) Replay(func([]byte) error) error         { return nil }
func (*sealedSink) Append(...[]byte) error                  { return nil }
func (*sealedSink) Write(b []byte) (int, error)             { return len(b), nil }
func (*sealedSink) Close() error                            { return nil }
func (s *sealedSink) Create(string) (io.WriteCloser, error) { return s, nil }

// BenchmarkSealed encrypts a record of 256 bytes and a snapshot of 1 MiB with AES-256-GCM. Only the synced record goes to a disk.
func BenchmarkSealed(b *testing.B) {
	key, record, snapshot, sink := bytes.Repeat([]byte{1}, sealed.KeySize), make([]byte, 256), make([]byte, 1<<20), new(sealedSink)
	cfg := sealed.Config{Keys: orPanic(sealed.NewKeys(map[uint32][]byte{1: key})), Owner: "a"}
	appending := func(j coterie.Journal) func() {
		batch := [][]byte{record}
		return func() { orPanic(0, j.Append(batch...)) }
	}
	gcm, nonce, out := orPanic(cipher.NewGCM(orPanic(aes.NewCipher(key)))), make([]byte, 12), make([]byte, 0, 512)
	sideBySide(b, "op=record", "aes-gcm", 10_000, appending(orPanic(sealed.NewJournal(sink, cfg))), func() { gcm.Seal(out, nonce, record, nil) })
	sideBySide(b, "op=synced-record", "unwrapped", 10,
		appending(orPanic(sealed.NewJournal(walload.WAL(b, b.TempDir(), false), cfg))), appending(walload.WAL(b, b.TempDir(), false)))

	write := func(w io.WriteCloser, err error) { orPanic(orPanic(orPanic(w, err).Write(snapshot)), w.Close()) }
	snapshots := orPanic(sealed.NewSnapshots(sink, cfg))
	sideBySide(b, "op=snapshot", "sio", 5, func() { write(snapshots.Create("s")) },
		func() { write(sio.EncryptWriter(sink, sio.Config{Key: key, CipherSuites: []byte{sio.AES_256_GCM}})) })
}
