package signed

import (
	"bytes"
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/keyring"
	"github.com/coterie-go/coterie/internal/replica"
)

// configured is a state machine with a setting and a limit.
type configured struct {
	coterie.StateMachine
	version, limit string
}

func (m configured) Settings() map[string]string { return map[string]string{"Version": m.version} }
func (m configured) Settle() []byte              { return []byte(m.limit) }
func (configured) CheckSettle([]byte) error      { return nil }

// announcers is a group of four replicas. A nil replica is silent.
type announcers struct {
	testing.TB
	group   *keyring.Group
	all     [4]*Terms
	now     time.Time
	starts  uint64
	toFirst [4][]byte // the last announcement of each replica to the replica 0
	behind  []byte    // an attacker repeats it behind each message of the replica 1 to the replica 0
}

func keyOf(i int) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{byte(i)}, ed25519.SeedSize))
}

func newAnnouncers(tb testing.TB) *announcers {
	tb.Helper()
	voters, keys := map[coterie.NodeID]string{}, map[coterie.NodeID]ed25519.PublicKey{}
	for i, id := range []coterie.NodeID{"a", "b", "c", "d"} {
		voters[id], keys[id] = "", keyOf(i).Public().(ed25519.PublicKey)
	}
	return &announcers{TB: tb, group: keyring.NewGroup("test", "", voters, keys), now: time.Unix(1000, 0)}
}

func (g *announcers) start(version, limit string, replicas ...int) {
	for _, i := range replicas {
		g.starts++
		g.all[i] = NewTerms(g.group, i, keyOf(i), configured{nil, version, limit}, new(coterie.Outbox), bytes.Clone)
		g.all[i].Start(g.starts)
	}
}

func (g *announcers) run(seconds int) {
	for range 4 * seconds {
		g.now = g.now.Add(time.Second / 4)
		for from, sender := range g.all {
			if sender == nil {
				continue
			}
			sender.Ready(g.now)
			for _, e := range slices.Clone(sender.out.Take().Send) {
				if to := slices.Index(g.group.IDs, e.To); g.all[to] != nil {
					require.NoError(g, g.all[to].Step(g.now, from, e.Payload, 0))
				}
				if e.To == "a" {
					g.toFirst[from] = e.Payload
				}
				if e.To == "a" && from == 1 && g.behind != nil {
					require.NoError(g, g.all[0].Step(g.now, from, g.behind, 0))
				}
			}
		}
	}
}

func TestConsentNeedsAllReplicasAtOnceAndAnEqualQuorum(t *testing.T) {
	g := newAnnouncers(t)
	expect := func(seconds int, want replica.Consent, why string) {
		g.run(seconds)
		require.Equal(t, want, g.all[0].consent, why)
	}
	g.start("1", "x", 0, 1, 2)
	expect(5, false, "d is silent")
	g.all[2] = nil
	g.start("1", "x", 3)
	for range 4 {
		expect(1, false, "c has stopped as d started")
	}
	g.start("1", "y", 2)
	expect(3, true, "a quorum has the limit")
	require.False(t, bool(g.all[2].consent))
	g.start("1", "y", 3)
	expect(2, false, "two replicas have the limit")
}

// At each moment one replica is down, although each replica is heard within termsLifetime.
func TestQuickRestartsEndNoUpgrade(t *testing.T) {
	g := newAnnouncers(t)
	g.start("1", "x", 0, 1, 2)
	g.run(2)
	for range 3 {
		for _, step := range [][2]int{{2, 3}, {1, 2}, {3, 1}} {
			g.all[step[0]] = nil
			g.start("1", "x", step[1])
			g.run(1)
			require.False(t, g.all[0].unanimous || bool(g.all[0].consent))
		}
	}
}

func TestOnlyMoreThanFReplicasCauseARejection(t *testing.T) {
	g := newAnnouncers(t)
	g.start("1", "x", 0, 1, 2)
	g.start("2", "x", 3)
	g.run(2)
	require.NoError(t, g.all[0].Refusal())
	require.ErrorContains(t, g.all[3].Refusal(), `Version is "2" on d, but "1" on a`)
	require.ErrorContains(t, CheckAnnouncement(g.group, 1, g.toFirst[3]), "not the signature of b")

	g.start("2", "x", 2)
	g.run(2)
	require.Error(t, g.all[0].Refusal())
	old := g.toFirst
	g.start("1", "x", 2)
	g.run(2)
	require.NoError(t, g.all[0].Refusal(), "the rejection ends with its cause")

	g.start("1", "x", 0)
	for _, from := range []int{2, 3} {
		require.NoError(t, g.all[0].Step(g.now, from, old[from], 0))
	}
	require.NoError(t, g.all[0].Refusal(), "announcements to an earlier incarnation do not count")
}

func TestOldAnnouncementsOfAPeerDoNotCount(t *testing.T) {
	g := newAnnouncers(t)
	g.start("1", "x", 0, 1, 2, 3)
	g.run(2)
	g.start("2", "x", 2, 3)
	g.run(2)
	old := g.toFirst
	g.start("1", "x", 2, 3)
	g.run(2)
	for _, from := range []int{2, 3} {
		require.NoError(t, g.all[0].Step(g.now, from, old[from], 0))
	}
	require.NoError(t, g.all[0].Refusal())
	g.start("2", "x", 2, 3)
	g.run(2)
	require.Error(t, g.all[0].Refusal(), "the next incarnations are heard")
}

func TestOldAnnouncementDoesNotDisplaceTheResponseToANewOne(t *testing.T) {
	g := newAnnouncers(t)
	g.start("1", "x", 0, 1)
	g.run(1)
	g.behind = g.toFirst[1]
	g.start("1", "x", 1, 0)
	g.run(2)
	require.Equal(t, g.all[0].own.incarnation, g.all[1].peers[0].said.incarnation)
	require.Equal(t, g.all[1].own.incarnation, g.all[0].peers[1].said.incarnation)
}

func TestLimitsOfSessionsNeedTheSignaturesOfAQuorum(t *testing.T) {
	g := newAnnouncers(t)
	g.start("1", "x", 0, 1, 2, 3)
	for i, limit := range []int{7, 1, 7, 7} {
		g.all[i].Run(consensus.Config{MaxSessions: limit}, false, rand.NewPCG(1, uint64(i)))
		g.all[i].Start(1)
	}
	g.run(3)
	require.Nil(t, g.all[1].Due(1000))
	require.Nil(t, g.all[2].Due(100))
	command := g.all[0].Due(1000)
	require.Nil(t, g.all[0].Due(1000))
	require.NoError(t, errors.Join(consensus.CheckCommand(command), checkSessions(g.group, command)))
	const part = 1 + ed25519.SignatureSize
	two := command[:len(command)-part]
	require.Error(t, checkSessions(g.group, two))
	require.Error(t, checkSessions(g.group, slices.Concat(two, two[len(two)-part:])), "one replica has signed twice")
	require.Error(t, checkSessions(g.group, slices.Concat(two, []byte{9}, command[len(two)+1:])), "no such replica")
	command[limitsAt]++
	require.Error(t, checkSessions(g.group, command))
}

func FuzzAnnouncement(f *testing.F) {
	g := newAnnouncers(f)
	g.start("1", "x", 0, 1)
	g.run(1)
	valid := g.toFirst[1]
	require.Equal(f, "0100"+"0000000000000002"+"0000000000000005"+"0000000100000002"+"0000000100000001"+"0000000000000000"+
		"202d711642b726b04401627ca9fbac32f5c8530fb1903cc4db02258717921a4881"+"0000"+"01"+"0756657273696f6e"+"0131"+"00",
		hex.EncodeToString(valid[:len(valid)-ed25519.SignatureSize]), "the format is fixed")
	f.Add(valid)
	f.Add(valid[1:])
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, data []byte) {
		require.Equal(t, bytes.Equal(data, valid), CheckAnnouncement(g.group, 1, data) == nil)
	})
}
