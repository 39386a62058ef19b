package benchmarks

import (
	"bufio"
	"encoding/binary"
	"io"
	"net"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// clusterEtcd gives etcd/raft the transport that it lacks: messages behind their lengths on one connection, without checksums.
// The node has no ticks and no snapshots, so node 0 leads for good.
func clusterEtcd(s clusterSettings, state *clusterState) (clusterReplica, error) {
	n, err := newEtcdNode(uint64(s.Node+1), s.Dir, state.apply)
	if err != nil {
		return clusterReplica{}, err
	}
	conns, err := clusterStar(s)
	if err != nil {
		return clusterReplica{}, err
	}
	for peer, conn := range conns {
		batches := make(chan []*raftpb.Message, 4096) // more than the flow control of Raft sends
		n.links[uint64(peer+1)] = func(batch []*raftpb.Message) { batches <- batch }
		go clusterUntilClosed(func() error { return etcdWrite(conn, batches) })
		go clusterUntilClosed(func() error { return etcdRead(conn, n) })
	}
	go n.run()
	n.with(func() { n.campaign = s.Node == 0 })
	return clusterReplica{propose: n.propose, status: func() (bool, uint64) { return s.Node == 0, 0 }}, nil
}

// etcdWrite puts all messages that wait into one write.
func etcdWrite(conn net.Conn, batches <-chan []*raftpb.Message) (err error) {
	var buf []byte
	for batch := range batches {
		for _, m := range batch {
			buf = binary.LittleEndian.AppendUint32(buf, uint32(proto.Size(m)))
			if buf, err = (proto.MarshalOptions{UseCachedSize: true}).MarshalAppend(buf, m); err != nil {
				return err
			}
		}
		if len(batches) > 0 {
			continue
		}
		if _, err := conn.Write(buf); err != nil {
			return err
		}
		buf = buf[:0]
	}
	return nil
}

// etcdRead passes the messages of one read to the node together.
func etcdRead(conn net.Conn, n *etcdNode) error {
	in := bufio.NewReaderSize(conn, 256<<10)
	var buf []byte
	var batch []*raftpb.Message
	var header [4]byte
	for {
		if _, err := io.ReadFull(in, header[:]); err != nil {
			return err
		}
		size := int(binary.LittleEndian.Uint32(header[:]))
		buf = slices.Grow(buf[:0], size)[:size]
		if _, err := io.ReadFull(in, buf); err != nil {
			return err
		}
		m := new(raftpb.Message)
		if err := proto.Unmarshal(buf, m); err != nil {
			return err
		}
		batch = append(batch, m)
		if in.Buffered() == 0 {
			n.receive(batch)
			batch = nil
		}
	}
}
