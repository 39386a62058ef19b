package embed

import (
	"cmp"
	"context"
	"fmt"
	"sync"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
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
	Problem string         `json:"problem,omitempty"` // "no answer", or why the member cannot serve: the error of its Node.Ready
	// Version is the version of this module in the member's program, as in a go.mod. It is "(devel)" for a build without a version,
	// and empty without a response.
	Version string `json:"version,omitempty"`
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

// Overview asks all members for their state. It needs no leader. A member has a Problem if it is silent,
// or if its [Node.Ready] fails.
//
// Overview waits up to two election timeouts for a silent member, and up to six for a member that answers but is slow.
func (n *Node) Overview(ctx context.Context) Overview {
	m, keys, queues := n.raft.Metrics(), n.machine.keys.Metrics(), n.machine.queues.Metrics()
	o := Overview{
		ID: n.cfg.ID, Leader: m.Leader, Term: m.Term, Revision: keys.Revision, Keys: keys.Keys, Members: []Member{},
		KV: Fill{keys.Bytes, keys.MaxBytes}, Queues: Fill{queues.Bytes, queues.MaxBytes}, Depths: map[string]int{},
	}
	if m.Members.Identity != 0 {
		o.Cluster = fmt.Sprintf("%016x", m.Members.Identity)
	}
	for name, info := range queues.Queues {
		o.Depths[name] = info.Depth
	}
	var ids []coterie.NodeID
	for _, member := range m.Members.Members {
		ids = append(ids, member.ID)
	}
	var own sync.WaitGroup
	own.Go(func() { o.Problem = textOf(n.Ready(ctx)) }) // a leader stays if its followers answer with lost disks, but it cannot serve
	reports := gather(ids, func(id coterie.NodeID) (report, error) { return n.examine(ctx, id) })
	own.Wait()
	n.addMembers(&o, m.Members, reports)
	if keys.Fill > warnAtFill {
		o.Warnings = append(o.Warnings, fmt.Sprintf("the keys take %v; delete some, or raise the limit", o.KV))
	}
	if queues.Fill > warnAtFill {
		o.Warnings = append(o.Warnings, fmt.Sprintf("the queues take %v; work them off, or raise the limit", o.Queues))
	}
	return o
}

// addMembers adds the members and their warnings. A warning does not repeat Overview.Problem.
func (n *Node) addMembers(o *Overview, members raft.Membership, reports map[coterie.NodeID]report) {
	var most uint64
	for id, r := range reports {
		if r.foreign(members.Identity) {
			problem := fmt.Sprintf("belongs to another cluster, %016x; empty the directories of the wrong cluster", r.Cluster)
			reports[id] = report{Problem: problem, Version: r.Version}
		}
		most = max(most, reports[id].Applied)
	}
	for _, member := range members.Members {
		entry := Member{ID: member.ID, Address: cmp.Or(member.Address, n.cfg.Peers[member.ID]), Role: member.Role.String(), Problem: "no answer"}
		r, answered := reports[member.ID]
		if answered {
			entry.Applied = r.Applied
			entry.Lag = most - r.Applied
			entry.Problem = r.Problem
			entry.Version = r.Version
		}
		if member.ID == o.Leader {
			entry.Role = "leader"
		}
		if member.ID == n.cfg.ID {
			entry.Problem = o.Problem
			entry.Version = ownVersion()
		} else if entry.Problem != "" {
			r.Warnings = append(r.Warnings, entry.Problem)
		}
		o.Members = append(o.Members, entry)
		for _, warning := range r.Warnings {
			if warning != "" { // Config.Warnings may return it
				o.Warnings = append(o.Warnings, fmt.Sprintf("node %s: %s", member.ID, warning))
			}
		}
	}
}

// examine returns the report of a member. The Problem of another member includes the result of its Node.Ready.
//
// That result has a call and a timeout of its own. The Ready of a lagging member takes as long as the wait for a report, so within
// one call the member would pass for silent.
func (n *Node) examine(ctx context.Context, id coterie.NodeID) (report, error) {
	r, err := n.reportOf(ctx, id)
	if err != nil || id == n.cfg.ID || r.Problem != "" {
		return r, err
	}
	// Ready takes two election timeouts. The other two are for the round trips that open a session and make the call.
	ctx, cancel := context.WithTimeout(ctx, 4*n.cfg.ElectionTimeout)
	defer cancel()
	if r.Problem, err = ask[string](ctx, n, id, methodReady, change{}); err != nil {
		r.Problem = fmt.Sprintf("it answers, but has not confirmed that it is ready: %v; check its /readyz", err)
	}
	return r, nil
}

func textOf(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
