package swim_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/transport/sim"
)

// The member without a link to the owner hears of the metadata from a member that is still fetching it.
func TestLongMetadataGoesAroundACutLink(t *testing.T) {
	c := newCluster(t, 5, sim.Config{Seed: 3, Link: sim.Link{Latency: sim.Fixed(40 * time.Millisecond)}}, nil)
	c.until("all join", 30*time.Second, c.agree)
	owner, far := c.ids[2], c.ids[3]
	c.w.Cut(owner, far)
	c.w.Cut(far, owner)
	for version := range byte(5) {
		meta := bytes.Repeat([]byte{version}, 50_000)
		require.NoError(t, c.w.Do(owner, func(now time.Time, core coterie.Core) {
			require.NoError(t, core.(*swim.Core).Update(now, meta))
		}))
		c.until("the metadata arrives", 10*time.Second, func() bool {
			m, _ := c.core(far).Member(owner)
			return bytes.Equal(m.Meta, meta)
		})
	}
}
