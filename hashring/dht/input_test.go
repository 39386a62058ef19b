package dht

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/wire"
)

var epoch = time.Unix(1, 0)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (p *peer) inner() *peer { return p }

// alone starts a node outside any network. The initial members are a and b.
func (p protocol) alone(id coterie.NodeID) *peer {
	core := must(p.make(Config{ID: id, Bootstrap: []coterie.NodeID{"a", "b"}}))
	core.Tick(epoch)
	core.Ready()
	return core.(interface{ inner() *peer }).inner()
}

func sample(k kind) *message {
	return &message{k, 1, 2, true, []contact{contactOf("c")}, []region{{3, 4}, {5, 6}}}
}

func TestFormat(t *testing.T) {
	var text []byte
	for i := range response + 1 {
		node := protocols[i%4].alone("a")
		payload := sample(i).encode(node.terms)
		require.Equal(t, sample(i), must(node.decode(payload)))
		text = fmt.Appendf(text, "%x %s\n", payload, node.Describe(payload))
	}
	testkit.EqualGolden(t, "format-1.golden", fmt.Appendf(text, "%x\n", Hash("a")))
}

func TestBadMessagesAreDroppedAndCounted(t *testing.T) {
	for _, p := range protocols {
		node := p.alone("a")
		crowd := slices.Repeat([]contact{contactOf("c")}, node.rules.maxContacts()+1)
		for _, m := range []message{{kind: response + 1}, {kind: response, contacts: crowd}, {contacts: []contact{{}}}, {regions: []region{{2, 1}}}} {
			require.ErrorIs(t, node.Step(epoch, "b", m.encode(node.terms)), wire.ErrMalformed)
		}
		require.ErrorContains(t, node.Step(epoch, "b", sample(ping).encode(terms{node.terms[0], 1, 2})), "Size")
		require.Error(t, node.Step(epoch, "", sample(ping).encode(node.terms)))
		require.ErrorAs(t, node.Step(epoch, "b", []byte{format + 1}), new(*coterie.FormatError))
		require.EqualValues(t, 7, node.Dropped())
		require.Empty(t, node.Ready().Send)
		require.Error(t, node.Replay(nil))
	}
}

func TestBadCallsAreRejected(t *testing.T) {
	for _, p := range protocols {
		_, err := p.make(Config{Size: 65, Dimensions: -1, Timeout: 4})
		for _, field := range []string{"ID", "Bootstrap", "Size", "Dimensions", "Timeout"} {
			require.ErrorContains(t, err, field)
		}
		_, err = p.alone("c").Lookup(epoch, 0)
		require.ErrorIs(t, err, ErrNotJoined)
		node := p.alone("a")
		for range maxLookups {
			must(node.Lookup(epoch, 0))
		}
		_, err = node.Lookup(epoch, 0)
		require.ErrorIs(t, err, coterie.ErrOverloaded)
	}
}

// A message also serves as the response to each open request, because the fuzzer cannot guess their numbers.
func FuzzStep(f *testing.F) {
	for _, p := range protocols {
		for k := range response + 1 {
			f.Add(sample(k).encode(p.alone("a").terms))
		}
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		for i := range 2 * len(protocols) {
			node := protocols[i/2].alone([]coterie.NodeID{"a", "d"}[i%2])
			if node.Step(epoch, "b", payload) != nil {
				require.Empty(t, node.Ready().Send)
				continue
			}
			for left := 20; left > 0 && len(node.requests) > 0; left-- {
				node.take(0).then(must(node.decode(payload)))
			}
			node.Tick(epoch.Add(time.Hour))
			for _, e := range node.Ready().Send {
				must(node.decode(e.Payload))
			}
		}
	})
}
