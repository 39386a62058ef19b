package wal

import (
	"encoding/binary"
	"hash/crc32"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

// rejection returns the *CorruptionError with which Open rejects a log.
func rejection(t *testing.T, cfg Config) *CorruptionError {
	t.Helper()
	_, err := Open(cfg)
	var corrupt *CorruptionError
	require.ErrorAs(t, err, &corrupt)
	return corrupt
}

// closedLog makes a log of full segments with one record each.
func closedLog(t *testing.T, segments int) (*watchedFS, Config) {
	t.Helper()
	fs, cfg := watched(minSegmentSize)
	l := mustOpen(t, cfg)
	for range segments {
		require.NoError(t, l.Append(make([]byte, 3000)))
	}
	require.NoError(t, l.Close())
	return fs, cfg
}

func TestRecoveryCountsSegmentsAndRecords(t *testing.T) {
	_, cfg := closedLog(t, 3)
	require.Equal(t, Recovery{Segments: 3, Records: 3}, mustOpen(t, cfg).Recovery())
}

func TestCloseSavesAKeepWithoutAnAppend(t *testing.T) {
	_, cfg := memWith(goldenSegment())
	require.NoError(t, mustOpen(t, cfg).Close())
	l := mustOpen(t, cfg)
	require.NoError(t, l.Stream("orders").Keep(0))
	require.NoError(t, l.Close())
	require.Empty(t, replay(t, mustOpen(t, cfg).Stream("orders")))
}

func TestFailedOpenLeavesNoFileOpen(t *testing.T) {
	fs, cfg := closedLog(t, 2)
	fs.Edit("d/"+segmentName(2), func(b []byte) []byte { return b[:1000] })
	rejection(t, cfg)
	require.Zero(t, fs.openFiles.Load())
}

func TestOpenRejectsADamagedHeader(t *testing.T) {
	for name, damage := range map[string]func([]byte){
		"a bit of the owner": func(b []byte) { b[49] ^= 1 },
		"format 0 with a valid checksum": func(b []byte) {
			b[0] = 0
			binary.LittleEndian.PutUint32(b[headerSize-4:], crc32.Checksum(b[:headerSize-4], castagnoli))
		},
	} {
		t.Run(name, func(t *testing.T) {
			segment := goldenSegment()
			damage(segment)
			_, cfg := memWith(segment)
			require.Zero(t, rejection(t, cfg).Offset)
		})
	}
}

func TestOpenRejectsASegmentThatDoesNotFollowTheOneBefore(t *testing.T) {
	for name, change := range map[string]func(*header){
		"of another log":      func(h *header) { h.prevSalt++ },
		"end in the header":   func(h *header) { h.prevEnd = headerSize - 1 },
		"end behind the file": func(h *header) { h.prevEnd = minSegmentSize + 1 },
	} {
		t.Run(name, func(t *testing.T) {
			fs, cfg := closedLog(t, 2)
			second := "d/" + segmentName(2)
			fs.Edit(second, func(b []byte) []byte {
				h, err := decodeHeader(b)
				require.NoError(t, err)
				change(&h)
				return append(h.encode(), b[headerSize:]...)
			})
			require.Contains(t, rejection(t, cfg).Error(), segmentName(2)+" is corrupt at offset 0: the segment does not follow")
		})
	}
}

// The checksums are intact. Each move ends at record 5, where the stream goes on, if its sum may wrap.
func TestOpenRejectsSequenceNumbersOutOfRange(t *testing.T) {
	for name, note := range map[string]struct {
		kind byte
		body func([]byte) []byte
	}{
		"name that keeps record 0":        {kindName, naming{5, 0, "other"}.append},
		"name that keeps a future record": {kindName, naming{5, 6, "other"}.append},
		"name behind the last number":     {kindName, naming{maxSequence + 1, 1, "other"}.append},
		"move of record 0":                {kindMove, moving{0, 5}.append},
		"move of no record":               {kindMove, moving{5, 0}.append},
		"move with a start that wraps":    {kindMove, moving{math.MaxUint64, 6}.append},
		"move with a count that wraps":    {kindMove, moving{6, math.MaxUint64}.append},
	} {
		t.Run(name, func(t *testing.T) {
			b := appendNote(make([]byte, markSize), kindName, 3, naming{5, 4, "s"}.append)
			offset := int64(headerSize + len(b))
			b = appendNote(b, note.kind, 3, note.body)
			seal(b[markSize:], putMark(b, goldenSalt, headerSize))
			_, cfg := memWith(append(goldenSegment()[:headerSize], b...))
			require.Equal(t, offset, rejection(t, cfg).Offset)
		})
	}
}

// The operator learns from the reason whether a sector was lost or overwritten.
func TestCorruptionErrorTellsZerosFromOtherDamage(t *testing.T) {
	for _, c := range []struct {
		head   [headSize]byte
		reason string
	}{
		{[headSize]byte{}, "zeros"},
		{[headSize]byte{0: 1}, "no record of a known kind"},
		{[headSize]byte{4: 1}, "no record of a known kind"},
		{[headSize]byte{8: kindCopy + 1}, "no record of a known kind"},
		{[headSize]byte{8: kindData}, "checksum does not match"},
	} {
		fs, cfg := closedLog(t, 1)
		fs.Edit("d/"+segmentName(1), func(b []byte) []byte { copy(b[headerSize+markSize:], c.head[:]); return b })
		corrupt := rejection(t, cfg)
		require.Equal(t, int64(headerSize+markSize), corrupt.Offset)
		require.Contains(t, corrupt.Reason, c.reason, "head %x", c.head)
	}
}
