package greeting

import (
	"log/slog"

	"github.com/coterie-go/coterie"
)

// Report is an event: the result of a received handshake.
type Report struct {
	Self, Peer coterie.NodeID
	Greeting   Handshake // traces print this name
	News       bool      // it differs from the last Report on this peer: the application should hear of it
	Err        error     // why the peer is rejected: a *MismatchError, or several joined
	Foreign    bool      // it is of another group
	Asks       bool      // it wants a response, as a first handshake to a member does; a response to a stranger never does
	Disk       Disk      // the peer's directory, compared with the known one
	Ours       Disk      // this node's directory, as the peer judges it
	Answers    bool      // it answers this node's newest handshake
	Renamed    bool      // it is Foreign now, and was of this group before, on the same disk; only a Gate says so
	Stranger   bool      // see the type StrangerError; only a Gate says so
	// Learned is true if Greeting.Directory becomes the known directory of the peer. A protocol that recognises its peers
	// after a restart saves the directory, and passes it to Recall during the replay.
	Learned bool
}

// Reporter logs the Reports of one node, without repeating "peer found". A peer sends several handshakes while its group forms, and
// most of them tell an operator nothing new. The zero value is ready to use. It is not safe for concurrent use.
//
// A field of Report cannot do this work, because programs get Reports as events, and traces print all their fields.
type Reporter struct {
	found map[coterie.NodeID]foundPeer // all peers, unless their last handshake caused a warning about them
}

type foundPeer struct {
	handshake Handshake // the last one
	isNew     bool      // see [Reporter.IsNew]
}

// IsNew reports whether the peer is in its first start, on the first directory that this node has known of it.
func (p *Reporter) IsNew(peer coterie.NodeID) bool { return p.found[peer].isNew }

// maxFound bounds Reporter.found, because members come and go. At the bound it is emptied, and a line may repeat.
const maxFound = 256

// Log is [Report.Log], but reports a peer as found only in these cases:
//   - The peer is new, has restarted, or names another group.
//   - This node has rejected the peer, or has warned of its disk.
//   - This node has forgotten the peer, and gets its handshake again.
func (p *Reporter) Log(log *slog.Logger, r Report) {
	last, known := p.found[r.Peer]
	r.log(log, known && r.Greeting.updates(&last.handshake))
	if r.Err != nil || r.Stranger || r.Disk.Lost() {
		delete(p.found, r.Peer)
		return
	}
	if p.found == nil || (!known && len(p.found) >= maxFound) {
		p.found = map[coterie.NodeID]foundPeer{}
	}
	p.found[r.Peer] = foundPeer{r.Greeting, (last.isNew || r.Disk == FirstDisk) && r.Greeting.Starts <= 1}
}

// updates reports whether g is a later handshake than old, from the same process and the same group.
func (g *Handshake) updates(old *Handshake) bool {
	// Starts goes from 0 to 1 without a restart, when the directory gets its identity.
	sameStart := g.Incarnation() == old.Incarnation() && max(g.Starts, 1) == max(old.Starts, 1)
	return sameStart && g.Group == old.Group && g.serial > old.serial
}

// Log writes a Report to a log. The level is Warn if an operator must act on it. Call it for reports with News only.
// A node that logs healthy peers too uses a [Reporter].
func (r Report) Log(log *slog.Logger) { r.log(log, false) }

func (r Report) log(log *slog.Logger, alreadyFound bool) {
	with := log.With("node", r.Self, "peer", r.Peer)
	if r.Err == nil && r.Stranger {
		r.Err = StrangerError{r.Peer}
	}
	if r.Err != nil {
		with.Warn("peer refused", "err", r.Err)
		return
	}
	switch r.Disk {
	case OtherDisk:
		with.Warn("peer has lost its disk, or two nodes have this name", "folder", r.Greeting.Disk)
	case OlderDisk:
		with.Warn("peer runs on an older copy of its directory, or two nodes run on copies of one directory", "start", r.Greeting.Starts)
	case UnknownDisk, FirstDisk, SameDisk:
		if !alreadyFound {
			with.Info("peer found", "group", r.Greeting.Group, "version", r.Greeting.Version)
		}
	}
	switch r.Ours {
	case OtherDisk:
		with.Warn("a peer reports that this node's data directory was wiped or replaced")
	case OlderDisk:
		with.Warn("the peer has seen a newer state of this node's directory: this is an older copy")
	case UnknownDisk, FirstDisk, SameDisk:
	}
}
