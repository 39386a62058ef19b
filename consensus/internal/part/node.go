package part

import (
	"fmt"
	"net"

	"github.com/coterie-go/coterie"
)

// CheckAddress rejects an address that the TCP transport of a Node could not dial. An empty address is valid.
func CheckAddress(id coterie.NodeID, address string) error {
	if _, _, err := net.SplitHostPort(address); err != nil && address != "" {
		return fmt.Errorf("address of %s: %w", id, err)
	}
	return nil
}
