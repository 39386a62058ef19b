package raft

import (
	"slices"
	"time"
)

// arena is memory that small byte slices share, never used twice. Its pieces grow with the traffic, and shrink with it: a
// thousand idle groups hold little.
type arena struct {
	piece []byte
	since instant // when piece was made
}

const (
	arenaMin  = 256
	arenaMax  = 16 << 10
	arenaBusy = 20 * time.Millisecond // a piece that is used up sooner is followed by a larger one
)

// reserve makes room for n bytes behind the piece.
func (a *arena) reserve(now instant, n int) {
	if cap(a.piece)-len(a.piece) >= n {
		return
	}
	size := cap(a.piece) / 2
	if now-a.since < arenaBusy {
		size = 2 * cap(a.piece)
	}
	a.piece = make([]byte, 0, max(min(max(size, arenaMin), arenaMax), n))
	a.since = now
}

// own returns a copy of b, unless b is so long that the buffer around it hardly counts: a transport may cut many payloads
// from one buffer of 64 KiB.
func (a *arena) own(now instant, b []byte) []byte {
	if len(b) > arenaMax/2 {
		return b
	}
	a.reserve(now, len(b))
	return a.take(append(a.piece, b...))
}

// take accepts the piece after an append to it, and returns the new bytes without spare capacity.
func (a *arena) take(grown []byte) []byte {
	begin := len(a.piece)
	a.piece = grown
	return slices.Clip(grown[begin:])
}
