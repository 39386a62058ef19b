package protocols

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/fakes"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func TestWholeGroupRestartsOnSlowLinks(t *testing.T) {
	testsize.Long(t)
	onValidated(t, withLog, "abcd", func(v validated) {
		require.NoError(v, v.put("x"))
		for _, m := range v.members {
			m.link = fakes.Delay(m.link, 150*time.Millisecond)
		}
		v.restart(1)
		require.NoError(v, v.put("y"))
		v.requireKeys("x", "y")
	})
}
