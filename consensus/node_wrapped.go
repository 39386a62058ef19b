package consensus

import (
	"sync"
	"time"

	"github.com/coterie-go/coterie/internal/seam"
	"github.com/coterie-go/coterie/transport"
)

// checkAddressMethods rejects a transport of the caller whose SetPeer or LocatePeer has another signature.
func (cfg NodeConfig) checkAddressMethods() error {
	return seam.CheckSignatures[interface {
		transport.PeerSetter
		transport.PeerLocator
	}](cfg.Driver.Transport)
}

// warnOfHiddenAddresses returns a handler of events for a transport whose wrapper hides SetPeer, or nil for another transport.
// Such a transport works with static peers. So the handler warns only of an address that the Config lacks, and only once.
func (cfg NodeConfig) warnOfHiddenAddresses() func(time.Time, any) {
	hidden := seam.CheckVisible(cfg.Driver.Transport, seam.Method[transport.PeerSetter]("SetPeer"))
	if hidden == nil {
		return nil
	}
	var once sync.Once
	return func(_ time.Time, event any) {
		members := cfg.Addresses(event)
		if members == nil {
			return
		}
		for id, address := range members {
			if id != cfg.ID && address != "" && address != cfg.Peers[id] {
				once.Do(func() {
					cfg.Log.Warn("consensus: cannot give the transport a member's address", "node", cfg.ID, "peer", id, "err", hidden)
				})
			}
		}
	}
}
