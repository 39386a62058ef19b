package lock

import (
	"time"

	"github.com/coterie-go/coterie"
)

// PeerCore is a mutual exclusion algorithm among peers, without a server. The Cores of packages ricart, maekawa,
// tokenring, suzuki and centralized implement it. Each name is an independent lock. The application calls Request and
// Release, and receives the events [Entered], [Refused] and [Forfeited].
type PeerCore interface {
	coterie.Core
	// Request asks for the named lock for this node. One Entered or Refused event follows, unless Release comes first.
	// Request does nothing if the node already holds the lock or waits for it.
	Request(now time.Time, name string)
	// Release releases a held lock, or withdraws a pending request. For any other name it does nothing.
	Release(now time.Time, name string)
}

// Entered is a PeerCore event: the node holds the lock until it releases it. The event is emitted at the end of a batch,
// and only if the node still holds the lock then. A lock that was acquired and released in the same batch is never
// reported.
type Entered struct {
	Name  string
	Token uint64 // larger than every earlier holder's token for the name; each package lists its exceptions after a lost token
}

// Refused is a PeerCore event: the node will not get the lock, and has dropped the request.
type Refused struct {
	Name string
	Err  error
}

// Forfeited is a PeerCore event: the node has lost the lock, or may have lost it, without releasing it. A node that
// restarts holds no locks, and gets no event for that.
type Forfeited struct {
	Name string
}
