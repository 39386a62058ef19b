package greeting

import (
	"log/slog"

	"github.com/coterie-go/coterie"
)

// Report is an event: the result of a received greeting.
type Report struct {
	Self, Peer coterie.NodeID
	Greeting   Greeting
	News       bool  // it differs from the last Report on this peer: the application should hear of it
	Err        error // why the peer is refused: a *MismatchError, or several joined
	Foreign    bool  // it is of another group
	Asks       bool  // it wants an answer, as a first greeting to a member does; an answer to a stranger never does
	Disk       Disk  // the peer's folder, compared with the known one
	Ours       Disk  // this node's folder, as the peer judges it
	Answers    bool  // it answers this node's newest greeting
	Renamed    bool  // it is Foreign now, and was of this group before, on the same disk; only a Gate says so
	Stranger   bool  // see the type StrangerError; only a Gate says so
	// Learned is true if Greeting.Folder becomes the known folder of the peer. A protocol that recognises its peers
	// after a restart saves the folder, and passes it to Recall during the replay.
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
		with.Warn("peer runs on an older copy of its folder, or two nodes run on copies of one folder", "start", r.Greeting.Starts)
	case UnknownDisk, FirstDisk, SameDisk:
		with.Info("peer found", "group", r.Greeting.Group, "version", r.Greeting.Version)
	}
	switch r.Ours {
	case OtherDisk:
		with.Warn("the peer knew this node with another folder")
	case OlderDisk:
		with.Warn("the peer has seen a newer state of this node's folder: this is an older copy")
	case UnknownDisk, FirstDisk, SameDisk:
	}
}
