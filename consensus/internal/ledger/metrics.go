package ledger

import "time"

// Metrics describes a replica of hotstuff or tendermint. The counters begin at its start.
type Metrics struct {
	Blocks       uint64 // The replica has executed so many blocks.
	Rounds       uint64 // The replica has given up so many rounds or views.
	Fetched      uint64 // So many blocks came from the log of another replica.
	Snapshots    uint64 // So many own snapshots have replaced the log.
	Unattested   uint64 // So many own snapshots have replaced the log although too few replicas attested them.
	Installs     uint64 // So many snapshots came from another replica.
	BadSnapshots uint64 // So many incoming snapshots had false content.
	Ignored      uint64 // So many valid votes and proposals were for another height, round or branch.
	Refused      uint64 // The Node has dropped so many messages as malformed or falsely signed.
	Diverged     uint64 // The replica has found so many forks, and snapshots that differ from an attested snapshot.
	Rejoining    bool   // A peer drops the votes of this replica, or says so, until its way back has ended.
	DoubleVotes  uint64 // A replica has signed two different votes for one step so many times. The log names the replica.

	Depth        int           // So many commands of this replica wait for their commit.
	PendingBytes int           // The waiting commands have so many bytes. The replica refuses commands beyond 64 MiB.
	OldestAge    time.Duration // The oldest waiting command has waited for so long. It is 0 if no command waits.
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
