package swim

import (
	"fmt"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/membership"
	"github.com/stretchr/testify/require"
)

// News that there was nobody to tell of is dropped, and what takes its place later is told: the count of news does not
// fall below what there is.
func TestNewsIsToldAfterATimeAlone(t *testing.T) {
	c := newTestCore(t, Config{})
	require.NoError(t, c.Update(start, []byte("1")))
	mustStep(t, c, packet(says{id: "x", life: 1}))
	mustStep(t, c, packet(says{id: "x", state: membership.Left, inc: 1, life: 1}))
	c.Tick(start.Add(2 * time.Second))
	require.Zero(t, c.news.changes.count)
	require.NoError(t, c.Update(start.Add(3*time.Second), []byte("2")))
	mustStep(t, c, packet(says{id: "x", inc: 2, life: 1}))
	require.Equal(t, 2, c.news.changes.count)
	c.Ready()
	c.Tick(start.Add(4 * time.Second))
	told := 0
	for _, e := range c.Ready().Send {
		msgs, err := decode(nil, e.Payload[1:])
		require.NoError(t, err)
		for _, m := range msgs {
			if m.kind == kindRecord && string(m.rec.id) == "self" {
				told++
			}
		}
	}
	require.NotZero(t, told)
}

// Who has sent broadcasts, or has much metadata, is forgotten as others are.
func TestForgetsWhoeverIsGone(t *testing.T) {
	c := newTestCore(t, Config{ForgetAfter: time.Minute})
	mustStep(t, c, packet(says{id: "plain", life: 1}, says{id: "loud", life: 1}, says{id: "large", life: 1, meta: fmt.Sprintf("%300d", 1)}))
	mustStep(t, c, appendUser([]byte{formatPlain}, "loud", 1, 1, []byte("hello")))
	for _, id := range []string{"plain", "loud", "large"} {
		mustStep(t, c, packet(says{id: id, state: membership.Left, inc: 1, life: 1, meta: c.table.get(id).meta()}))
	}
	mustStep(t, c, packet(says{id: "late", state: membership.Dead, life: 1, meta: fmt.Sprintf("%300d", 1)}))
	for s := range 300 {
		c.Tick(start.Add(time.Duration(s) * time.Second))
		c.Ready()
	}
	for _, id := range []string{"plain", "loud", "large", "late"} {
		require.Equal(t, "unknown", stateOf(c, id), id)
	}
	requireInvariants(t, c)
}

// A sum of metadata may be 0.
func TestMetadataOfSumZero(t *testing.T) {
	for s := membership.Alive; s <= membership.Left; s++ {
		c := newTestCore(t, Config{})
		b := wire.AppendUvarint(wire.AppendString([]byte{formatPlain, kindRecord, byte(s)}, "x"), 1)
		b = wire.AppendString(wire.AppendUint32(b, 1), "")
		if s == membership.Suspect {
			b = wire.AppendString(b, "somebody")
		}
		mustStep(t, c, wire.AppendUint64(wire.AppendUvarint(b, 300), 0))
		mustStep(t, c, wire.AppendUint64([]byte{formatPlain, kindDigest}, 1)) // another view: it gets this one
		c.Tick(start.Add(2 * time.Second))
		requireInvariants(t, c)
	}
}

// At the end of the incarnations a member still says what others understand.
func TestLastIncarnation(t *testing.T) {
	c := newTestCore(t, Config{})
	mustStep(t, c, packet(says{id: "self", state: membership.Suspect, inc: maxIncarnation, life: c.self.life}))
	c.Leave(start.Add(time.Second))
	require.NoError(t, c.Join(start.Add(2*time.Second)))
	c.Leave(start.Add(3 * time.Second))
	c.Ready()
	mustStep(t, c, wire.AppendUint64([]byte{formatPlain, kindDigest}, 1))
	sent := c.Ready().Send
	require.NotEmpty(t, sent)
	for _, e := range sent {
		_, err := decode(nil, e.Payload[1:])
		require.NoError(t, err)
	}
}

// Who changes its metadata while that is being fetched takes the turn of one, not of all.
func TestOneFetchForEachMember(t *testing.T) {
	c := newTestCore(t, Config{})
	for inc := range uint32(2 * fetchesAtOnce) {
		mustStep(t, c, packet(says{id: "busy", inc: inc, life: 1, meta: fmt.Sprintf("%300d", inc)}))
	}
	mustStep(t, c, packet(says{id: "other", life: 1, meta: fmt.Sprintf("%300d", 1)}))
	require.Len(t, c.fetches.members, 2)
	require.NotEqual(t, int64(never), c.table.get("other").ext.fetch.at, "it waits for busy")
}

// Members forget at different times. One that had forgotten the dead learned of it again from the view of another that
// had not, and told that one in its turn after it had: in a group that changes all the time nobody was ever forgotten.
func TestForgottenStaysForgotten(t *testing.T) {
	for _, gone := range []membership.State{membership.Dead, membership.Left} {
		c := newTestCore(t, Config{ForgetAfter: time.Minute})
		mustStep(t, c, packet(says{id: "friend", life: 1}, says{id: "x", life: 1}))
		mustStep(t, c, packet(says{id: "x", state: gone, inc: 1, life: 1}))
		for s := range 200 {
			c.Tick(start.Add(time.Duration(s) * time.Second))
			c.Ready()
		}
		require.Equal(t, "unknown", stateOf(c, "x"))
		mustStep(t, c, view(says{id: "x", state: gone, inc: 1, life: 1}))
		require.Equal(t, "unknown", stateOf(c, "x"))
		requireInvariants(t, c)
	}
}

// book is a transport that is told where peers are.
type book struct {
	coterie.Transport
	peers map[coterie.NodeID]string
}

func (book) LocalID() coterie.NodeID { return "self" }

func (b book) SetPeer(id coterie.NodeID, address string) error {
	b.peers[id] = address
	return nil
}

// Seeds are tried forever, so that halves come together after a partition of any length. Their addresses, which nobody
// but the transport knows, must outlast their being forgotten.
func TestForgottenSeedKeepsItsAddress(t *testing.T) {
	b := book{peers: map[coterie.NodeID]string{"seed": "host:1", "x": "host:2"}}
	n := &Node{core: &guarded{core: newTestCore(t, Config{Seeds: []coterie.NodeID{"seed"}})}, transport: b, addresses: addressing{setter: b}}
	for id := range b.peers {
		n.handle(membership.Event[[]byte]{Kind: membership.EventForget, Member: membership.Member[[]byte]{ID: id}})
	}
	require.Equal(t, map[coterie.NodeID]string{"seed": "host:1", "x": ""}, b.peers)
}
