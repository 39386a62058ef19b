package consensus

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestFailedReceiptOfASnapshotIsLoggedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		r := newRig(t, Config{Log: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))})
		r.store.mu.Lock()
		r.store.fail = errors.New("no space left on device")
		r.store.mu.Unlock()
		for i := range int64(100) {
			r.emit(t, WriteChunk{Snapshot: Snapshot{Name: "s", Size: 7}, Offset: i % 7, Data: []byte("x")})
			time.Sleep(time.Second)
		}
		r.stop(t)
		require.Equal(t, 1, strings.Count(log.String(), "level=WARN"))
		require.Equal(t, 1, strings.Count(log.String(), "no space left"))
	})
}
