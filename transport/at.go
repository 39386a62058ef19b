package transport

import (
	"net"
	"strings"

	"github.com/coterie-go/coterie"
)

const atAddress = "@"

// At returns a placeholder id for the node that listens at an address, "host:port". Use it for the first contact with a
// node whose real id is unknown. Packages udp and tcp can send to such an id.
func At(address string) coterie.NodeID { return coterie.NodeID(atAddress + address) }

// AddressOf returns the address in an id from [At], and false for any other id.
func AddressOf(id coterie.NodeID) (address string, ok bool) {
	address, ok = strings.CutPrefix(string(id), atAddress)
	if !ok {
		return "", false
	}
	_, _, err := net.SplitHostPort(address)
	return address, err == nil
}
