package ledger

import "time"

// Metrics describes a replica of hotstuff or tendermint. The counters begin at its start.
type Metrics struct {
	Blocks       uint64 `help:"Blocks that were executed."`
	Rounds       uint64 `help:"Rounds or views that were given up."`
	Fetched      uint64 `help:"Blocks that came from the log of another replica."`
	Snapshots    uint64 `help:"Own snapshots that have replaced the log."`
	Unattested   uint64 `help:"Own snapshots that have replaced the log, although too few replicas attested them."`
	Installs     uint64 `help:"Snapshots that came from another replica."`
	BadSnapshots uint64 `help:"Incoming snapshots with false content."`
	Ignored      uint64 `help:"Valid votes and proposals for another height, round or branch."`
	Refused      uint64 `help:"Messages that the Node has dropped as malformed or falsely signed."`
	Diverged     uint64 `help:"Forks, and snapshots of any replica that differ from an attested snapshot. The log names the replica."`
	Rejoining    bool   `help:"It is 1 while a peer drops the votes of this replica, or says so, until its way back has ended."`
	DoubleVotes  uint64 `help:"Times that a peer has signed two different votes for one step. The log names the peer."`

	Depth        int           `help:"Commands of this replica that wait for their commit."`
	PendingBytes int           `help:"Bytes of the waiting commands. The replica rejects commands beyond 64 MiB."`
	OldestAge    time.Duration `help:"Time for which the oldest waiting command has waited."`
}

// Metrics returns the metrics at the time of the last call.
func (r *Replica) Metrics() Metrics {
	m, o := r.Counts, &r.own
	m.Rejoining, m.Depth, m.PendingBytes = r.probing, len(o.arrivals), o.bytes
	if m.Depth > 0 {
		m.OldestAge = r.Now.Sub(o.arrivals[0])
	}
	return m
}
