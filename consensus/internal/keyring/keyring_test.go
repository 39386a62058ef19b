package keyring

import (
	"bytes"
	"crypto/ed25519"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
)

func testKeys() (map[coterie.NodeID]ed25519.PublicKey, map[coterie.NodeID]ed25519.PrivateKey) {
	public, private := map[coterie.NodeID]ed25519.PublicKey{}, map[coterie.NodeID]ed25519.PrivateKey{}
	for _, id := range []coterie.NodeID{"a", "b"} {
		private[id] = ed25519.NewKeyFromSeed(bytes.Repeat([]byte(id), ed25519.SeedSize))
		public[id] = private[id].Public().(ed25519.PublicKey)
	}
	return public, private
}

func TestCachedSignatureCountsOnlyForItsSignerTextAndGroup(t *testing.T) {
	public, private := testKeys()
	voters := map[coterie.NodeID]string{"a": "", "b": ""}
	g := NewGroup("p", "", voters, public)
	g.EnableCache()
	text := []byte("text")
	sig := g.Sign(private["a"], text)
	require.True(t, g.remembers(public["a"], text, sig))
	for range 2 {
		require.NoError(t, g.Verify(0, text, sig))
		require.Error(t, g.Verify(1, text, sig))
		require.Error(t, g.Verify(2, text, sig))
		require.Error(t, g.Verify(0, text[1:], append(sig[:64:64], text[0])))
		require.Error(t, g.Verify(0, text, swarmtest.HashSigner{}.Sign(private["a"], g.Domain[:], text)))
	}
	require.NoError(t, NewGroup("p", "", voters, public).Verify(0, text, sig))
	require.Error(t, NewGroup("q", "", voters, public).Verify(0, text, sig))
	require.Error(t, NewGroup("p", "copy", voters, public).Verify(0, text, sig))
}

// A signature that is no longer cached costs a hundred times as much.
func TestMostVotesOfAWindowStayCached(t *testing.T) {
	const window = 64
	public, private := testKeys()
	g := NewGroup("p", "", map[coterie.NodeID]string{"a": ""}, public)
	g.CacheVotes(window)
	var sigs [window][]byte
	for i := range sigs {
		sigs[i] = g.Sign(private["a"], []byte{byte(i)})
	}
	cached := 0
	for i, sig := range sigs {
		if g.remembers(public["a"], []byte{byte(i)}, sig) {
			cached++
		}
	}
	require.Greater(t, cached, window*3/4)

	long := make([]byte, 1000)
	sig := g.Sign(private["a"], long)
	require.NoError(t, g.Verify(0, long, sig))
	require.False(t, g.remembers(public["a"], long, sig))
}
