package fragment

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// Releases 2 and 3 of chain and primarybackup send all fragments of a payload at once, and need them in order. Such a fragment
// is: mark | format | serial of the payload | length of the payload | offset | data.
const (
	burstFormat    = 1
	leastBurst     = 256 // bytes of a fragment
	maxBurstLength = 1 << 30
)

// NewWithBursts is New for those protocols. A peer also gets bursts until it acknowledges the stream.
func NewWithBursts(below coterie.Transport) *Transport {
	return &Transport{Transport: below, bursts: &bursts{serial: rand.Uint64(), partials: map[coterie.NodeID]partial{}}}
}

type bursts struct {
	mu       sync.Mutex
	serial   uint64 // starts at random, so that a receiver cannot join the fragments of two incarnations
	partials map[coterie.NodeID]partial
}

// partial is a payload whose last fragments have not come.
type partial struct {
	serial uint64
	length int
	data   []byte
}

func (b *bursts) send(below coterie.Transport, to coterie.NodeID, payload []byte) error {
	for limit := len(payload) / 2; limit >= leastBurst && len(payload) <= maxBurstLength; limit /= 2 {
		if err := b.cut(below, to, payload, limit); !errors.Is(err, coterie.ErrTooLarge) {
			return err
		}
	}
	return fmt.Errorf("a payload of %d bytes is %w for fragments", len(payload), coterie.ErrTooLarge)
}

func (b *bursts) cut(below coterie.Transport, to coterie.NodeID, payload []byte, limit int) error {
	b.mu.Lock()
	b.serial++
	serial := b.serial
	b.mu.Unlock()
	for offset := 0; offset < len(payload); {
		n := min(limit-maxHeader, len(payload)-offset)
		f := append(make([]byte, 0, maxHeader+n), mark, burstFormat)
		f = wire.AppendUvarint(f, serial)
		f = wire.AppendUvarint(f, uint64(len(payload)))
		f = wire.AppendUvarint(f, uint64(offset))
		if err := below.Send(to, append(f, payload[offset:offset+n]...)); err != nil {
			return err
		}
		offset += n
	}
	return nil
}

// join adds a fragment to the earlier fragments of its payload, and returns the payload when it is whole.
func (b *bursts) join(from coterie.NodeID, fragment []byte) ([][]byte, error) {
	r := wire.NewReader(fragment[2:])
	serial, length, offset := r.Uvarint(), r.Int(maxBurstLength), r.Int(maxBurstLength)
	data := r.Rest()
	if err := r.Done(); err != nil {
		return nil, fmt.Errorf("fragment: %w", err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.partials[from]
	delete(b.partials, from)
	if offset == 0 {
		p = partial{serial: serial, length: length}
	}
	if p.serial != serial || p.length != length || len(p.data) != offset || len(data) > length-offset {
		return nil, nil // a fragment was lost
	}
	p.data = append(p.data, data...)
	if len(p.data) < length {
		b.partials[from] = p
		return nil, nil
	}
	return [][]byte{p.data}, nil
}
