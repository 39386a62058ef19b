package udp

import (
	"encoding/hex"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestGoldenDatagram(t *testing.T) {
	path := filepath.Join("testdata", "datagram.hex")
	got := hex.EncodeToString(appendDatagram(nil, "node-a", "node-b", []byte("payload"))) + "\n"
	if os.Getenv("COTERIE_UPDATE") == "1" {
		require.NoError(t, os.WriteFile(path, []byte(got), 0o644))
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, string(want), got)
}

func TestNewerFormat(t *testing.T) {
	b := appendDatagram(nil, "a", "b", nil)
	b[0] = formatAddress + 1
	_, _, _, err := readDatagram(b)
	var newer *coterie.FormatError
	require.ErrorAs(t, err, &newer)
	require.Equal(t, byte(formatAddress+1), newer.Got)
}

func TestGoldenDatagramToAnAddress(t *testing.T) {
	path := filepath.Join("testdata", "datagram_address.hex")
	b := appendDatagram(nil, "node-a", "", []byte("payload"))
	if os.Getenv("COTERIE_UPDATE") == "1" {
		require.NoError(t, os.WriteFile(path, []byte(hex.EncodeToString(b)+"\n"), 0o644))
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, string(want), hex.EncodeToString(b)+"\n")
	from, to, payload, err := readDatagram(b)
	require.NoError(t, err)
	require.Equal(t, "node-a payload", string(from)+" "+string(payload))
	require.Nil(t, to)
}

func TestMovedPeerIsLookedUpAtOnce(t *testing.T) {
	node, err := Start(Config{ID: "a", Listen: "127.0.0.1:0", Peers: map[coterie.NodeID]string{"b": "127.0.0.1:9"}})
	require.NoError(t, err)
	defer node.Close()
	require.NoError(t, node.SetPeer("b", "localhost:9"))
	p := node.peers["b"]
	require.Eventually(t, func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.at.IsValid()
	}, 10*time.Second, time.Millisecond)
}

// A seed that is known by its host name alone may have moved since the last attempt to reach it.
func TestHostOfAFirstContactIsLookedUpAgainSoon(t *testing.T) {
	node, err := Start(Config{ID: "a", Listen: "127.0.0.1:0"})
	require.NoError(t, err)
	defer node.Close()
	for id, soon := range map[coterie.NodeID]bool{"b": false, transport.At("localhost:9"): true} {
		p := newPeer(id, "localhost:9")
		node.wg.Add(1)
		node.resolve(p, p.address)
		require.True(t, p.at.IsValid())
		require.Equal(t, soon, time.Until(p.resolved.Add(resolveAgain)) <= time.Second, id)
	}
}

func TestDatagramRoundTrip(t *testing.T) {
	id := rapid.StringN(1, 20, maxID)
	rapid.Check(t, func(t *rapid.T) {
		from, to := id.Draw(t, "from"), id.Draw(t, "to")
		payload := rapid.SliceOf(rapid.Byte()).Draw(t, "payload")
		b := appendDatagram([]byte{}, coterie.NodeID(from), coterie.NodeID(to), payload)
		f, d, p, err := readDatagram(b)
		require.NoError(t, err)
		require.Equal(t, []string{from, to, string(payload)}, []string{string(f), string(d), string(p)})
		i := rapid.IntRange(0, len(b)-1).Draw(t, "flip")
		b[i] ^= 1 << rapid.IntRange(0, 7).Draw(t, "bit")
		_, _, _, err = readDatagram(b)
		require.Error(t, err, "a flipped bit goes unnoticed")
	})
}

func FuzzDatagram(f *testing.F) {
	f.Add(appendDatagram(nil, "a", "b", []byte("payload")))
	f.Add([]byte{1, 0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		from, to, payload, err := readDatagram(b)
		if err != nil {
			return
		}
		again := appendDatagram(nil, coterie.NodeID(from), coterie.NodeID(to), payload)
		f2, t2, p2, err := readDatagram(again)
		require.NoError(t, err)
		require.Equal(t, []string{string(from), string(to), string(payload)}, []string{string(f2), string(t2), string(p2)})
	})
}

// sizes is a socket that notes how large the datagrams are.
type sizes struct {
	broken
	largest int
}

func (s *sizes) WriteToUDPAddrPort(p []byte, _ netip.AddrPort) (int, error) {
	s.largest = max(s.largest, len(p))
	return len(p), nil
}

// Every network of IPv6 carries packets of 1280 bytes whole (RFC 8200, section 5), of which its header and that of UDP
// take 48.
func TestDefaultDatagramFitsEveryNetwork(t *testing.T) {
	from, to := coterie.NodeID(strings.Repeat("a", 60)), coterie.NodeID(strings.Repeat("b", 60))
	conn := &sizes{}
	node, err := Start(Config{
		ID: from, Conn: conn, Peers: map[coterie.NodeID]string{to: "127.0.0.1:1"},
		Stream: transport.NewNetwork(transport.NetworkConfig{}).Join(from),
	})
	require.NoError(t, err)
	defer node.Close()
	for size := range 1500 {
		_ = node.Send(to, make([]byte, size)) // the stream does not know the peer
	}
	require.Greater(t, conn.largest, 1200)
	require.LessOrEqual(t, conn.largest, 1280-48)
}
