// Package fragment carries payloads that are longer than a transport takes: it cuts them on one side and joins them on
// the other. So a protocol has one limit for its commands, Config.MaxCommandBytes, whatever the limit of the transport
// is.
//
// A lost fragment loses its payload, as if the payload itself had been lost. All fragments of a payload must fit into the
// transport's queue together.
package fragment

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport"
)

const (
	mark      = 0xf7 // the first byte: no protocol's message begins so, and older versions drop it as a newer format
	format    = 1
	header    = 32       // bytes of a fragment beside its data, at most
	least     = 256      // a transport that takes less than that is not worth it
	maxLength = 1 << 30  // the longest payload
	firstCut  = 64 << 20 // the first limit that is tried
)

// Transport is a coterie.Transport that takes longer payloads than the one below it.
type Transport struct {
	coterie.Transport
	limit  atomic.Int64  // bytes of a fragment that the transport takes, as far as known
	serial atomic.Uint64 // the number of the payload that was cut last

	mu       sync.Mutex // guards the map partials, but not its elements
	partials map[coterie.NodeID]*partial
}

// partial is a payload whose last fragments have not come. The goroutine that delivers a peer's payloads owns it.
type partial struct {
	serial uint64
	length int
	data   []byte
}

// New returns a transport over another one.
func New(below coterie.Transport) *Transport {
	t := &Transport{Transport: below, partials: map[coterie.NodeID]*partial{}}
	t.limit.Store(firstCut)
	return t
}

// Send sends a payload, in fragments if the transport finds it too long.
func (t *Transport) Send(to coterie.NodeID, payload []byte) error {
	err := t.Transport.Send(to, payload)
	if !errors.Is(err, transport.ErrTooLarge) || len(payload) > maxLength {
		return err
	}
	for limit := min(int(t.limit.Load()), len(payload)); limit >= least; limit /= 2 {
		if err = t.cut(to, payload, limit); !errors.Is(err, transport.ErrTooLarge) {
			t.limit.Store(int64(limit))
			return err
		}
	}
	return err
}

func (t *Transport) cut(to coterie.NodeID, payload []byte, limit int) error {
	serial := t.serial.Add(1)
	for offset := 0; offset < len(payload); {
		n := min(limit-header, len(payload)-offset)
		b := append(make([]byte, 0, header+n), mark, format)
		b = wire.AppendUvarint(b, serial)
		b = wire.AppendUvarint(b, uint64(len(payload)))
		b = wire.AppendUvarint(b, uint64(offset))
		if err := t.Transport.Send(to, append(b, payload[offset:offset+n]...)); err != nil {
			return err
		}
		offset += n
	}
	return nil
}

// Receive sets the handler, which gets whole payloads.
func (t *Transport) Receive(handle func(from coterie.NodeID, payload []byte)) {
	if handle == nil {
		t.Transport.Receive(nil)
		return
	}
	t.Transport.Receive(func(from coterie.NodeID, payload []byte) {
		if len(payload) == 0 || payload[0] != mark {
			handle(from, payload)
			return
		}
		if whole, err := t.join(from, payload); err != nil {
			handle(from, payload) // malformed: the protocol refuses and logs it
		} else if whole != nil {
			handle(from, whole)
		}
	})
}

// join adds a fragment to the earlier fragments of its payload, and returns the payload when it is whole.
func (t *Transport) join(from coterie.NodeID, fragment []byte) ([]byte, error) {
	r := wire.NewReader(fragment)
	r.Byte() // the mark of a fragment
	if _, err := r.Format(format, "fragment"); err != nil {
		return nil, err
	}
	serial, length, offset := r.Uvarint(), r.Int(maxLength), r.Int(maxLength)
	data := r.Rest()
	if err := r.Done(); err != nil {
		return nil, fmt.Errorf("fragment: %w", err)
	}
	t.mu.Lock()
	p := t.partials[from]
	if p == nil {
		p = &partial{}
		t.partials[from] = p
	}
	t.mu.Unlock()
	if offset == 0 {
		*p = partial{serial: serial, length: length}
	}
	if p.serial != serial || p.length != length || len(p.data) != offset || len(data) > length-offset {
		*p = partial{} // a fragment was lost
		return nil, nil
	}
	p.data = append(p.data, data...)
	if len(p.data) < length {
		return nil, nil
	}
	whole := p.data
	*p = partial{}
	return whole, nil
}
