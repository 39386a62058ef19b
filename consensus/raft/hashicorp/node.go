package hashicorp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/coterie-go/coterie/consensus/raft"
)

// Node is a Raft node whose state machine is an FSM. The embedded node has the calls for leaders, members and reads.
// Its methods are safe for concurrent use.
type Node struct { //nolint:recvcheck // see deposed.go
	*raft.Node
	machine         *machine
	electionTimeout time.Duration // as in raft.Config: 0 is the default
}

// Start is [raft.Start] with an FSM in place of Config.StateMachine. It rejects a Config.Dir that has files of hashicorp/raft,
// and an FSM with the method StoreConfiguration.
func Start(cfg raft.Config, fsm hraft.FSM) (*Node, error) {
	if fsm == nil || cfg.StateMachine != nil {
		return nil, errors.New("hashicorp: Start needs an FSM, and Config.StateMachine must be nil")
	}
	// Both libraries use a directory "snapshots". This node would write into the only copy that the operator can go back to.
	if name := findPreviousFile(cfg.Dir); name != "" {
		return nil, fmt.Errorf("hashicorp: Config.Dir has %s, a file of hashicorp/raft; start on a new directory, and call Import", name)
	}
	// The FSM would lack the members, and might decide by them.
	if _, ok := fsm.(hraft.ConfigurationStore); ok {
		return nil, errors.New("hashicorp: this node cannot call StoreConfiguration of the FSM; follow raft.ConfigChanged in Node.Events, " +
			"and delete the method, or hide it in a struct that embeds raft.FSM or raft.BatchingFSM")
	}
	m := newMachine(fsm)
	cfg.StateMachine = m
	node, err := raft.Start(cfg)
	if err != nil {
		return nil, err
	}
	return &Node{Node: node, machine: m, electionTimeout: cfg.ElectionTimeout}, nil
}

// Apply replicates a command. It returns the response of this node's FSM, and the Log.Index of the command. Call it on the leader.
// The errors are the same as for Propose. An error that the FSM returns is a response, as in hashicorp/raft.
//
// Unlike Propose, Apply does not wait for a lost quorum to return. It fails with coterie.ErrUnknownOutcome when the node has neither led nor
// had an entry to apply for one Config.ElectionTimeout. The command may still be committed, as after ErrLeadershipLost of hashicorp/raft.
func (n *Node) Apply(ctx context.Context, command []byte) (response any, index uint64, err error) {
	from := n.machine.upcoming.Load()
	err = n.untilDeposed(ctx, func(ctx context.Context) error {
		_, index, err = n.ProposeIndexed(ctx, command)
		return err
	})
	if err != nil {
		return nil, 0, err
	}
	return from.find(index), index, nil
}

// Export writes a snapshot of the FSM that has all acknowledged writes. Give the result and the bytes to Restore of hashicorp/raft,
// on the leader of a new cluster. Its indexes then continue above the indexes of this cluster.
//
// Any node can export. Export waits for a snapshot in progress. After an error, w may have a part of the snapshot.
// Persist runs within this call, so Close does not wait for it. The bytes have no checksum; add your own if they travel.
func (n *Node) Export(ctx context.Context, w io.Writer) (*hraft.SnapshotMeta, error) {
	counter := &countingWriter{w: w}
	for {
		index, err := n.ExportState(ctx, counter)
		if err == nil {
			return &hraft.SnapshotMeta{Version: hraft.SnapshotVersionMax, Index: index, Size: counter.bytes}, nil
		}
		open, ok := errors.AsType[openSnapshotError](err)
		if !ok {
			return nil, err
		}
		select { // the next try returns the error of the last two cases
		case <-open.released:
		case <-ctx.Done():
		case <-n.Done():
		}
	}
}

type countingWriter struct {
	w     io.Writer
	bytes int64
}

func (c *countingWriter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	c.bytes += int64(n)
	return n, err
}
