package kv

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit"
)

func (l *log) tickAfter(d time.Duration) (leases int) {
	l.now = l.now.Add(d)
	l.apply(nil)
	return l.s.Metrics().Leases
}

func newLogWithGrace(t *testing.T) *log {
	l := newLog(t, Config{LeaseGrace: 5 * time.Second})
	l.apply(l.s.Upgrade())
	require.Nil(t, l.s.Upgrade())
	return l
}

func TestGraceComesOnceBetweenTwoRenewals(t *testing.T) {
	l := newLogWithGrace(t)
	alive := l.grant(time.Minute)
	l.grant(time.Minute)
	l.grant(time.Second)
	require.Equal(t, 3, l.tickAfter(time.Hour))
	require.Equal(t, 2, l.tickAfter(time.Second), "no grace exceeds the TTL")
	require.NoError(t, l.renew(alive))

	var saved bytes.Buffer
	write, err := l.s.Snapshot()
	require.NoError(t, errors.Join(err, write(&saved)))
	testkit.EqualGolden(t, "snapshot-grace.golden", saved.Bytes())
	l.s = newLog(t, Config{}).s
	require.NoError(t, l.s.Restore(&saved))

	require.Equal(t, 1, l.tickAfter(time.Hour))
	require.NoError(t, l.renew(alive))
	require.Zero(t, l.tickAfter(time.Minute+outageAfter), "a working cluster gives no grace")
}

func TestOnlyTheLogSwitchesTheGrace(t *testing.T) {
	early, off := newLog(t, Config{LeaseGrace: time.Second}), newLogWithGrace(t)
	off.s.cfg.LeaseGrace = -1
	off.apply(off.s.Upgrade())
	for _, l := range []*log{early, off} {
		l.grant(time.Minute)
		require.Zero(t, l.tickAfter(time.Hour))
	}
	require.NoError(t, early.s.CheckSettle(early.s.Upgrade()))
	require.ErrorIs(t, off.s.CheckSettle(early.s.Upgrade()), ErrInvalid)
}
