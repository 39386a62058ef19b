package embed

import (
	"cmp"
	"context"
	"fmt"

	"github.com/coterie-go/coterie"
)

// Overview is one node's view of its cluster. The stores are described as far as this node has applied the log.
type Overview struct {
	ID       coterie.NodeID `json:"id"`
	Cluster  string         `json:"cluster"` // the random identity of the cluster; empty before it is bootstrapped
	Leader   coterie.NodeID `json:"leader"`  // empty if none is known
	Term     uint64         `json:"term"`
	Problem  string         `json:"problem,omitempty"` // why this node cannot serve
	Members  []Member       `json:"members"`
	Revision uint64         `json:"revision"`
	Keys     int            `json:"keys"`
	KV       Fill           `json:"kv"`
	Queues   Fill           `json:"queues"`
	Depths   map[string]int `json:"depths"`             // the messages of each queue
	Warnings []string       `json:"warnings,omitempty"` // trouble of any member, and stores that are nearly full
}

// Member describes a member of the cluster.
type Member struct {
	ID      coterie.NodeID `json:"id"`
	Address string         `json:"address"`
	Role    string         `json:"role"` // "leader", "voter" or "learner"
	Applied uint64         `json:"applied"`
	Lag     uint64         `json:"lag"`               // entries behind the member that has applied most; 0 without a response
	Problem string         `json:"problem,omitempty"` // "no answer", or why the member cannot serve
}

// Fill is the size of a store and its limit.
type Fill struct {
	Bytes    int64 `json:"bytes"`
	MaxBytes int64 `json:"max_bytes"`
}

// String returns the size and its share of the limit, such as "12.0 of 1024.0 MiB (1%)".
func (f Fill) String() string {
	return fmt.Sprintf("%.1f of %.1f MiB (%.0f%%)", float64(f.Bytes)/(1<<20), float64(f.MaxBytes)/(1<<20), 100*float64(f.Bytes)/float64(f.MaxBytes))
}

// Overview asks all members for their state. It needs no leader. It first calls [Node.Ready], and then waits up to two
// election timeouts for a silent member.
func (n *Node) Overview(ctx context.Context) Overview {
	m, keys, queues := n.raft.Metrics(), n.machine.keys.Metrics(), n.machine.queues.Metrics()
	o := Overview{
		ID: n.cfg.ID, Leader: m.Leader, Term: m.Term, Revision: keys.Revision, Keys: keys.Keys, Members: []Member{},
		KV: Fill{keys.Bytes, keys.MaxBytes}, Queues: Fill{queues.Bytes, queues.MaxBytes}, Depths: map[string]int{},
	}
	if m.Members.Identity != 0 {
		o.Cluster = fmt.Sprintf("%016x", m.Members.Identity)
	}
	if err := n.Ready(ctx); err != nil { // a leader stays if its followers answer with lost disks, but it cannot serve
		o.Problem = err.Error()
	}
	for name, info := range queues.Queues {
		o.Depths[name] = info.Depth
	}
	var ids []coterie.NodeID
	for _, member := range m.Members.Members {
		ids = append(ids, member.ID)
	}
	reports, most := n.survey(ctx, ids), uint64(0)
	for id, r := range reports {
		if r.foreign(m.Members.Identity) {
			reports[id] = report{Problem: fmt.Sprintf("belongs to another cluster, %016x; empty the directories of the wrong cluster", r.Cluster)}
		}
		most = max(most, reports[id].Applied)
	}
	for _, member := range m.Members.Members {
		entry := Member{ID: member.ID, Address: cmp.Or(member.Address, n.cfg.Peers[member.ID]), Role: member.Role.String(), Problem: "no answer"}
		if r, answered := reports[member.ID]; answered {
			entry.Applied, entry.Lag, entry.Problem = r.Applied, most-r.Applied, r.Problem
		}
		if member.ID == m.Leader {
			entry.Role = "leader"
		}
		o.Members = append(o.Members, entry)
		for _, warning := range append(reports[member.ID].Warnings, entry.Problem) {
			if warning != "" && warning != o.Problem {
				o.Warnings = append(o.Warnings, fmt.Sprintf("node %s: %s", member.ID, warning))
			}
		}
	}
	if keys.Fill > warnAtFill {
		o.Warnings = append(o.Warnings, fmt.Sprintf("the keys take %v; delete some, or raise the limit", o.KV))
	}
	if queues.Fill > warnAtFill {
		o.Warnings = append(o.Warnings, fmt.Sprintf("the queues take %v; work them off, or raise the limit", o.Queues))
	}
	return o
}
