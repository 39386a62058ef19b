package mq

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// Logs and snapshots of earlier releases have such declarations.
func TestStoredRetentionNeedsNoUnit(t *testing.T) {
	for _, d := range []Declaration{Queue{Name: "q", TTL: 3600, Lifetime: 3600}, Log{Name: "l", MaxAge: 3600}} {
		require.ErrorIs(t, d.Validate(), ErrInvalid)
		s, err := New(Config{})
		require.NoError(t, err)
		r := request{verb: verbDeclare, declaration: d}
		require.NoError(t, readResponse(s.Apply(coterie.Entry{Index: 1, Time: time.Unix(1, 0), Command: r.encode()}), nil))

		var snapshot bytes.Buffer
		write, err := s.Snapshot()
		require.NoError(t, err)
		require.NoError(t, write(&snapshot))
		require.NoError(t, s.Restore(&snapshot))
		require.Contains(t, s.state.resources, d.name())
	}
}
