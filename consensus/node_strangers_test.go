package consensus

import (
	"fmt"
	"log/slog"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// firstAddresses is a transport.PeerLocator that keeps the first address of each peer.
type firstAddresses map[coterie.NodeID]string

func (f firstAddresses) LocatePeer(id coterie.NodeID, addresses []string, _ bool) error {
	delete(f, id)
	if len(addresses) > 0 {
		f[id] = addresses[0]
	}
	return nil
}

func TestStrangersAreBoundedAndMoveNoMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := firstAddresses{}
		book := newAddressBook("a", link, map[coterie.NodeID]string{"b": "b:1"}, slog.New(slog.DiscardHandler))
		respond := func(id coterie.NodeID, address string) {
			book.noteReturnAddress(id, address)
			book.insist(id)
		}
		located := func() firstAddresses {
			book.mu.Lock()
			defer book.mu.Unlock()
			return maps.Clone(link)
		}
		respond("b", "wrong:1")
		respond("c", "c:1")
		respond("c", "c:2")
		require.Equal(t, firstAddresses{"b": "b:1", "c": "c:2"}, located())

		book.learn(time.Now(), moved{"c": "c:3"}.addresses())
		members := firstAddresses{"b": "b:1", "c": "c:3"}
		for i := range 2 * maxStrangers {
			respond(coterie.NodeID(fmt.Sprint(i)), "stranger:1")
		}
		require.Len(t, located(), len(members)+maxStrangers)
		time.Sleep(strangerTime + time.Second)
		require.Equal(t, members, located())

		respond("d", "d:1")
		require.NoError(t, book.Close())
		respond("e", "e:1")
		require.Equal(t, members, located())
	})
}
