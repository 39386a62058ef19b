package consensus

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// placement is where the Config says that a node and its peers are. It does not change while the node runs.
type placement struct {
	self   coterie.NodeID
	listen string                    // the address of the listener; empty if it is unknown
	all    map[coterie.NodeID]string // NodeConfig.Peers, with this node and with empty addresses
	peers  map[coterie.NodeID]string // the other nodes that have an address
}

func (c placement) own() string { return c.all[c.self] }

// namesCluster reports whether the Config says where the cluster is.
func (c placement) namesCluster() bool {
	listensAmongPeers := c.listen != "" && len(c.peers) > 0
	return c.own() != "" || listensAmongPeers
}

// agreesOnPeer reports whether the Config and the log have the same address for another member.
func (c placement) agreesOnPeer(logged map[coterie.NodeID]string) bool {
	for id, address := range c.peers {
		if logged[id] == address {
			return true
		}
	}
	return false
}

// allDiffer reports whether the Config and the log agree on no address.
// See displacement.mayBeCopy for the failure if a copy goes unnoticed.
func (c placement) allDiffer(logged map[coterie.NodeID]string) bool {
	own := logged[c.self]
	return own != "" && own != c.own() && c.namesCluster() && !c.agreesOnPeer(logged)
}

// anyPort reports whether an address has port 0. A node can listen there, but no peer can dial it.
func anyPort(address string) bool {
	_, port, _ := net.SplitHostPort(address) // a malformed address has no port
	return port == "0"
}

// listensAt reports whether a listener gets the connections to an address.
//
// A wrong true would let a copy pass for its original; see displacement.mayBeCopy.
func listensAt(listen, address string) bool {
	ownHost, ownPort, err := net.SplitHostPort(listen)
	host, port, _ := net.SplitHostPort(address)
	if err != nil || port != ownPort {
		return false
	}
	if host == ownHost {
		return true
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	found, _ := net.DefaultResolver.LookupIP(ctx, "ip", host) // in doubt the node is displaced
	if ownHost != "" && !net.ParseIP(ownHost).IsUnspecified() {
		own, _ := net.DefaultResolver.LookupIP(ctx, "ip", ownHost)
		return slices.ContainsFunc(own, func(ip net.IP) bool { return slices.ContainsFunc(found, ip.Equal) })
	}
	local, _ := net.InterfaceAddrs()
	return slices.ContainsFunc(local, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && slices.ContainsFunc(found, network.IP.Equal)
	})
}
