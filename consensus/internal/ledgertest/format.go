package ledgertest

import (
	"encoding/hex"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/ledger"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
)

// Samples returns the messages and records of testdata/formats.golden. Each line is "message" or "record", hex, and a description.
func Samples(tb testing.TB) (lines [][]string) {
	tb.Helper()
	text, err := os.ReadFile("testdata/formats.golden")
	require.NoError(tb, err)
	for line := range strings.Lines(string(text)) {
		fields := strings.SplitN(strings.TrimSpace(line), " ", 3)
		data, err := hex.DecodeString(fields[1])
		require.NoError(tb, err)
		lines = append(lines, []string{fields[0], string(data), fields[2]})
	}
	return lines
}

// sampleReader returns a replica of the group that has made the samples.
func sampleReader(p Protocol, cfg ledger.Config) *ledger.Replica {
	cfg.SnapshotBytes = 6000
	r := p(cfg)
	r.Signer = swarmtest.HashSigner{}
	return r
}

// Formats checks that the samples stay readable, and that cut and newer samples are rejected.
func Formats(t *testing.T, p Protocol) {
	r := sampleReader(p, Configs(4)[3])
	for _, line := range Samples(t) {
		data, read := []byte(line[1]), r.Replay
		if line[0] == "message" {
			read = func(payload []byte) error { return r.Check(time.Time{}, "a", payload) }
		}
		require.NoError(t, read(data), line[2])
		require.Equal(t, line[2], r.Describe(data))
		if m, ok := r.Decode(data); ok {
			require.Equal(t, data, m.Encode())
		}
		require.Error(t, read(data[:len(data)-1]), line[2])
		require.ErrorAs(t, read(append([]byte{2}, data[1:]...)), new(*coterie.FormatError))
	}
}

// Fuzz gives a replica any bytes as a record and as a message. A rejected message must have no effects.
func Fuzz(f *testing.F, p Protocol) {
	for _, line := range Samples(f) {
		f.Add([]byte(line[1]))
	}
	cfg, now := Configs(4)[3], time.Unix(1000, 0)
	f.Fuzz(func(t *testing.T, data []byte) {
		_ = sampleReader(p, cfg).Replay(data) // it must not panic
		r := sampleReader(p, cfg)
		r.Tick(now)
		r.Ready()
		require.NotEmpty(t, r.Describe(data))
		checked, stepped := r.Check(now, "a", data), r.Step(now, "a", data)
		if ready := r.Ready(); stepped != nil {
			require.Error(t, checked)
			require.Zero(t, len(ready.Save)+len(ready.Send)+len(ready.Events))
		}
	})
}
