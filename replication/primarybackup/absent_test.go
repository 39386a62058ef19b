package primarybackup_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/replication/primarybackup"
	"github.com/coterie-go/coterie/transport/host"
)

var semiSync = primarybackup.View{Primary: "a", Backups: []coterie.NodeID{"b", "c"}, Mode: primarybackup.SemiSync, Acks: 1}

// write has a node acknowledge 20 writes, and returns the state after them.
func (c *cluster) write(at coterie.NodeID) string {
	c.t.Helper()
	time.Sleep(5 * time.Second)
	for range 20 {
		_, err := c.nodes[at].Propose(within(5*time.Second), []byte("k"))
		require.NoError(c.t, err)
	}
	return strings.Repeat("k", 20)
}

func TestWipedPrimaryLosesNoWriteBesideAMemberThatNeverStarts(t *testing.T) {
	withLearner := twoNodes
	withLearner.Learners = []coterie.NodeID{"c"}
	for _, first := range []primarybackup.View{withLearner, semiSync} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, primarybackup.Config{Initial: first}, "a", "b")
			defer c.stopAll()
			want := c.write("a")
			c.stopAll()
			c.wipe("a")
			c.start("a")
			c.start("b")
			time.Sleep(time.Minute)
			_, err := c.nodes["a"].Read(within(time.Second), nil)
			require.ErrorIs(t, err, coterie.ErrNotLeader)

			second := twoNodes
			second.Epoch, second.Primary, second.Backups = 2, "b", []coterie.NodeID{"a"}
			require.NoError(t, c.nodes["b"].Install(within(time.Second), second))
			want += c.write("b")
			time.Sleep(time.Second)
			require.Equal(t, want, c.local("a"))
		})
	}
}

func TestPrimaryNamesABackupThatNeverStartsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var logged strings.Builder
		c := newCluster(t, primarybackup.Config{Initial: semiSync, Log: slog.New(slog.NewTextHandler(&logged, nil))}, "a", "b")
		time.Sleep(time.Hour)
		c.stopAll()
		require.Equal(t, 1, strings.Count(logged.String(), "level=WARN"))
		require.Contains(t, logged.String(), `Install a view without it" node=a backup=c`)
	})
}

// viewMaster is a Master that never fails.
type viewMaster struct{ views chan *primarybackup.Views }

func newViewMaster() viewMaster {
	m := viewMaster{make(chan *primarybackup.Views, 1)}
	m.views <- new(primarybackup.Views)
	return m
}

func (m viewMaster) Propose(_ context.Context, command []byte) ([]byte, error) {
	views := <-m.views
	defer func() { m.views <- views }()
	return views.Apply(coterie.Entry{Command: command}), nil
}

func (m viewMaster) Read(_ context.Context, query []byte) ([]byte, error) {
	views := <-m.views
	defer func() { m.views <- views }()
	return views.Query(query)
}

// The group has its identity, and c has never been fed. In SemiSync the failover needs the seal of c.
func TestBackupThatStartsAfterTheEndOfThePrimaryLetsAnotherTakeOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, opinions := semiSync, newDetector()
		first.MinBackups = 2
		c := newCluster(t, primarybackup.Config{Initial: first, Master: newViewMaster(), Detector: opinions}, "a", "b")
		defer c.stopAll()
		want := c.write("a")
		c.stop("a")
		opinions.say("a", coterie.Dead)
		c.wipe("c")
		c.start("c")
		want += c.write("b")
		time.Sleep(time.Second)
		require.Equal(t, want, c.local("c"))
	})
}

func TestBackupThatStartsLateAnswersARestartedPrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, primarybackup.Config{Initial: semiSync}, "a", "b")
		defer c.stopAll()
		want := c.write("a")
		c.stopAll()
		c.wipe("c")
		c.start("a")
		c.start("c")
		want += c.write("a")
		time.Sleep(time.Second)
		require.Equal(t, want, c.local("c"))
	})
}

func TestFirstPrimaryThatStartsLateFollowsItsSuccessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, primarybackup.Config{Initial: semiSync}, "b", "c")
		defer c.stopAll()
		second := semiSync
		second.Epoch, second.Primary, second.Backups = 2, "b", []coterie.NodeID{"a", "c"}
		require.NoError(t, c.nodes["b"].Install(within(time.Second), second))
		want := c.write("b")
		c.wipe("a")
		c.start("a")
		time.Sleep(5 * time.Second)
		require.Equal(t, want, c.local("a"))
	})
}

func TestCallNamesABackupThatIsTooOld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, primarybackup.Config{Initial: twoNodes}, "a")
		defer c.stopAll()
		time.Sleep(time.Second)
		link := c.network.Join("b")
		defer link.Close()
		var out coterie.Outbox
		ungated := greeting.New(greeting.Config{ID: "b", Peers: []coterie.NodeID{"a"}})
		ungated.Say(greeting.Directory{Incarnations: []greeting.ID{1}})
		ungated.Ready(time.Now(), &out)
		require.NoError(t, link.Send("a", out.Take().Send[0].Payload))
		_, err := c.nodes["a"].Propose(within(time.Second), []byte("x"))
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		require.ErrorAs(t, err, new(*greeting.TooOldError))
	})
}

func TestCommandThatCannotTravelIsRejectedAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := newCluster(t, primarybackup.Config{}).network.Join("a")
		defer link.Close()
		node, err := primarybackup.Start(primarybackup.Config{
			ID: "a", Initial: primarybackup.View{Primary: "a"}, MaxCommandBytes: 128 << 20, MaxPendingBytes: 256 << 20,
			Transport: link, Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots), StateMachine: &ledger{},
		})
		require.NoError(t, err)
		defer node.Close()
		synctest.Wait()
		_, err = node.Propose(t.Context(), make([]byte, 128<<20))
		require.ErrorIs(t, err, primarybackup.ErrTooLarge)
		_, err = node.Propose(t.Context(), []byte("short"))
		require.NoError(t, err)
	})
}
