package notice_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/notice"
)

func setDefault(t *testing.T, level slog.Level) *strings.Builder {
	previous := slog.Default()
	t.Cleanup(func() { slog.SetDefault(previous) })
	text := new(strings.Builder)
	slog.SetDefault(slog.New(slog.NewTextHandler(text, &slog.HandlerOptions{Level: level})))
	return text
}

func TestDefaultLogPassesWarningsToTheCurrentDefault(t *testing.T) {
	log := notice.Log(nil).With("node", "a").WithGroup("peer")
	text := setDefault(t, slog.LevelDebug)
	log.Info("started")
	log.Warn("lost", "id", "b")
	require.NotContains(t, text.String(), "started")
	require.Contains(t, text.String(), "level=WARN msg=lost node=a peer.id=b")
}

func TestDefaultLogObeysAHigherLevel(t *testing.T) {
	text := setDefault(t, slog.LevelError)
	notice.Log(nil).Warn("lost")
	notice.Log(nil).Error("stopped")
	require.NotContains(t, text.String(), "lost")
	require.Contains(t, text.String(), "stopped")
}

func TestConfiguredLogStays(t *testing.T) {
	silent := slog.New(slog.DiscardHandler)
	require.Same(t, silent, notice.Log(silent))
}
