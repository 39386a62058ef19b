package udp

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
)

// Each datagram has a new, long name with control characters.
func TestDroppedDatagramsAreLoggedRarely(t *testing.T) {
	for want, datagram := range map[string]func(name coterie.NodeID) []byte{
		"for another node":    func(name coterie.NodeID) []byte { return appendDatagram(nil, name, name, nil) },
		"unreadable datagram": func(name coterie.NodeID) []byte { return []byte(name) },
		"not among the peers": func(name coterie.NodeID) []byte { return appendDatagram(nil, name, "a", nil) },
		"no handler":          func(coterie.NodeID) []byte { return appendDatagram(nil, "a", "a", nil) },
	} {
		synctest.Test(t, func(t *testing.T) {
			var log testkit.Log
			node, err := Start(Config{ID: "a", Conn: newQuiet(), RefuseUnknown: true, Log: log.Logger()})
			require.NoError(t, err)
			defer node.Close()
			for i := range 300 {
				node.take(datagram(coterie.NodeID(fmt.Sprint(i, strings.Repeat("\n", 1000)))), netip.AddrPort{})
				time.Sleep(time.Second)
			}
			require.Equal(t, 1, strings.Count(log.String(), "WARN"), want)
			require.Contains(t, log.String(), want)
			require.Less(t, len(log.String()), 1500, want)
		})
	}
}

func TestBrokenSocketIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log testkit.Log
		node, err := Start(Config{ID: "a", Conn: &broken{}, Log: log.Logger()})
		require.NoError(t, err)
		defer node.Close()
		time.Sleep(5 * time.Minute)
		require.Equal(t, 1, strings.Count(log.String(), "cannot read"))
	})
}

func TestMuxUsesTheLog(t *testing.T) {
	var log testkit.Log
	node, err := Start(Config{ID: "a", Conn: newQuiet(), Log: log.Logger()})
	require.NoError(t, err)
	defer transport.NewMux(node).Close()
	node.take(appendDatagram(nil, "b", "a", []byte("no header")), netip.AddrPort{})
	require.Contains(t, log.String(), "Mux dropped an unreadable payload")
}
