package protocols

import (
	"context"
	"errors"
	"io"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
)

func (g *group) content(m *member, name string) string {
	g.Helper()
	r, err := m.files.Open(name)
	require.NoError(g, err)
	content, err := io.ReadAll(r)
	require.NoError(g, err)
	return string(content)
}

func TestDirectoryWithOtherSettingsIsRejected(t *testing.T) {
	onEach(t, trusting+" "+byzantine, "a", func(g *group) {
		for i, version := range []string{"", "1", "", "1"} { // the directory is adopted; a machine without the setting is never rejected
			a := g.start("a", &tally{version: version})
			g.write(a, 1)
			require.Equal(g, strconv.Itoa(i+1), g.read(a))
			time.Sleep(time.Second)
			require.NoError(g, a.Close())
		}
		a := g.members["a"]
		err := g.tryStart("a", &tally{version: "2"})
		require.ErrorContains(g, err, "Version is 2, but the log in this directory was applied with 1")
		require.ErrorContains(g, err, `remove the file "settings"`)
		require.Equal(g, "\x01\x01\x07Version\x011", g.content(a, "settings"))

		require.NoError(g, a.files.Remove("settings"))
		require.Equal(g, "4", g.read(g.start("a", &tally{version: "2"})))
		require.NoError(g, a.Close())
		require.ErrorContains(g, g.tryStart("a", &tally{version: "1"}), "applied with 2")
	})
}

func TestUnreadableSettingsAreRejected(t *testing.T) {
	onEach(t, "raft", "a", func(g *group) {
		for content, cause := range map[string]string{"": "malformed", "\x01\x01\x07Vers": "malformed", "\x02": "format"} {
			w, err := g.member("a").files.Create("settings")
			require.NoError(g, err)
			_, err = io.WriteString(w, content)
			require.NoError(g, errors.Join(err, w.Close()))
			require.ErrorContains(g, g.tryStart("a", &tally{version: "1"}), cause)
		}
	})
}

// The procedure of consensus.Setter. The old rule rejects the key "b", and the new rule rejects the key "a".
func TestPlannedChangeOfValidate(t *testing.T) {
	onEach(t, "raft chain pbft", "abcd", func(g *group) {
		start := func(version int) *kv.Client {
			for _, id := range g.InitialMembers {
				store, err := kv.New(kv.Config{ValidateVersion: version, Validate: func(before, _ kv.View, changes []kv.Event) error {
					forbidden := "b"
					if _, switched := before.Get("rules/2"); switched && version == 2 {
						forbidden = "a"
					}
					if changes[0].KV.Key == forbidden {
						return errBad
					}
					return nil
				}})
				require.NoError(g, err)
				g.start(id, store)
			}
			time.Sleep(5 * time.Second)
			leader := g.members["a"].node.(coterie.Replica).Status().Leader
			client, err := kv.NewClient(kv.ClientConfig{Replica: g.members[leader].node.(coterie.Replica)})
			require.NoError(g, err)
			g.Cleanup(func() { _ = client.Close(g.Context()) })
			return client
		}
		put := func(c *kv.Client, key string) error {
			_, err := c.Put(g.Context(), key, nil)
			return err
		}
		c := start(1)
		require.NoError(g, put(c, "a"))
		require.ErrorIs(g, put(c, "b"), kv.ErrInvalid)
		for _, m := range g.members {
			require.NoError(g, errors.Join(m.Close(), m.files.Remove("settings")))
		}
		c = start(2)
		require.NoError(g, put(c, "rules/2"))
		found, _, err := c.Range(g.Context(), kv.Get{Span: kv.Prefix("")})
		require.NoError(g, err)
		require.Equal(g, "a rules/2", found.KVs[0].Key+" "+found.KVs[1].Key)
		require.ErrorIs(g, put(c, "a"), kv.ErrInvalid)
		require.NoError(g, put(c, "b"))
	})
}

func TestNewByzantineReplicaWithOtherSettingsIsRejected(t *testing.T) {
	onEach(t, byzantine, "abcd", func(g *group) {
		for id, version := range map[coterie.NodeID]string{"a": "1", "b": "1", "c": "1", "d": "2"} {
			g.start(id, &tally{version: version})
		}
		a, d := g.members["a"], g.members["d"]
		time.Sleep(2 * time.Second)
		g.write(a, 2)
		for _, call := range []func(context.Context, []byte) ([]byte, error){d.Read, d.Propose} {
			_, err := patiently(call, "x")
			require.ErrorContains(g, err, `Version is "2" on d, but "1" on a`)
		}
		require.Contains(g, a.log.String(), "peer=d")
		require.NoError(g, d.Close())
		require.Equal(g, "2", g.read(g.start("d", &tally{version: "1"})), "its directory has no trace of the mistake")
	})
}

// The replicas are restarted one by one with a lower limit. The odd replica "a" leads at first.
func TestByzantineLimitsFollowAQuorum(t *testing.T) {
	onEach(t, byzantine, "abcd", func(g *group) {
		restart := func(id coterie.NodeID, maxBytes int64) {
			if m := g.members[id]; m != nil {
				require.NoError(g, m.Close())
			}
			store, err := kv.New(kv.Config{MaxBytes: maxBytes})
			require.NoError(g, err)
			g.start(id, store)
		}
		put := func(id coterie.NodeID, key string) error {
			client, err := kv.NewClient(kv.ClientConfig{Replica: struct{ coterie.Replica }{g.members[id].node.(coterie.Replica)}})
			require.NoError(g, err)
			_, err = client.Put(g.Context(), key, make([]byte, 1000))
			return errors.Join(err, client.Close(g.Context()))
		}
		for id, maxBytes := range map[coterie.NodeID]int64{"a": 100, "b": 0, "c": 0, "d": 0} {
			restart(id, maxBytes)
		}
		time.Sleep(8 * time.Second)
		require.NoError(g, put("a", "1"))
		restart("b", 100)
		time.Sleep(4 * time.Second)
		require.NoError(g, put("b", "2"), "two replicas neither set the limit, nor block themselves by proposing it")
		restart("c", 100)
		time.Sleep(8 * time.Second)
		require.ErrorIs(g, put("d", "3"), kv.ErrFull)
	})
}
