package tcp

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/internal/frame"
)

// errDuplicate means that two running processes use one node's name.
var errDuplicate = errors.New("two running processes have one name")

// newPing returns the ping of a process: a frame whose payload starts with the number of the process, 8 bytes. The number
// is random and not 0. A reader ignores further bytes.
func newPing(process uint64) []byte {
	return frame.New(kindPing, binary.BigEndian.AppendUint64(nil, process))
}

// processOf returns the number in the payload of a ping.
func processOf(payload []byte) (uint64, error) {
	if len(payload) < 8 {
		return 0, fmt.Errorf("%w: a ping of %d bytes", frame.ErrBad, len(payload))
	}
	return binary.BigEndian.Uint64(payload), nil
}

// lineage holds the numbers of the processes that connected under one name, the newest last. A process that restarts
// has a new number, and its old number never returns. If an old number returns, both processes are running.
type lineage []uint64

// maxLineage is how many processes of one name a node remembers.
const maxLineage = 8

// add notes the number of the process that is connected now. It reports whether that process is one of several that
// are running.
func (l *lineage) add(process uint64) (duplicate bool) {
	at := slices.Index(*l, process)
	if at >= 0 && at == len(*l)-1 {
		return false
	}
	if at >= 0 {
		*l = slices.Delete(*l, at, at+1)
	} else if len(*l) == maxLineage {
		*l = slices.Delete(*l, 0, 1)
	}
	*l = append(*l, process)
	return at >= 0
}

// answer returns the response to a ping with the number of the process at the other end. If another running
// process has the same name, the response reports the conflict.
func (t *Transport) answer(in *inbound, process uint64) pong {
	response := pong{maxPayload: uint64(t.cfg.MaxPayload), signInterval: signInterval(t.cfg.IdleTimeout)}
	duplicate := in.processes.add(process)
	if in.from == t.cfg.ID {
		duplicate = process != t.process
	}
	if !duplicate {
		return response
	}
	err := fmt.Errorf("%w: %q is at %v and at %v; give each process its own Config.ID", errDuplicate, in.from,
		in.raw.RemoteAddr(), in.rival)
	t.counters.duplicates.Add(1)
	if t.notices.Due("duplicate " + string(in.from)) {
		t.cfg.Log.Warn("tcp: two processes have one name", "node", t.cfg.ID, "peer", in.from, "error", err)
	}
	t.watch.Deliver(in.from, transport.PeerDuplicated)
	response.conflict = wire.Clip(err.Error(), maxHello/2)
	return response
}

// reportConflict logs that a peer has found another process with this node's name.
func (p *peer) reportConflict(conflict string) {
	t := p.t
	if t.notices.Due("conflict " + string(p.id)) {
		t.cfg.Log.Warn("tcp: another process has the name of this node", "node", t.cfg.ID, "peer", p.id,
			"error", fmt.Errorf("the peer says: %.1000q", conflict))
	}
	t.watch.Deliver(t.cfg.ID, transport.PeerDuplicated)
}
