package primarybackup_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/primarybackup"
	"github.com/coterie-go/coterie/transport/host"
)

var twoNodes = primarybackup.View{Primary: "a", Backups: []coterie.NodeID{"b"}}

// strand returns a pair of which only the primary has restarted, a minute ago.
func strand(t *testing.T, cfg primarybackup.Config) *cluster {
	opinions := newDetector()
	cfg.Initial, cfg.Detector = twoNodes, opinions
	c := newCluster(t, cfg, "a", "b")
	time.Sleep(time.Second)
	c.stopAll()
	opinions.say("b", coterie.Dead)
	c.start("a")
	time.Sleep(time.Minute)
	return c
}

func (c *cluster) wipe(id coterie.NodeID) {
	c.journals[id], c.snapshots[id] = &host.MemoryJournal{}, &host.MemorySnapshots{}
}

func TestCallsWaitWithAStrandedPrimary(t *testing.T) {
	for name, test := range map[string]struct {
		end  func(*cluster)
		want error
	}{
		"the backup returns": {func(c *cluster) { c.start("b") }, nil},
		"Close":              {func(c *cluster) { c.stop("a") }, coterie.ErrClosed},
		"Seal":               {func(c *cluster) { _, _ = c.nodes["a"].Seal(within(time.Second), 2) }, coterie.ErrNotLeader},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := strand(t, primarybackup.Config{MaxPending: 3})
				defer c.stopAll()
				a, results := c.nodes["a"], make(chan error, 3)
				go func() { _, err := a.Propose(within(time.Hour), []byte("x")); results <- err }()
				go func() { _, err := a.Read(within(time.Hour), nil); results <- err }()
				go func() { results <- a.CompareStates(within(time.Hour)) }()
				time.Sleep(3 * time.Second)
				require.Empty(t, results)
				_, err := a.Read(within(time.Second), nil)
				require.ErrorIs(t, err, coterie.ErrOverloaded)

				test.end(c)
				time.Sleep(time.Second)
				require.Len(t, results, 3)
				for range 3 {
					require.ErrorIs(t, <-results, test.want)
				}
			})
		})
	}
}

func TestStrandedPrimaryFindsAnEmptyBackupThatKnowsNoView(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := strand(t, primarybackup.Config{})
		defer c.stopAll()
		c.wipe("b")
		c.cfg.Initial = primarybackup.View{}
		c.start("b")
		_, err := c.nodes["a"].Propose(within(200*time.Millisecond), []byte("x"))
		require.NoError(t, err)
	})
}

func TestStrandedPrimaryGoesOnInAViewWithoutItsBackups(t *testing.T) {
	for _, learners := range [][]coterie.NodeID{nil, {"c"}} {
		synctest.Test(t, func(t *testing.T) {
			c := strand(t, primarybackup.Config{})
			defer c.stopAll()
			a := c.nodes["a"]
			require.NoError(t, a.Install(within(time.Second), primarybackup.View{Epoch: 2, Primary: "a", Learners: learners}))
			_, err := a.Propose(within(time.Second), []byte("x"))
			require.NoError(t, err)
		})
	}
}

// The wiped primary leads in term 1.1 again. In Async it even applies its own writes.
func TestWipedPrimaryDropsTheEntriesThatItWroteAlone(t *testing.T) {
	for _, mode := range []primarybackup.Mode{primarybackup.Sync, primarybackup.Async} {
		for _, course := range []string{"meets the backup first", "restarts", "meets the new primary first", "is down meanwhile"} {
			t.Run(fmt.Sprint(mode, ", ", course), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					first := twoNodes
					first.Mode = mode
					c := newCluster(t, primarybackup.Config{Initial: first}, "a", "b")
					defer c.stopAll()
					write := func(command string) {
						for range 10 {
							_, _ = c.nodes["a"].Propose(within(100*time.Millisecond), []byte(command))
						}
						time.Sleep(time.Second)
					}
					write("k")
					c.stopAll()
					c.wipe("a")
					c.start("a")
					write("x")
					require.NoError(t, c.nodes["a"].Snapshot(within(time.Second)))
					if course == "is down meanwhile" {
						c.stop("a")
					}
					c.start("b")
					if course != "meets the new primary first" {
						time.Sleep(time.Second)
					}
					if course == "restarts" {
						c.stop("a")
						c.start("a")
					}
					second := primarybackup.View{Epoch: 2, Primary: "b", Backups: []coterie.NodeID{"a"}, Mode: mode}
					require.NoError(t, c.nodes["b"].Install(within(time.Second), second))
					if course == "is down meanwhile" {
						c.start("a")
					}
					time.Sleep(5 * time.Second)
					require.Equal(t, "kkkkkkkkkk", c.local("a"))
					c.stop("a")
					c.start("a")
					time.Sleep(5 * time.Second)
					require.Equal(t, "kkkkkkkkkk", c.local("a"))
				})
			})
		}
	}
}
