package config

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/kv/internal/storetest"
	"github.com/coterie-go/coterie/internal/testkit"
)

type limits struct{ Low, High int }

func (l limits) validate() error {
	if l.Low > l.High {
		return errors.New("low is above high")
	}
	return nil
}

func open[T any](t *testing.T, client *kv.Client, validate func(T) error) *Live[T] {
	l, err := Open(t.Context(), Config[T]{Client: client, Name: "limits", Validate: validate})
	require.NoError(t, err)
	t.Cleanup(func() { l.Close() })
	return l
}

func withLive(t *testing.T, test func(t *testing.T, s *storetest.Store, l *Live[limits])) {
	synctest.Test(t, func(t *testing.T) {
		s := storetest.Start()
		t.Cleanup(s.Close)
		test(t, s, open(t, s.Client, limits.validate))
	})
}

func put[T any](t *testing.T, l *Live[T], value T) {
	_, err := l.Put(t.Context(), value, l.Current().Number)
	require.NoError(t, err)
	require.Equal(t, value, *l.Get())
	synctest.Wait()
}

func TestPutRejectsAValueThatDoesNotDecodeOrValidate(t *testing.T) {
	withLive(t, func(t *testing.T, _ *storetest.Store, l *Live[limits]) {
		for _, text := range []string{``, `{"Low":1}`, `{"Low":"x"}`, `{"Lwo":1}`, `{} {}`, "null\n"} {
			_, err := l.PutEncoded(t.Context(), []byte(text), 0)
			require.ErrorIs(t, err, ErrInvalid, text)
		}
		largest := "{}" + strings.Repeat(" ", MaxBytes-2)
		_, err := l.PutEncoded(t.Context(), []byte(largest+" "), 0)
		require.ErrorIs(t, err, coterie.ErrTooLarge)
		for _, want := range []error{nil, ErrConflict} {
			version, err := l.PutEncoded(t.Context(), []byte(largest), 0)
			require.ErrorIs(t, err, want)
			require.EqualValues(t, 1, version)
		}
	})
}

func TestAnOlderReaderKeepsTheLastGoodValueAndReportsTheError(t *testing.T) {
	withLive(t, func(t *testing.T, s *storetest.Store, l *Live[limits]) {
		put(t, l, limits{1, 2})
		newer := open[map[string]int](t, s.Client, nil)
		for _, value := range []map[string]int{{"High": 9, "Burst": 3}, {"Low": 9}} {
			put(t, newer, value)
			for _, reader := range []*Live[limits]{l, open(t, s.Client, limits.validate)} {
				require.Equal(t, limits{1, 2}, *reader.Get())
				require.ErrorIs(t, reader.Err(), ErrInvalid)
			}
		}
		_, err := Open(t.Context(), Config[string]{Client: s.Client, Name: "limits"})
		require.ErrorIs(t, err, ErrInvalid)
		_, err = l.Rollback(t.Context(), 1, 3)
		require.NoError(t, err)
		require.NoError(t, l.Err())
	})
}

func TestPanicOfValidateRejectsTheValueAlsoAtARestart(t *testing.T) {
	withLive(t, func(t *testing.T, s *storetest.Store, writer *Live[limits]) {
		var log testkit.Log
		var running atomic.Pointer[Live[limits]]
		cfg := Config[limits]{Client: s.Client, Name: "limits", Log: log.Logger(), Validate: func(v limits) error {
			if l := running.Load(); l != nil {
				_, _, _ = l.Get(), l.Current(), l.Err()
			}
			_ = v.High / v.Low
			return nil
		}}
		start := func() *Live[limits] {
			l, err := Open(t.Context(), cfg)
			require.NoError(t, err)
			t.Cleanup(func() { l.Close() })
			return l
		}
		put(t, writer, limits{1, 2})
		running.Store(start())
		put(t, writer, limits{0, 2})
		require.Regexp(t, "last good value stays.*divide by zero.*live_test.go", log.String())
		for _, reader := range []*Live[limits]{running.Load(), start()} {
			require.Equal(t, limits{1, 2}, *reader.Get())
			require.ErrorIs(t, reader.Err(), ErrInvalid)
			_, err := reader.Put(t.Context(), limits{0, 3}, 2)
			require.ErrorIs(t, err, ErrInvalid)
		}
		put(t, writer, limits{2, 4})
		require.Equal(t, limits{2, 4}, *running.Load().Get())
	})
}

// spf13/viper#174.
func TestReadersSeeWholeValuesAndWritersLoseNoChange(t *testing.T) {
	withLive(t, func(t *testing.T, _ *storetest.Store, l *Live[limits]) {
		first := l.Get()
		var wg sync.WaitGroup
		for range 10 {
			wg.Go(func() {
				for err := ErrConflict; errors.Is(err, ErrConflict); {
					seen, v := l.Get(), l.Current()
					_, err = l.Put(t.Context(), limits{v.Value.Low + 1, v.Value.High + 1}, v.Number)
					assert.Equal(t, seen.Low, seen.High)
				}
			})
		}
		wg.Wait()
		require.Equal(t, limits{10, 10}, *l.Get())
		require.Zero(t, *first)
	})
}

func TestTheLastHundredVersionsSurviveCompaction(t *testing.T) {
	withLive(t, func(t *testing.T, _ *storetest.Store, l *Live[limits]) {
		for i := 1; i <= 105; i++ {
			put(t, l, limits{High: i})
		}
		history, err := l.History(t.Context())
		require.NoError(t, err)
		require.Len(t, history, 100)
		require.Equal(t, l.Current(), history[0])
		_, err = l.Rollback(t.Context(), 5, 105)
		require.ErrorIs(t, err, ErrNoVersion)
		_, err = l.Rollback(t.Context(), 6, 105)
		require.NoError(t, err)
		require.Equal(t, 6, l.Get().High)
	})
}

func TestAReaderKeepsItsValueThroughAnOutageAndADeletion(t *testing.T) {
	withLive(t, func(t *testing.T, s *storetest.Store, l *Live[limits]) {
		put(t, l, limits{1, 1})
		client, faults := s.Connect()
		reader := open(t, client, limits.validate)
		steps := []struct {
			value int
			err   error
			next  func()
		}{
			{1, nil, func() { faults.Cut.Store(true); put(t, l, limits{2, 2}) }},
			{1, coterie.ErrNoQuorum, func() { faults.Cut.Store(false) }},
			{2, nil, func() { s.Client.Delete(t.Context(), kv.Key("config/limits")) }},
			{2, ErrNoVersion, func() { l.Put(t.Context(), limits{3, 3}, 0) }},
			{3, nil, func() { reader.Close() }},
			{3, coterie.ErrClosed, func() {}},
		}
		for v, err := range reader.Watch(t.Context()) {
			require.ErrorIs(t, err, steps[0].err)
			require.Equal(t, steps[0].value, v.Value.Low)
			steps[0].next()
			steps = steps[1:]
		}
		require.Empty(t, steps)
	})
}

func TestGoldenFormat(t *testing.T) {
	golden, err := os.ReadFile("testdata/version.hex")
	require.NoError(t, err)
	require.Equal(t, string(golden), fmt.Sprintf("%x\n", encodeVersion(time.UnixMilli(5), []byte("{}"))))
	_, _, err = splitVersion([]byte{2})
	require.ErrorAs(t, err, new(*coterie.FormatError))
}

func FuzzDecode(f *testing.F) {
	f.Add(encodeVersion(time.UnixMilli(5), []byte(`{"Low":1,"High":2}`)))
	l := &Live[limits]{cfg: Config[limits]{Validate: limits.validate}}
	l.cfg.Codec.Decode = decodeStrictly[limits]
	f.Fuzz(func(t *testing.T, stored []byte) { require.NoError(t, l.decode(1, stored).Value.validate()) })
}
