package replica

import (
	"testing"

	"github.com/cespare/xxhash/v2"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/snap"
	"github.com/coterie-go/coterie/transport/host"
)

func TestChunksBlameOnlyTheFirstFailureOfATransfer(t *testing.T) {
	p := chunks{ChunkIO: snap.NewChunkIO(snap.Directory{Files: new(host.MemorySnapshots)})}
	defer p.Close()
	file := snap.File{Name: "s", Size: 4, Checksum: xxhash.Sum64String("abcd")}
	for _, step := range []struct {
		name, data     string
		offset         int64
		fails, isCause bool
	}{
		{name: "the first chunk", data: "a"},
		{name: "a chunk after a gap", offset: 2, data: "c", fails: true, isCause: true},
		{name: "the chunk after the failure", offset: 3, data: "d", fails: true},
		{name: "a new transfer that is too long", data: "abcde", fails: true, isCause: true},
		{name: "a third transfer", data: "ab"},
		{name: "a failure after a success", offset: 3, data: "d", fails: true, isCause: true},
		{name: "the whole file", data: "abcd"},
	} {
		isCause, err := p.write(file, step.offset, []byte(step.data))
		require.Equal(t, step.fails, err != nil, "%s: %v", step.name, err)
		require.Equal(t, step.isCause, isCause, step.name)
	}
	data, err := p.Read(file.Name, 0, 4)
	require.NoError(t, err)
	require.Equal(t, "abcd", string(data))
}
