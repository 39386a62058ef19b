package replica

import (
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func watchedMachine(text *strings.Builder) *Machine {
	return &Machine{watchdog: newWatchdog(slog.New(slog.NewTextHandler(text, nil)), "a")}
}

func emptyEntry(int) (int, error) { return 0, nil }

func TestWatchdogIgnoresALongBatchAndAnIdleMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var text strings.Builder
		m := watchedMachine(&text)
		require.NoError(t, m.Advance(1, 20, func(int) (int, error) {
			time.Sleep(stuckAfter - time.Second)
			return 0, nil
		}))
		time.Sleep(time.Hour)
		require.Empty(t, text.String())
		require.Zero(t, testing.AllocsPerRun(100, func() { _ = m.Advance(m.Index+1, 3, emptyEntry) }))
	})
}

func TestWatchdogCoversTheEndOfABatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var text strings.Builder
		m := watchedMachine(&text)
		m.EndBatch = func(uint64, []byte) error {
			time.Sleep(time.Minute)
			return nil
		}
		require.NoError(t, m.Advance(1, 3, emptyEntry))
		synctest.Wait()
		require.Contains(t, text.String(), "node=a index=3 duration=5s")
	})
}

type slowRestorer struct{ coterie.StateMachine }

func (slowRestorer) Restore(io.Reader) error {
	time.Sleep(time.Minute)
	return nil
}

func TestLongRestoreWithinAnEntryIsNoHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var text strings.Builder
		m := watchedMachine(&text)
		m.app = slowRestorer{}
		require.NoError(t, m.Advance(1, 1, func(int) (int, error) { return 0, m.Replace(nil) }))
		synctest.Wait()
		require.Empty(t, text.String())
	})
}
