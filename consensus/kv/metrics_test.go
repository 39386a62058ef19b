package kv

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestMetricsShowTheFillAndTheRejections(t *testing.T) {
	l := newLog(t, Config{MaxBytes: 200})
	l.put("k", string(make([]byte, 85)))
	_, err := l.txn(Txn{Then: []Op{Put{Key: "second"}}})
	require.ErrorIs(t, err, ErrFull)
	lease := l.grant(time.Second)
	l.grant(time.Hour)
	l.now = l.now.Add(time.Minute)
	require.ErrorIs(t, l.renew(lease), ErrNoLease)

	m := l.s.Metrics()
	require.Positive(t, m.HistoryBytes)
	require.Equal(t, Metrics{
		Status: Status{Revision: 1, Keys: 1, Bytes: 150, Leases: 1}, MaxBytes: 200, Fill: 0.75, HistoryBytes: m.HistoryBytes,
		Commands: 5, Refused: 2, Full: 1, ExpiredLeases: 1,
	}, m)
}
