package embed

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime/debug"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/transport/rpc"
)

// delayedLink delays the messages that a node sends.
type delayedLink struct {
	coterie.Transport
	delay func(to id, payload []byte) time.Duration
}

func (l delayedLink) Send(to id, payload []byte) error {
	delay := l.delay(to, payload)
	if delay == 0 {
		return l.Transport.Send(to, payload)
	}
	payload = bytes.Clone(payload)
	time.AfterFunc(delay, func() { _ = l.Transport.Send(to, payload) })
	return nil
}

// delayedCluster starts three nodes, of which a leads.
func delayedCluster(t *testing.T, delay func(to id, payload []byte) time.Duration) *cluster {
	t.Helper()
	c := newCluster(t)
	c.change = func(cfg *Config) { cfg.Transport = delayedLink{cfg.Transport, delay} }
	require.NoError(t, c.start("abc", "abc").ready("abc").nodes["a"].HandOver(t.Context(), "a"))
	return c.ready("abc")
}

// longOnesToC lets c hear its leader, but delays a large entry for half a minute.
func longOnesToC(to id, payload []byte) time.Duration {
	if to == "c" && len(payload) > 5000 {
		return 30 * time.Second
	}
	return 0
}

// verdictsOfC delays each call of methodReady at c beyond its timeout.
func verdictsOfC(to id, payload []byte) time.Duration {
	if to == "c" && bytes.Contains(payload, []byte(methodReady)) {
		return time.Minute
	}
	return 0
}

func TestOverviewWarnsExactlyWhileAMemberIsNotReady(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := delayedCluster(t, longOnesToC)
		must(c.nodes["a"].KV().Put(t.Context(), "key", make([]byte, 10_000)))
		reason := c.nodes["c"].Ready(t.Context())
		require.ErrorContains(t, reason, "a read failed")

		var callers sync.WaitGroup
		for range 200 { // more than the calls that a node serves at a time
			callers.Go(func() {
				o := c.nodes["b"].Overview(t.Context())
				assert.Empty(t, o.Problem)
				if assert.Len(t, o.Warnings, 1) {
					assert.Contains(t, o.Warnings[0], "node c: embed: a read failed")
				}
				assert.Positive(t, o.Members[2].Lag)
			})
		}
		callers.Wait()
		require.Regexp(t, `(?s)Degraded.*node c: embed: a read failed`, newSite(t, c.nodes["a"].Handler()).ok("GET /", ""))
		own := c.nodes["c"].Overview(t.Context())
		require.Contains(t, own.Problem, "a read failed")
		require.Equal(t, own.Problem, own.Members[2].Problem)

		require.Empty(t, c.ready("abc").nodes["b"].Overview(t.Context()).Warnings)
	})
}

func TestOverviewDoesNotWarnOfDistantMembersUnderLoad(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := delayedCluster(t, func(id, []byte) time.Duration { return 150 * time.Millisecond })
		ctx, cancel := context.WithCancel(t.Context())
		var writers sync.WaitGroup
		defer writers.Wait()
		defer cancel()
		for range 8 {
			writers.Go(func() {
				for ctx.Err() == nil {
					_, _ = c.nodes["a"].KV().Put(ctx, "key", nil)
				}
			})
		}
		for _, name := range names("abcabc") {
			o := c.nodes[name].Overview(ctx)
			require.Empty(t, o.Problem)
			require.Empty(t, o.Warnings)
		}
	})
}

func TestASilentMemberTakesNoTimeFromTheOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := delayedCluster(t, longOnesToC)
		c.stop("c")
		ctx, cancel := context.WithTimeout(t.Context(), c.nodes["a"].cfg.ElectionTimeout)
		defer cancel()
		o := c.nodes["a"].Overview(ctx)
		require.Equal(t, []string{"node c: no answer"}, o.Warnings)
		require.Empty(t, o.Members[2].Version)
	})
}

func TestTheListOfMembersHasTheirVersions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("ab", "ab").ready("ab")
		o := parsed[Overview](newSite(t, c.nodes["a"].Handler()).ok("GET /v1/admin/members", ""))
		require.Equal(t, []string{ownVersion(), ownVersion()}, convert(o.Members, func(m Member) string { return m.Version }))
	})
}

func TestAMemberThatGivesNoVerdictIsNeitherReadyNorSilent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		member := delayedCluster(t, verdictsOfC).nodes["a"].Overview(t.Context()).Members[2]
		require.Contains(t, member.Problem, "has not confirmed that it is ready")
		require.Positive(t, member.Applied)
	})
}

func TestTheVersionIsThatOfThisModule(t *testing.T) {
	program := debug.Module{Path: "example.com/shop", Version: "v9.0.0"}
	other := &debug.Module{Path: "example.com/other", Version: "v8.0.0"}
	uses := func(replace *debug.Module) *debug.BuildInfo {
		return &debug.BuildInfo{Main: program, Deps: []*debug.Module{{Path: modulePath, Version: "v1.0.0", Replace: replace}, other}}
	}
	assert.Equal(t, "v1.2.0", versionIn(&debug.BuildInfo{Main: debug.Module{Path: modulePath, Version: "v1.2.0"}}))
	assert.Equal(t, "v1.0.0", versionIn(uses(nil)))
	assert.Equal(t, "v1.0.1", versionIn(uses(&debug.Module{Path: "example.com/fork", Version: "v1.0.1"})))
	assert.Equal(t, "(devel)", versionIn(uses(&debug.Module{Path: "../coterie"})))
	assert.Equal(t, "(devel)", versionIn(&debug.BuildInfo{Main: program}))
}

func TestANodeThatIsNotAMemberLearnsWhyItCannotCompact(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.change = func(cfg *Config) { cfg.Join = false }
		c.start("a", "a").ready("a").start("b", "ab")
		_, err := ask[string](t.Context(), c.nodes["b"], "a", methodCompact, change{})
		require.ErrorIs(t, err, rpc.ErrForbidden)
		require.ErrorContains(t, err, "only a member")
	})
}

func TestLeaderStaysReadyAndExportsItsDeadMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("abc", "abc").ready("abc")
		leader, follower := c.leader()
		c.stop(follower.cfg.ID)
		time.Sleep(2 * time.Minute)
		require.NoError(t, leader.Ready(soon(t)))
		o := leader.Overview(t.Context())
		assert.Empty(t, o.Problem)
		assert.Equal(t, []string{fmt.Sprintf("node %s: no answer", follower.cfg.ID)}, o.Warnings)
		shown := httptest.NewRecorder()
		leader.Handler().ServeHTTP(shown, httptest.NewRequest(http.MethodGet, "/metrics", nil))
		assert.Contains(t, shown.Body.String(), fmt.Sprintf("\nraft_peers_silent{peer=%q} 1\n", follower.cfg.ID))
	})
}

func TestNodeRemovedWhileDownNamesItsRemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("abc", "abc").ready("abc")
		c.stop("c")
		eventually(t, func() error { return c.nodes["a"].Remove(soon(t), "c") })
		time.Sleep(time.Minute)
		removed := c.start("c", "abc").nodes["c"]
		time.Sleep(30 * time.Second)
		require.ErrorIs(t, removed.Ready(soon(t)), raft.ErrRemoved)
		require.ErrorIs(t, removed.HandOver(t.Context(), ""), raft.ErrRemoved)
		problem := removed.Overview(t.Context()).Problem
		assert.Contains(t, problem, "was removed")
		assert.NotContains(t, problem, "majority")

		require.NoError(t, c.nodes["a"].Add(soon(t), "c", ""))
		c.ready("abc")
	})
}
