package fragment

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport"
)

// recorder is a transport that keeps the payloads and the handler, so that the test delivers.
type recorder struct {
	coterie.Transport
	limit   int
	sent    [][]byte
	deliver func(coterie.NodeID, []byte)
}

func (r *recorder) Receive(handle func(coterie.NodeID, []byte)) { r.deliver = handle }

func (r *recorder) Send(_ coterie.NodeID, payload []byte) error {
	if len(payload) > r.limit {
		r.sent = nil // the sender begins again, with smaller fragments
		return transport.ErrTooLarge
	}
	r.sent = append(r.sent, payload)
	return nil
}

// The sender crashes after its first fragment. It restarts, and the first fragment of its next payload is lost.
func TestBurstsOfTwoIncarnationsAreNotJoined(t *testing.T) {
	link := &recorder{limit: 1000}
	NewWithBursts(link).Receive(func(coterie.NodeID, []byte) { t.Error("a payload has arrived that nobody has sent") })
	require.NoError(t, NewWithBursts(link).Send("b", bytes.Repeat([]byte("old"), 400)))
	link.deliver("a", link.sent[0])
	require.NoError(t, NewWithBursts(link).Send("b", bytes.Repeat([]byte("new"), 400)))
	for _, fragment := range link.sent[1:] {
		link.deliver("a", fragment)
	}
}

func TestExactlyThePayloadsWithoutALostFragmentArrive(t *testing.T) {
	testsize.Checks(t, 100, 10000)
	rapid.Check(t, func(t *rapid.T) {
		link, peers := &recorder{limit: rapid.IntRange(4*leastBurst, 1100).Draw(t, "limit")}, []coterie.NodeID{"a", "b"}
		want, got, queues := map[coterie.NodeID][][]byte{}, map[coterie.NodeID][][]byte{}, map[coterie.NodeID][][]byte{}
		NewWithBursts(link).Receive(func(from coterie.NodeID, payload []byte) { got[from] = append(got[from], payload) })
		var turns []coterie.NodeID
		for _, from := range peers {
			sender := NewWithBursts(link) // without a handler it sends no stream
			for _, size := range rapid.SliceOf(rapid.SampledFrom([]int{1200, link.limit + 1, link.limit, 1})).Draw(t, "sizes") {
				payload := bytes.Repeat(fmt.Append(nil, from, len(turns)), size)[:size]
				link.sent = nil
				require.NoError(t, sender.Send("c", payload))
				kept := slices.DeleteFunc(link.sent, func([]byte) bool { return rapid.IntRange(0, 3).Draw(t, "fate") == 0 })
				if len(kept) == len(link.sent) {
					want[from] = append(want[from], payload)
				}
				for _, fragment := range kept {
					queues[from], turns = append(queues[from], fragment), append(turns, from)
				}
			}
		}
		for _, from := range rapid.Permutation(turns).Draw(t, "turns") {
			link.deliver(from, queues[from][0])
			queues[from] = queues[from][1:]
		}
		require.Equal(t, want, got)
	})
}
