package greeting

import "github.com/coterie-go/coterie"

// maxAddress bounds a return address, in bytes. The longest DNS name and a port fit.
const maxAddress = 260

// ReturnAddress returns the setting by which a node asks for responses from nodes that lack its address. The setting is named after
// the node, so that no peer compares it.
func ReturnAddress(id coterie.NodeID, address string) Setting { return Equal(addressName(id), address) }

func addressName(id coterie.NodeID) string { return "the address of " + string(id) }

// ReturnAddressIn returns the ReturnAddress of a payload's sender, or "" if the payload is not a handshake with that setting.
func ReturnAddressIn(from coterie.NodeID, payload []byte) string {
	if !Is(payload) {
		return ""
	}
	l, err := decode(payload)
	if err != nil {
		return "" // Step reports the error
	}
	s, _ := l.Setting(addressName(from))
	if len(s.Value) > maxAddress {
		return ""
	}
	return s.Value
}
