package mq

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/wire"
)

func TestReasonIsCutBetweenCharactersOnlyBeforeTheLog(t *testing.T) {
	long := strings.Repeat("ä", maxString)
	decoded := func(b []byte) string {
		var r Retry
		(&codec{reading: true, in: wire.NewStream(b, nil)}).retry(&r)
		return r.Reason
	}
	var clipped, whole codec
	clipped.retry(&Retry{Reason: long})
	require.Equal(t, long[:maxString-1], decoded(clipped.out))

	whole.token(new(Delivery))
	number(&whole, &new(Retry).After)
	whole.string(&long)
	require.Equal(t, long[:maxString], decoded(whole.out), "release 7 applies such a command with this reason")
}
