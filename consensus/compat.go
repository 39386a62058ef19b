package consensus

import (
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/fragment"
)

// Releases 1 to 3 join no fragments.

// checkUnsplit returns an error unless a command reaches such a member in one payload.
//
// Suppose that the leader needs b for a majority, and appends a longer command. Neither that entry nor a later entry could be committed.
func (f *fit) checkUnsplit(t coterie.Transport, peer coterie.NodeID, commandBytes int) error {
	bytes := commandBytes + maxFrame
	switch {
	case fragment.Fits(t, peer, 2*bytes): // growing commands need few probes
		f.taken.Store(2 * int64(bytes))
	case fragment.Fits(t, peer, bytes):
		f.taken.Store(int64(bytes))
	default:
		return fmt.Errorf("consensus: a command of %d bytes is %w for the transport, and %s joins no fragments; upgrade that node",
			commandBytes, coterie.ErrTooLarge, peer)
	}
	return nil
}

// mayHaveOldConfig reports whether a displaced node may dial its logged addresses without waiting for a leader.
//
// Releases 1 to 3 wrote no mark. Suppose that such a cluster has moved, and restarts with its old Configs. All nodes would wait for each other.
// Releases 4 to 6 wrote no mark for a Config without peers. Such a node could move behind NAT without a leader, so its mark does not count here.
// A node with any other mark, or with a listener at its configured address, must wait. It may be a copy; see mayBeCopy for the failure.
func (p *displacement) mayHaveOldConfig() bool {
	return !p.found.isFull(p.config.self) && !listensAt(p.config.listen, p.config.own())
}
