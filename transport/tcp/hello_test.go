package tcp

import (
	"encoding/hex"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/internal/frame"
	"github.com/stretchr/testify/require"
)

func TestFrameGolden(t *testing.T) {
	requireGolden(t, "frames.hex",
		frame.New(kindHello, hello{"alice", "bob"}.encode()),
		frame.New(kindWelcome, welcome{}.encode()),
		frame.New(kindWelcome, welcome{"no"}.encode()),
		frame.New(kindData, []byte("payload")),
		frame.New(kindData, nil),
		frame.New(kindPing, nil),
		pong{}.frame())
	requireGolden(t, "process.hex", newPing(0x0102030405060708), pong{maxPayload: 8 << 20}.frame(), pong{maxPayload: 8 << 20, conflict: "complaint"}.frame())
	requireGolden(t, "signs.hex", pong{maxPayload: 8 << 20, signInterval: time.Second}.frame())
}

func requireGolden(t *testing.T, name string, frames ...[]byte) {
	t.Helper()
	want, err := os.ReadFile("testdata/golden/" + name)
	require.NoError(t, err)
	var lines []string
	for _, b := range frames {
		lines = append(lines, hex.EncodeToString(b))
	}
	require.Equal(t, strings.TrimSpace(string(want)), strings.Join(lines, "\n"))
}

func FuzzHello(f *testing.F) {
	f.Add(hello{"a", "b"}.encode())
	f.Add([]byte{})
	f.Add([]byte{1, 'a', 0})
	f.Add([]byte{200, 1, 'a'})
	f.Fuzz(func(t *testing.T, payload []byte) {
		h, err := decodeHello(payload)
		if err != nil {
			require.ErrorIs(t, err, wire.ErrMalformed)
			require.Zero(t, h)
			return
		}
		again, err := decodeHello(h.encode())
		require.NoError(t, err)
		require.Equal(t, h, again)
		require.NotEmpty(t, h.from)
		require.NotEmpty(t, h.to)
	})
}

func FuzzPong(f *testing.F) {
	f.Add([]byte{1, 0})
	f.Add([]byte{1, 9, 'x'})
	f.Fuzz(func(t *testing.T, payload []byte) {
		p, err := decodePong(payload)
		if err != nil {
			require.ErrorIs(t, err, wire.ErrMalformed)
			require.Zero(t, p)
			return
		}
		again, err := decodePong(p.frame()[frame.HeaderSize:])
		require.NoError(t, err)
		require.Equal(t, p, again)
	})
}

func FuzzWelcome(f *testing.F) {
	f.Add(welcome{}.encode())
	f.Add(welcome{"no"}.encode())
	f.Add([]byte{3, 'n'})
	f.Fuzz(func(t *testing.T, payload []byte) {
		w, err := decodeWelcome(payload)
		if err != nil {
			require.ErrorIs(t, err, wire.ErrMalformed)
			return
		}
		again, err := decodeWelcome(w.encode())
		require.NoError(t, err)
		require.Equal(t, w, again)
	})
}
