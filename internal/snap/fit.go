package snap

import (
	"iter"
	"slices"
)

// minFit is the least size of a chunk. A transport with a lower limit cannot carry a protocol.
const minFit = 1 << 10

// Fit learns how long a message to each member may be, from the messages that the transport rejects. It never falls below
// half of the true limit. The zero value knows no limit.
type Fit[M comparable] struct{ most map[M]int }

// Refused notes a message that was too long, and reports whether chunks are shorter from now on.
func (f *Fit[M]) Refused(member M, bytes int) (shorter bool) {
	half := max(bytes/2, minFit)
	if most, known := f.most[member]; known && most <= half {
		return false
	}
	if f.most == nil {
		f.most = map[M]int{}
	}
	f.most[member] = half
	return true
}

// Bytes returns the size of a chunk for a member, which is at most wanted.
func (f *Fit[M]) Bytes(member M, wanted int) int {
	if most, known := f.most[member]; known {
		return min(most, wanted)
	}
	return wanted
}

// Split cuts data, which stands at an offset of a file, into chunks for a member. It yields them with their offsets.
func (f *Fit[M]) Split(member M, offset int64, data []byte) iter.Seq2[int64, []byte] {
	return func(yield func(int64, []byte) bool) {
		at := offset
		for chunk := range slices.Chunk(data, max(f.Bytes(member, len(data)), 1)) {
			if !yield(at, chunk) {
				return
			}
			at += int64(len(chunk))
		}
	}
}
