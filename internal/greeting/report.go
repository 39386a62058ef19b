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

// Log writes a Report to a log. The level is Warn if an operator must act on it. Call it for reports with News only.
func (r Report) Log(log *slog.Logger) {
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
		with.Info("peer found", "group", r.Greeting.Group, "version", r.Greeting.Version)
	}
	switch r.Ours {
	case OtherDisk:
		with.Warn("a peer reports that this node's data directory was wiped or replaced")
	case OlderDisk:
		with.Warn("the peer has seen a newer state of this node's directory: this is an older copy")
	case UnknownDisk, FirstDisk, SameDisk:
	}
}
