package fleet

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

var (
	epochStart    = time.Unix(0, 8)
	sampleMessage = message{kind: kindSet, id: 4, version: 5, oldestWrite: 3, lease: 7, key: "k", value: []byte("v"), tags: []string{"t"}}
	sampleFrame   = sampleMessage.append(header{9, 2, 1}.encode())
	sampleCommand = encodeReports(report{process: process{"b", 1}, adopted: 2, waited: 1, lease: lease})
)

func sampleMaster() (*Master, []byte) {
	m := &Master{}
	return m, m.Apply(coterie.Entry{Time: epochStart, Command: sampleCommand})
}

// sampleCore returns the node "a", which serves in the epoch of sampleFrame.
func sampleCore(t *testing.T) (*Core, time.Time) {
	t.Helper()
	c, err := NewCore(CoreConfig{ID: "a", Seed: 1, MaxBytes: 1000, Lease: lease})
	require.NoError(t, err)
	m, _ := sampleMaster()
	for _, now := range []time.Time{epochStart, epochStart.Add(2 * lease)} {
		_, err = c.Renewed(now, now, m.Apply(coterie.Entry{Time: now, Command: c.Renewal(now)}))
		require.NoError(t, err)
		c.Tick(now)
	}
	c.Ready()
	return c, c.now
}

func TestFormatsMatchTheGoldenFile(t *testing.T) {
	m, state := sampleMaster()
	golden, err := os.ReadFile("testdata/format-1.golden")
	require.NoError(t, err)
	require.Equal(t, strings.Fields(string(golden)),
		strings.Fields(fmt.Sprintf("frame %x command %x state %x", sampleFrame, sampleCommand, state)))

	var snapshot bytes.Buffer
	write, _ := m.Snapshot()
	require.NoError(t, write(&snapshot))
	restored := &Master{}
	require.NoError(t, restored.Restore(&snapshot))
	require.ErrorAs(t, restored.Restore(bytes.NewReader([]byte{format + 1})), new(*coterie.FormatError))
	require.Equal(t, m, restored)
}

func TestMalformedMessagesChangeNothingAndAreCounted(t *testing.T) {
	c, now := sampleCore(t)
	for end := range sampleFrame {
		require.Error(t, c.Step(now, "b", sampleFrame[:end]))
	}
	require.Error(t, c.Step(now, "b", append(bytes.Clone(sampleFrame), 99)))
	require.ErrorAs(t, c.Step(now, "b", []byte{format + 1}), new(*coterie.FormatError))
	require.ErrorContains(t, c.Step(now, "b", sampleMessage.append(header{8, 2, 1}.encode())), "b is in fleet 8 and a in fleet 9")
	require.Equal(t, Metrics{Malformed: uint64(len(sampleFrame) + 3)}, c.Metrics())
	require.Empty(t, c.Ready().Send)
	require.NoError(t, c.Step(now, "b", sampleFrame))
	require.Len(t, c.Ready().Send, 1)
}

func FuzzMessage(f *testing.F) {
	for k := range kindReport + 1 {
		m := message{kind: k, id: 1, key: "k", value: sampleCommand}
		f.Add(m.append(bytes.Clone(sampleFrame)))
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		c, now := sampleCore(t)
		require.NotEmpty(t, c.Describe(payload))
		if c.Step(now, "b", payload) != nil {
			require.Equal(t, Metrics{Malformed: 1}, c.Metrics())
		}
		for _, sent := range c.Ready().Send {
			_, _, err := decodeFrame(sent.Payload, nil)
			require.NoError(t, err)
		}
	})
}

func FuzzMaster(f *testing.F) {
	_, state := sampleMaster()
	f.Add(state)
	f.Add(sampleCommand)
	f.Fuzz(func(t *testing.T, data []byte) {
		m, _ := sampleMaster()
		m.Restore(bytes.NewReader(data))
		_, err := decodeState(m.Apply(coterie.Entry{Time: epochStart, Command: data}))
		require.NoError(t, err)
	})
}
