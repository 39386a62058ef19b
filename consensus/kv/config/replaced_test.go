package config

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/kv/internal/storetest"
	"github.com/coterie-go/coterie/membership"
)

// reader is a Live whose connection can lead to another store.
type reader struct {
	*Live[limits]
	*storetest.Faults
	log *storetest.Log
}

func newReader(t *testing.T, s *storetest.Store) reader {
	client, faults := s.Connect()
	log := new(storetest.Log)
	l, err := Open(t.Context(), Config[limits]{Client: client, Name: "limits", Log: log.Logger()})
	require.NoError(t, err)
	t.Cleanup(func() { l.Close() })
	synctest.Wait()
	return reader{l, faults, log}
}

// moveTo leads the reader to another store, at once or after an outage, and gives it time to notice.
func (r reader) moveTo(s *storetest.Store, outage bool) {
	if r.Cut.Store(outage); outage {
		time.Sleep(time.Minute)
	}
	r.Target.Store(s)
	r.Cut.Store(false)
	time.Sleep(5 * time.Second)
}

func otherWrites(t *testing.T, s *storetest.Store, count int) {
	for range count {
		_, err := s.Client.Put(t.Context(), "other", nil)
		require.NoError(t, err)
	}
}

func TestAReaderTakesTheValueOfAReplacedStore(t *testing.T) {
	for name, c := range map[string]struct {
		before, after int // writes of other keys in the new store
		outage        bool
	}{
		"behind": {0, 0, false}, "same revision": {2, 0, false}, "ahead": {0, 5, false}, "far ahead": {0, 50, false}, "outage": {0, 0, true},
	} {
		t.Run(name, func(t *testing.T) {
			withLive(t, func(t *testing.T, s *storetest.Store, l *Live[limits]) {
				otherWrites(t, s, 2)
				put(t, l, limits{1, 1})
				r, young := newReader(t, s), storetest.Start()
				t.Cleanup(young.Close)
				otherWrites(t, young, c.before)
				put(t, open(t, young.Client, limits.validate), limits{2, 2})
				otherWrites(t, young, c.after)
				r.moveTo(young, c.outage)
				require.Equal(t, limits{2, 2}, *r.Get())
				require.NoError(t, r.Err())
				require.Equal(t, 1, r.log.Count("level=WARN msg=\"kv: the store was replaced"))
			})
		})
	}
}

func TestAReaderKeepsItsValueAtAnEmptyStoreAndSaysSo(t *testing.T) {
	withLive(t, func(t *testing.T, s *storetest.Store, l *Live[limits]) {
		put(t, l, limits{1, 1})
		r, empty := newReader(t, s), storetest.Start()
		t.Cleanup(empty.Close)
		r.moveTo(empty, false)
		require.Equal(t, limits{1, 1}, *r.Get())
		require.ErrorIs(t, r.Err(), ErrNoVersion)
		status, err := empty.Client.Status(t.Context())
		require.NoError(t, err)
		require.Zero(t, status, "a reader writes nothing, so a backup can still be restored")
	})
}

func TestAReaderReturnsToTheValueOfABackup(t *testing.T) {
	for _, outage := range []bool{false, true} {
		withLive(t, func(t *testing.T, s *storetest.Store, l *Live[limits]) {
			put(t, l, limits{1, 1})
			restored := s.Backup()()
			t.Cleanup(restored.Close)
			put(t, l, limits{2, 2})
			r := newReader(t, s)
			r.moveTo(restored, outage)
			require.Equal(t, limits{1, 1}, *r.Get())
			require.NoError(t, r.Err())
			require.Equal(t, 1, r.log.Count("restored from a backup"))
		})
	}
}

func TestAnOutageIsNotLoggedAsAReplacedStore(t *testing.T) {
	withLive(t, func(t *testing.T, s *storetest.Store, l *Live[limits]) {
		put(t, l, limits{1, 1})
		r := newReader(t, s)
		otherWrites(t, s, 50)
		time.Sleep(time.Minute)
		r.moveTo(s, true)
		require.NoError(t, r.Err())
		require.Zero(t, r.log.Count("reading it again"))
	})
}

func TestPutWaitsForItsValueInAStoreThatWasJustReplaced(t *testing.T) {
	withLive(t, func(t *testing.T, s *storetest.Store, l *Live[limits]) {
		otherWrites(t, s, 2)
		put(t, l, limits{1, 1})
		r, empty := newReader(t, s), storetest.Start()
		t.Cleanup(empty.Close)
		r.Target.Store(empty)
		_, err := r.Put(t.Context(), limits{2, 2}, 0)
		require.NoError(t, err)
		require.Equal(t, limits{2, 2}, *r.Get())
	})
}

// A Codec that decrypts often does so in place.
func TestACodecMayOverwriteItsInput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, log := storetest.Start(), new(storetest.Log)
		defer s.Close()
		reversed := func(b []byte) []byte { slices.Reverse(b); return b }
		cfg := Config[string]{Client: s.Client, Name: "secret", Log: log.Logger(), Codec: membership.Codec[string]{
			Encode: func(value string) ([]byte, error) { return reversed([]byte(value)), nil },
			Decode: func(b []byte) (string, error) { return string(reversed(b)), nil },
		}}
		writer, err := Open(t.Context(), cfg)
		require.NoError(t, err)
		defer writer.Close()
		_, err = writer.Put(t.Context(), "abc", 0)
		require.NoError(t, err)
		reader, err := Open(t.Context(), cfg)
		require.NoError(t, err)
		defer reader.Close()
		time.Sleep(time.Second)
		require.Zero(t, log.Count("replaced"))
		require.Equal(t, "abc", *reader.Get())
	})
}
