package consensus

import (
	"bytes"
	"fmt"
	"io"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/dump"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/workload"
)

func restoreCommand(offset uint64, data string) []byte {
	return (&envelope{kind: kindRestore, body: dump.Chunk{ID: 7, Offset: offset, Gap: 9, Data: []byte(data)}.Append(nil)}).append(nil)
}

func headerOf(t *testing.T, m *machine) []byte {
	r, size := m.header()
	header, err := io.ReadAll(r)
	require.NoError(t, err)
	require.Len(t, header, size)
	return header
}

func TestFormatsDuringARestoreArePinned(t *testing.T) {
	m, command := newMachine(Config{}), restoreCommand(0, "piece")
	_, err := m.Apply(Committed{Index: 1, Entries: []Entry{{Command: command}}})
	require.NoError(t, err)
	testkit.EqualGolden(t, "restore-1.golden", fmt.Appendf(nil, "%x\n%d %x\n", command, m.format(), headerOf(t, m)))
}

func TestMalformedBackupDoesNotReachTheStateMachine(t *testing.T) {
	entries := []Entry{{Command: restoreCommand(0, "piece")}, {ID: 1, Command: restoreCommand(5, "")}}
	outcomes, err := newMachine(Config{}).Apply(Committed{Index: 1, Entries: entries})
	require.NoError(t, err)
	require.ErrorContains(t, outcomes[0].Err, "ends early")
}

func TestByzantineProtocolsRejectARestore(t *testing.T) {
	require.ErrorContains(t, CheckCommand(restoreCommand(0, "piece")), "cannot be restored")
}

func TestSnapshotDuringARestoreDoesNotCopyTheUpload(t *testing.T) {
	const chunks, size = 32, 512 << 10
	m := newMachine(Config{StateMachine: workload.Nothing{}})
	for i := range uint64(chunks) {
		_, err := m.Apply(Committed{Index: i + 1, Entries: []Entry{{Command: restoreCommand(i*size, string(make([]byte, size)))}}})
		require.NoError(t, err)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	write, err := m.capture()
	require.NoError(t, err)
	err = write(io.Discard)
	runtime.ReadMemStats(&after)
	require.NoError(t, err)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(len(capture(t, m))/2))

	again := newMachine(Config{StateMachine: workload.Nothing{}})
	require.NoError(t, again.Restore(chunks, bytes.NewReader(capture(t, m))))
	require.True(t, bytes.Equal(headerOf(t, m), headerOf(t, again)))
}

func TestOnlyACheckedUploadProvesAnEmptyState(t *testing.T) {
	const chunkBytes = 512 << 10
	for id, proves := range map[uint64]bool{checksSecondChunk<<32 | 7: true, 7: false} {
		m := newMachine(Config{})
		for i := range uint64(2) {
			require.False(t, m.uploadProvesEmpty())
			_, err := m.upload.Add(dump.Chunk{ID: id, Offset: i * chunkBytes, Data: make([]byte, chunkBytes)}, maxRestoreBytes)
			require.NoError(t, err)
		}
		require.Equal(t, proves, m.uploadProvesEmpty())
	}
}
