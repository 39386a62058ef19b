package sealed

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/transport/host"
)

func BenchmarkAppend(b *testing.B) {
	disk, record := new(tape), content(256)
	j := must(NewJournal(disk, with(1)))
	b.SetBytes(int64(len(record)))
	for b.Loop() {
		disk.records = must(disk.records[:0], j.Append(record))
	}
}

func BenchmarkSnapshot(b *testing.B) {
	s, plain := must(NewSnapshots(new(host.MemorySnapshots), with(1))), content(1<<20)
	b.SetBytes(int64(len(plain)))
	for b.Loop() {
		require.NoError(b, save(s, "s", plain))
	}
}
