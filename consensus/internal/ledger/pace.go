package ledger

import (
	"maps"
	"time"
)

// On a slow link a long message is still on its way when its repetition is due. Copies at a fixed rate would fill the link, and
// no vote would pass. So the pause between two copies doubles, from half a timeout to maxPause timeouts.
const (
	longBytes = 4 << 10
	maxPause  = 8
)

// longMessage identifies a payload for one peer. A statement with a block's digest is in the head, or a signature in the tail.
type longMessage struct {
	to         int
	head, tail [64]byte
}

type pause struct {
	length time.Duration
	end    time.Time
}

// pace reports whether a payload may go to a replica now, and then begins the next pause. A download has its own window.
func (r *Replica) pace(to int, payload []byte) bool {
	if len(payload) < longBytes || to == r.Me || payload[1] == kindChunk {
		return true
	}
	m := longMessage{to: to, head: [64]byte(payload)}
	if payload[1] != kindBlocks { // a reply that has grown by a block still repeats the earlier blocks
		m.tail = [64]byte(payload[len(payload)-64:])
	}
	last := r.pauses[m]
	if r.Now.Before(last.end) {
		return false
	}
	length := min(max(2*last.length, r.Timeout/2), maxPause*r.Timeout)
	r.pauses[m] = pause{length, r.Now.Add(length)}
	return true
}

// forgetPauses drops the messages that are no longer repeated.
func (r *Replica) forgetPauses() {
	maps.DeleteFunc(r.pauses, func(_ longMessage, p pause) bool { return r.Now.Sub(p.end) > 2*r.Timeout })
}
