package benchmarks

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log"
	"time"

	"github.com/hashicorp/go-hclog"
	hraft "github.com/hashicorp/raft"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/coterie-go/coterie"
	craft "github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/transport/tcp"
)

func failoverCoterie(cfg failoverConfig) (failoverNode, error) {
	voters := map[coterie.NodeID]string{}
	for i, address := range cfg.Addresses {
		voters[coterie.NodeID(fmt.Sprint(i))] = address
	}
	n, err := craft.Start(craft.Config{
		ID: coterie.NodeID(fmt.Sprint(cfg.Index)), Voters: voters, StateMachine: workload.Nothing{}, ElectionTimeout: failoverTimeout,
		Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots),
	})
	if err != nil {
		return failoverNode{}, err
	}
	return failoverNode{
		write: func() error {
			ctx, cancel := context.WithTimeout(context.Background(), failoverTimeout)
			defer cancel()
			_, err := n.Propose(ctx, []byte("x"))
			return err
		},
		close: func() { _ = n.Close() },
	}, nil
}

func failoverHashicorp(cfg failoverConfig) (failoverNode, error) {
	c := hraft.DefaultConfig()
	c.LocalID = hraft.ServerID(fmt.Sprint(cfg.Index))
	c.Logger = hclog.NewNullLogger()
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = failoverTimeout, failoverTimeout, failoverTimeout/2
	link, err := hraft.NewTCPTransport(cfg.Addresses[cfg.Index], nil, 3, failoverTimeout, io.Discard)
	if err != nil {
		return failoverNode{}, err
	}
	store := hraft.NewInmemStore()
	n, err := hraft.NewRaft(c, hashicorpNothing{}, store, store, hraft.NewInmemSnapshotStore(), link)
	if err != nil {
		return failoverNode{}, err
	}
	var servers []hraft.Server
	for i, address := range cfg.Addresses {
		servers = append(servers, hraft.Server{ID: hraft.ServerID(fmt.Sprint(i)), Address: hraft.ServerAddress(address)})
	}
	if err := n.BootstrapCluster(hraft.Configuration{Servers: servers}).Error(); err != nil {
		return failoverNode{}, err
	}
	return failoverNode{
		write: func() error { return n.Apply([]byte("x"), failoverTimeout).Error() },
		close: func() {
			_ = n.LeadershipTransfer().Error()
			_ = n.Shutdown().Error()
		},
	}, nil
}

// failoverEtcdNode runs a RawNode on one goroutine, with messages on coterie's TCP transport, for etcd's library has none.
type failoverEtcdNode struct {
	raw     *raft.RawNode
	storage *raft.MemoryStorage
	link    *tcp.Transport
	do      chan func() // runs on the node's goroutine
	written map[uint64]chan error
	last    uint64
}

func failoverEtcd(cfg failoverConfig) (failoverNode, error) {
	n := &failoverEtcdNode{storage: raft.NewMemoryStorage(), do: make(chan func(), 1024), written: map[uint64]chan error{}}
	peers := map[coterie.NodeID]string{}
	var members []raft.Peer
	for i, address := range cfg.Addresses {
		members = append(members, raft.Peer{ID: uint64(i + 1)})
		if i != cfg.Index {
			peers[coterie.NodeID(fmt.Sprint(i+1))] = address
		}
	}
	var err error
	n.link, err = tcp.Start(tcp.Config{ID: coterie.NodeID(fmt.Sprint(cfg.Index + 1)), Listen: cfg.Addresses[cfg.Index], Peers: peers})
	if err != nil {
		return failoverNode{}, err
	}
	n.raw, err = raft.NewRawNode(&raft.Config{
		ID: uint64(cfg.Index + 1), ElectionTick: 10, HeartbeatTick: 1, Storage: n.storage, MaxSizePerMsg: 512 << 10, MaxInflightMsgs: 256,
		PreVote: true, CheckQuorum: true, DisableProposalForwarding: true, Logger: &raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)},
	})
	if err == nil {
		err = n.raw.Bootstrap(members)
	}
	if err != nil {
		return failoverNode{}, err
	}
	n.link.Receive(func(_ coterie.NodeID, payload []byte) {
		m := &raftpb.Message{}
		if proto.Unmarshal(payload, m) == nil {
			n.do <- func() { _ = n.raw.Step(m) }
		}
	})
	go n.run()
	return failoverNode{write: n.write, close: n.close}, nil
}

func (n *failoverEtcdNode) run() {
	ticker := time.NewTicker(failoverTimeout / 10)
	for {
		select {
		case f := <-n.do:
			f()
		case <-ticker.C:
			n.raw.Tick()
		}
		for n.raw.HasReady() {
			n.perform(n.raw.Ready())
		}
	}
}

func (n *failoverEtcdNode) perform(rd raft.Ready) {
	if !raft.IsEmptyHardState(rd.HardState) {
		_ = n.storage.SetHardState(rd.HardState)
	}
	_ = n.storage.Append(rd.Entries)
	for _, m := range rd.Messages {
		if payload, err := proto.Marshal(m); err == nil {
			_ = n.link.Send(coterie.NodeID(fmt.Sprint(m.GetTo())), payload)
		}
	}
	for _, e := range rd.CommittedEntries {
		if e.GetType() == raftpb.EntryConfChange {
			cc := &raftpb.ConfChange{}
			if proto.Unmarshal(e.Data, cc) == nil {
				n.raw.ApplyConfChange(cc)
			}
		} else if len(e.Data) == 8 {
			id := binary.BigEndian.Uint64(e.Data)
			if done := n.written[id]; done != nil {
				done <- nil
				delete(n.written, id)
			}
		}
	}
	n.raw.Advance(rd)
}

func (n *failoverEtcdNode) write() error {
	done := make(chan error, 1)
	n.do <- func() {
		n.last++
		id := n.last<<8 | n.raw.BasicStatus().ID
		if err := n.raw.Propose(binary.BigEndian.AppendUint64(nil, id)); err != nil {
			done <- err
			return
		}
		n.written[id] = done
	}
	select {
	case err := <-done:
		return err
	case <-time.After(failoverTimeout):
		return errors.New("no answer")
	}
}

// close hands leadership over as etcd's server does when it stops.
func (n *failoverEtcdNode) close() {
	leads := make(chan bool, 1)
	for first := true; ; first = false {
		n.do <- func() {
			s := n.raw.BasicStatus()
			if first && s.RaftState == raft.StateLeader {
				n.raw.TransferLeader(s.ID%3 + 1)
			}
			leads <- s.RaftState == raft.StateLeader
		}
		if !<-leads {
			return
		}
		time.Sleep(time.Millisecond)
	}
}
