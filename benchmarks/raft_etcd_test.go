package benchmarks

import (
	"encoding/binary"
	"fmt"
	"io"
	"log"
	"path/filepath"
	"sync"
	"testing"

	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"
)

// etcdNode drives a RawNode as fast as its documentation allows: one goroutine takes its whole inbox at once, the waiting
// commands form one proposal, a leader sends before it persists, and messages to a peer go as one slice.
type etcdNode struct {
	id      uint64
	raw     *raft.RawNode
	storage *raft.MemoryStorage
	wal     *wal.WAL                           // nil without a disk
	links   map[uint64]func([]*raftpb.Message) // each sends to a peer, and does not block
	machine func(command []byte)               // applies a command

	mu        sync.Mutex // guards what follows
	messages  [][]*raftpb.Message
	bytes     [][]byte
	proposals []*etcdProposal
	campaign  bool
	stop      bool
	wake      chan struct{} // holds one

	waiting map[uint64]*etcdProposal // of the node's goroutine
	lastID  uint64
	leads   bool
	done    chan struct{}
	outbox  map[uint64][]*raftpb.Message
}

type etcdProposal struct {
	data []byte
	done chan error
}

// newEtcdNode makes one node of three. Without a directory it has no disk. The caller sets its links, and runs it.
func newEtcdNode(id uint64, dir string, machine func(command []byte)) (n *etcdNode, err error) {
	n = &etcdNode{
		id: id, storage: raft.NewMemoryStorage(), links: map[uint64]func([]*raftpb.Message){}, machine: machine, wake: make(chan struct{}, 1),
		waiting: map[uint64]*etcdProposal{}, done: make(chan struct{}), outbox: map[uint64][]*raftpb.Message{},
		lastID: id << 56, // the proposals of two nodes must differ
	}
	if dir != "" {
		if n.wal, err = wal.Create(zap.NewNop(), filepath.Join(dir, fmt.Sprint(id)), nil); err != nil {
			return nil, err
		}
	}
	n.raw, err = raft.NewRawNode(&raft.Config{
		ID: id, ElectionTick: 10, HeartbeatTick: 1, Storage: n.storage, MaxSizePerMsg: 512 << 10, MaxInflightMsgs: 256,
		PreVote: true, CheckQuorum: false, Logger: &raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)},
	})
	if err != nil {
		return nil, err
	}
	return n, n.raw.Bootstrap([]raft.Peer{{ID: 1}, {ID: 2}, {ID: 3}})
}

// raftEtcd starts three nodes in this process. Their messages travel as structs, or encoded.
func raftEtcd(b *testing.B, dir string, encoded bool) raftCluster {
	b.Helper()
	var nodes []*etcdNode
	for id := uint64(1); id <= 3; id++ {
		n, err := newEtcdNode(id, dir, func([]byte) {})
		if err != nil {
			b.Fatal(err)
		}
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		for _, peer := range nodes {
			n.links[peer.id] = peer.receive
			if encoded {
				n.links[peer.id] = peer.receiveEncoded
			}
		}
		go n.run()
	}
	leader := nodes[0]
	leader.with(func() { leader.campaign = true })
	return raftCluster{
		propose: leader.propose,
		close: func() {
			for _, n := range nodes {
				n.with(func() { n.stop = true })
				<-n.done
			}
		},
	}
}

var etcdProposals = sync.Pool{New: func() any { return &etcdProposal{done: make(chan error, 1)} }}

func (n *etcdNode) propose(command []byte) error {
	p := etcdProposals.Get().(*etcdProposal)
	defer etcdProposals.Put(p)
	for {
		p.data = append(make([]byte, 8, 8+len(command)), command...)
		n.with(func() { n.proposals = append(n.proposals, p) })
		if err := <-p.done; err != raft.ErrProposalDropped { // no leader yet
			return err
		}
	}
}

func (n *etcdNode) receive(batch []*raftpb.Message) {
	n.with(func() { n.messages = append(n.messages, batch) })
}

// receiveEncoded encodes on the goroutine of the sender, and leaves the decoding to the node.
func (n *etcdNode) receiveEncoded(batch []*raftpb.Message) {
	data := make([][]byte, len(batch))
	for i, m := range batch {
		data[i], _ = proto.Marshal(m)
	}
	n.with(func() { n.bytes = append(n.bytes, data...) })
}

// with changes the inbox and wakes the node.
func (n *etcdNode) with(f func()) {
	n.mu.Lock()
	f()
	n.mu.Unlock()
	select {
	case n.wake <- struct{}{}:
	default:
	}
}

func (n *etcdNode) run() {
	defer close(n.done)
	var messages [][]*raftpb.Message
	var encoded [][]byte
	var proposals []*etcdProposal
	for range n.wake {
		n.mu.Lock()
		messages, n.messages = n.messages, messages[:0]
		encoded, n.bytes = n.bytes, encoded[:0]
		proposals, n.proposals = n.proposals, proposals[:0]
		campaign, stop := n.campaign, n.stop
		n.campaign = false
		n.mu.Unlock()
		if stop {
			if n.wal != nil {
				_ = n.wal.Close()
			}
			return
		}
		if campaign {
			n.drain() // the bootstrap entries
			_ = n.raw.Campaign()
		}
		for _, batch := range messages {
			for _, m := range batch {
				_ = n.raw.Step(m)
			}
		}
		for _, data := range encoded {
			m := &raftpb.Message{}
			if proto.Unmarshal(data, m) == nil {
				_ = n.raw.Step(m)
			}
		}
		if len(proposals) > 0 {
			n.proposeAll(proposals)
		}
		n.drain()
	}
}

// etcdBatch proposes all entries at once. RawNode.Propose would send each entry to the followers in a message of its own.
func etcdBatch(node uint64, entries []*raftpb.Entry) *raftpb.Message {
	return &raftpb.Message{Type: raftpb.MsgProp.Enum(), From: &node, Entries: entries}
}

func (n *etcdNode) proposeAll(proposals []*etcdProposal) {
	entries := make([]*raftpb.Entry, len(proposals))
	for i, p := range proposals {
		n.lastID++
		binary.BigEndian.PutUint64(p.data, n.lastID)
		entries[i] = &raftpb.Entry{Data: p.data}
	}
	err := n.raw.Step(etcdBatch(n.id, entries))
	for _, p := range proposals {
		if err != nil {
			p.done <- err
		} else {
			n.waiting[binary.BigEndian.Uint64(p.data)] = p
		}
	}
}

func (n *etcdNode) drain() {
	for n.raw.HasReady() {
		rd := n.raw.Ready()
		if rd.SoftState != nil {
			n.leads = rd.RaftState == raft.StateLeader
		}
		if n.leads {
			n.send(rd.Messages)
		}
		if n.wal != nil {
			hard := rd.HardState
			if hard == nil {
				hard = &raftpb.HardState{}
			}
			if err := n.wal.Save(hard, rd.Entries); err != nil {
				panic(err)
			}
		}
		if !raft.IsEmptyHardState(rd.HardState) {
			_ = n.storage.SetHardState(rd.HardState)
		}
		_ = n.storage.Append(rd.Entries)
		if !n.leads {
			n.send(rd.Messages)
		}
		n.apply(rd.CommittedEntries)
		n.raw.Advance(rd)
	}
}

func (n *etcdNode) apply(entries []*raftpb.Entry) {
	for _, e := range entries {
		if e.GetType() == raftpb.EntryConfChange {
			cc := &raftpb.ConfChange{}
			if proto.Unmarshal(e.Data, cc) == nil {
				n.raw.ApplyConfChange(cc)
			}
			continue
		}
		if len(e.Data) < 8 {
			continue
		}
		n.machine(e.Data[8:])
		id := binary.BigEndian.Uint64(e.Data)
		if p := n.waiting[id]; p != nil {
			delete(n.waiting, id)
			p.done <- nil
		}
	}
	if len(entries) > 0 {
		if index := entries[len(entries)-1].GetIndex(); index%65536 < uint64(len(entries)) && index > 10000 {
			n.compact(index - 10000)
		}
	}
}

// compact keeps the entries that a follower lacks, because the node has no snapshots.
func (n *etcdNode) compact(index uint64) {
	if n.leads {
		n.raw.WithProgress(func(_ uint64, _ raft.ProgressType, p tracker.Progress) { index = min(index, p.Match) })
	}
	_ = n.storage.Compact(index) // an earlier call may have reached the index
}

func (n *etcdNode) send(messages []*raftpb.Message) {
	for _, m := range messages {
		n.outbox[m.GetTo()] = append(n.outbox[m.GetTo()], m)
	}
	for to, batch := range n.outbox {
		n.links[to](batch)
	}
	clear(n.outbox)
}
