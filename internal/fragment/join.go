package fragment

import (
	"maps"
	"time"

	"github.com/coterie-go/coterie"
)

// joiner receives the stream of one peer. The goroutine that delivers the payloads of that peer owns it.
type joiner struct {
	stream  uint64
	next    uint64          // the first fragment that has not arrived
	early   [window]message // later fragments, each at its number modulo window
	payload []byte          // the fragments of the current payload that precede next
	used    time.Time       // guarded by Transport.mu
}

// joiner returns the joiner of a peer. Each new joiner removes the joiners whose senders have given up or are idle.
func (t *Transport) joiner(from coterie.NodeID) *joiner {
	t.mu.Lock()
	defer t.mu.Unlock()
	j := t.joiners[from]
	if j == nil {
		maps.DeleteFunc(t.joiners, func(_ coterie.NodeID, other *joiner) bool { return time.Since(other.used) > timeout })
		if t.joiners == nil {
			t.joiners = map[coterie.NodeID]*joiner{}
		}
		j = new(joiner)
		t.joiners[from] = j
	}
	j.used = time.Now()
	return j
}

func (j *joiner) begin(stream uint64) {
	j.stream, j.next, j.payload = stream, 0, nil
	clear(j.early[:])
}

// add takes a fragment. It returns the payloads that are whole now, and the response.
func (j *joiner) add(m message) (whole [][]byte, response message) {
	reset := message{kind: kindReset, stream: m.stream}
	if m.stream != j.stream && m.done == 0 {
		j.begin(m.stream)
	}
	if m.stream != j.stream || m.done > j.next || m.number >= j.next+window {
		return nil, reset
	}
	if m.number >= j.next {
		j.early[m.number%window] = m
	}
	for ; j.early[j.next%window].kind != 0; j.next++ {
		f := &j.early[j.next%window]
		if len(j.payload)+len(f.data) > MaxPayload {
			j.begin(0)
			return whole, reset
		}
		j.payload = append(j.payload, f.data...)
		if f.kind == kindLast {
			whole = append(whole, j.payload)
			j.payload = nil
		}
		*f = message{}
	}
	return whole, message{kind: kindAck, stream: m.stream, number: m.number, done: j.next}
}
