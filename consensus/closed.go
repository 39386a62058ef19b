package consensus

import (
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
)

// disconnector is an optional interface of a Core: it hears when the connection from another node has closed.
type disconnector interface {
	Disconnected(now time.Time, id coterie.NodeID)
}

// watchPeers tells the core of closed connections, if it wants to hear of them and the transport knows. It returns the
// function that ends that.
func (d *driver) watchPeers(core Core) (stop func()) {
	watcher, ok := d.cfg.Transport.(transport.PeerWatcher)
	if _, wants := core.(disconnector); !ok || !wants {
		return func() {}
	}
	watcher.WatchPeers(func(peer coterie.NodeID, event transport.PeerEvent) {
		if event == transport.PeerClosed {
			_ = d.host.Post(func(now time.Time, core Core) { core.(disconnector).Disconnected(now, peer) }) // fails only after the host has stopped
		}
	})
	return func() { watcher.WatchPeers(nil) }
}

// fitter is an optional interface of a Core: it sends shorter pieces after the transport has refused a message.
type fitter interface {
	TooLarge(now time.Time, to coterie.NodeID, bytes int) (shorter bool)
}

// tooLarge returns the host.Config.TooLarge of a core, or nil.
func tooLarge(core Core) func(time.Time, coterie.NodeID, int) bool {
	if f, ok := core.(fitter); ok {
		return f.TooLarge
	}
	return nil
}
