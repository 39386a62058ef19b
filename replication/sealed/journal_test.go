package sealed

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport/host"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func secret(number uint32) []byte { return fmt.Appendf(nil, "%032d", number) }

func with(numbers ...uint32) Config {
	secrets := map[uint32][]byte{}
	for _, n := range numbers {
		secrets[n] = secret(n)
	}
	return Config{Keys: must(NewKeys(secrets)), Owner: "a"}
}

// tape is a journal that deletes nothing by itself.
type tape struct {
	records  [][]byte
	released int
	err      error
}

func (t *tape) Replay(f func([]byte) error) (err error) {
	for i := 0; i < len(t.records) && err == nil; i++ {
		err = f(t.records[i])
	}
	return err
}

func (t *tape) Append(records ...[]byte) error {
	if t.err == nil {
		t.records = append(t.records, records...)
	}
	return t.err
}

func (t *tape) Keep(newest int) error {
	t.released = max(t.released, len(t.records)-newest)
	return t.err
}
func (t *tape) Close() error { return t.err }

// write appends one record for each letter.
func write(j *Journal, letters string) *Journal {
	return must(j, j.Append(bytes.Split([]byte(letters), nil)...))
}

func sealedAs(cfg Config, letters string) [][]byte {
	disk := new(tape)
	write(must(NewJournal(disk, cfg)), letters)
	return disk.records
}

func replay(cfg Config, records ...[]byte) (letters string, err error) {
	err = must(NewJournal(&tape{records: records}, cfg)).Replay(func(b []byte) error { letters += string(b); return nil })
	return letters, err
}

// openstack-experimental/keystone#1299. The operator destroys each key as soon as it may.
func TestKeysInUseOpenAllRecordsThatAreKept(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		disk, cfg, all, gone := new(tape), with(1), "", 0
		var keys []uint32 // the key of each record
		j := must(NewJournal(disk, cfg))
		t.Repeat(map[string]func(*rapid.T){
			"append": func(t *rapid.T) {
				letters := rapid.StringMatching(`[a-z]{0,3}`).Draw(t, "letters")
				write(j, letters)
				all, keys = all+letters, append(keys, slices.Repeat([]uint32{cfg.Keys.newest.Load()}, len(letters))...)
			},
			"keep":   func(t *rapid.T) { require.NoError(t, j.Keep(rapid.IntRange(0, 5).Draw(t, "newest"))) },
			"rotate": func(t *rapid.T) { n := cfg.Keys.newest.Load() + 1; require.NoError(t, cfg.Keys.Add(n, secret(n))) },
			"delete": func(t *rapid.T) {
				n := rapid.IntRange(0, disk.released).Draw(t, "records")
				disk.records, disk.released, gone = disk.records[n:], disk.released-n, gone+n
			},
			"restart": func(*rapid.T) { cfg = with(must(j.KeysInUse())...); j = must(NewJournal(disk, cfg)) },
			"": func(t *rapid.T) {
				used := must(j.KeysInUse())
				require.Subset(t, used, keys[gone+disk.released:])
				got, err := replay(with(used...), disk.records...)
				require.NoError(t, err)
				require.True(t, strings.HasSuffix(all, got) && len(got) >= len(disk.records)-disk.released, "%q of %q", got, all)
			},
		})
	})
}

// cockroachdb/cockroach#79066.
func TestANewKeyIsUsedAtOnce(t *testing.T) {
	disk, cfg := new(tape), with(1)
	j := write(must(NewJournal(disk, cfg)), "a")
	require.NoError(t, cfg.Keys.Add(2, secret(2)))
	write(j, "b")
	j = write(must(NewJournal(disk, with(1, 2, 3))), "c")
	for i, record := range disk.records {
		require.Equal(t, "abc"[i:i+1], must(replay(with(uint32(i+1)), record)))
	}
	require.Equal(t, Metrics{Key: 3, SealedBytes: 1, OpenedBytes: 2}, j.cfg.Keys.Metrics())
	for missing, cfg := range []Config{with(2, 3), with(1, 3), with(1, 2)} {
		_, err := replay(cfg, disk.records...)
		require.ErrorIs(t, err, ErrKey)
		require.ErrorContains(t, err, fmt.Sprint("under key ", missing+1))
		require.EqualValues(t, 1, cfg.Keys.Metrics().Failures)
	}

	require.NoError(t, j.Keep(2))
	require.Equal(t, []uint32{1, 2, 3}, must(j.KeysInUse()), "no record confirms the Keep")
	require.Equal(t, []uint32{1, 2, 3}, must(must(NewJournal(&tape{records: disk.records[1:]}, j.cfg)).KeysInUse()))
	require.Equal(t, []uint32{2, 3}, must(write(j, "d").KeysInUse()))
	require.Equal(t, "bcd", must(replay(with(2, 3), disk.records...)))
}

func TestNoNonceIsUsedTwiceUnderOneKey(t *testing.T) {
	disk, streams := new(tape), map[string]bool{}
	for range 20 {
		j := must(NewJournal(disk, with(1)))
		for i := range 4 {
			if j.last = (link{}); i == 2 { // the position alone must make the nonce unique
				j.position = sealBytes
			}
			require.NoError(t, j.Append(make([]byte, 16)))
			streams[string(disk.records[len(disk.records)-1][headerSize+nonceSize:][:16])] = true // zeros show the key stream
		}
		require.EqualValues(t, 2*(overhead+16), j.position, "a new seal has begun")
		disk.records = disk.records[:1] // a crash takes records back
	}
	require.Len(t, streams, 80)
}

func TestAChangedOrForeignRecordIsATypedError(t *testing.T) {
	r := sealedAs(with(1), "abc")
	for which := range r {
		for at := range r[which] {
			flipped := bytes.Clone(r[which])
			flipped[at] ^= 2
			for _, wrong := range [][]byte{flipped, r[which][:at]} {
				got, err := replay(with(1), slices.Replace(slices.Clone(r), which, which+1, wrong)...)
				require.ErrorAs(t, err, new(*Error))
				require.True(t, at < 2 || errors.Is(err, ErrDamaged), err)
				require.Equal(t, "abc"[:which], got)
			}
		}
	}
	for _, moved := range [][][]byte{{r[0], r[2]}, {r[1], r[0]}, {r[0], r[0]}, {r[0], sealedAs(with(1), "xy")[1]}} {
		_, err := replay(with(1), moved...)
		require.ErrorIs(t, err, ErrDamaged)
	}
	_, err := replay(with(1), r[0], sealedAs(Config{with(1).Keys, "b"}, "x")[0])
	require.Equal(t, &Error{"record 2", 1, ErrOwner}, err)
	_, err = replay(Config{must(NewKeys(map[uint32][]byte{1: secret(2)})), "a"}, r...)
	require.ErrorIs(t, err, ErrKey)
	_, err = replay(with(1), []byte{mark, format + 1})
	require.ErrorAs(t, err, new(*coterie.FormatError))
}

func TestAPlainJournalIsRejectedAndStaysAsItIs(t *testing.T) {
	disk := &tape{records: [][]byte{{1, 2}}}
	j := must(NewJournal(disk, with(1)))
	_, listing := j.KeysInUse()
	for _, err := range []error{listing, j.Append(nil), j.Keep(0), j.Replay(nil)} {
		require.ErrorIs(t, err, ErrPlain)
	}
	require.Equal(t, &tape{records: [][]byte{{1, 2}}}, disk)
}

func TestKeepAndErrorsReachTheJournalBelow(t *testing.T) {
	disk := new(tape)
	j := write(must(NewJournal(disk, with(1))), "abc")
	require.NoError(t, j.Keep(1))
	require.Equal(t, 2, disk.released)
	disk.err = assert.AnError
	for _, err := range []error{j.Append([]byte("x")), j.Keep(1), j.Close()} {
		require.Equal(t, assert.AnError, err)
	}
	disk.err = nil // as after a record that was too large
	require.Equal(t, assert.AnError, write(j, "d").Replay(func([]byte) error { return assert.AnError }))
	require.Equal(t, "abcd", must(replay(with(1), disk.records...)))
}

func TestWrongKeysAndConfigsAreErrors(t *testing.T) {
	for _, secrets := range []map[uint32][]byte{nil, {0: secret(1)}, {1: secret(1)[:16]}, {1: append(secret(1), '\n')}, {1: make([]byte, KeySize)}} {
		_, err := NewKeys(secrets)
		require.Error(t, err)
	}
	keys := with(2).Keys
	require.NoError(t, errors.Join(keys.Add(2, secret(2)), keys.Add(1, secret(1))))
	require.ErrorContains(t, keys.Add(2, secret(3)), "other bytes")
	require.EqualValues(t, 2, keys.Metrics().Key)
	require.NotContains(t, fmt.Sprintf("%+v", keys), "48 48")
	_, err := NewJournal(nil, Config{})
	require.Regexp(t, `(?s)is nil.*Config.Keys.*Config.Owner`, err)
	_, err = NewSnapshots(new(host.MemorySnapshots), Config{new(Keys), "a"})
	require.ErrorContains(t, err, "Config.Keys")
}

func TestFormat1StaysReadable(t *testing.T) {
	records := testkit.ReadGolden(t, "journal1.golden", slices.Concat(sealedAs(with(7), "ab")...))
	require.Equal(t, "ab", must(replay(with(7), records[:overhead+1], records[overhead+1:])))
	require.Equal(t, content(chunkSize+3), must(unseal(testkit.ReadGolden(t, "snapshot1.golden", stored(chunkSize+3)))))
}

// verifiable is a journal with the optional method.
type verifiable struct{ *tape }

func (v verifiable) Verify(context.Context) error { return v.err }

func TestVerifyAsksTheJournalBelow(t *testing.T) {
	require.ErrorIs(t, must(NewJournal(new(tape), with(1))).Verify(t.Context()), errors.ErrUnsupported)
	require.ErrorIs(t, must(NewJournal(verifiable{&tape{err: io.ErrNoProgress}}, with(1))).Verify(t.Context()), io.ErrNoProgress)
}

func FuzzOpen(f *testing.F) {
	f.Add(sealedAs(with(1), "a")[0])
	f.Add(stored(5))
	f.Fuzz(func(t *testing.T, b []byte) {
		letters, err := replay(with(1), b)
		require.True(t, err != nil && letters == "" || letters == "a")
		plain, err := unseal(b)
		require.True(t, err != nil && len(plain) == 0 || bytes.Equal(plain, content(5)))
	})
}
