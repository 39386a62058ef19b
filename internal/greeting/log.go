package greeting

import "log/slog"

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
