package swim

import (
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/seam"
	"github.com/coterie-go/coterie/membership"
	"github.com/coterie-go/coterie/transport"
)

// addressing holds the optional methods of a transport that concern addresses. Each field may be nil.
type addressing struct {
	setter     transport.PeerSetter
	book       transport.PeerBook // setter, if it is one; an inner book would bypass a wrapper's SetPeer
	departures transport.DepartureSetter
	hidden     error // names the wrapper that leaves setter nil
}

// addressingOf returns an error if one of the methods has another signature.
func addressingOf(t coterie.Transport) (a addressing, err error) {
	a.setter, _ = coterie.As[transport.PeerSetter](t)
	a.book, _ = a.setter.(transport.PeerBook)
	a.departures, _ = coterie.As[transport.DepartureSetter](t)
	a.hidden = seam.CheckVisible(t, seam.Method[transport.PeerSetter]("SetPeer"))
	return a, seam.CheckSignatures[interface {
		transport.PeerSetter
		transport.DepartureSetter
	}](t)
}

// setDeparted tells the transport whether a member has failed or left, so that the transport can save dials.
func (a addressing) setDeparted(m membership.Member[[]byte]) {
	var since time.Time
	if m.State > membership.Suspect {
		since = m.Since
	}
	if a.departures != nil {
		a.departures.SetDeparted(m.ID, since)
	}
}
