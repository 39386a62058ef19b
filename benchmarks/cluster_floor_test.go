package benchmarks

import (
	"bufio"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
)

// The floor is the work that no replicated log can avoid. The leader sends a batch of commands to both followers. Each of the three
// computes one checksum, writes the batch, syncs it and applies it. The callers return after the second sync.
//
// The floor has no terms, elections, recovery or segments. It reuses its buffers, and it knows how many callers a batch can expect.

const (
	floorHeaderBytes = 8   // the length and the checksum of a batch
	floorMostInBatch = 512 // more callers fill several batches, whose steps overlap
	// floorWait ends a batch that does not fill. That happens only at the start and at the end of a load.
	floorWait = 20 * time.Millisecond
)

var floorTable = crc32.MakeTable(crc32.Castagnoli)

func clusterFloor(s clusterSettings, state *clusterState) (clusterReplica, error) {
	file, err := os.Create(filepath.Join(s.Dir, "log"))
	if err != nil {
		return clusterReplica{}, err
	}
	log := &floorLog{file: file, state: state, commandBytes: s.CommandBytes}
	conns, err := clusterStar(s)
	if err != nil {
		return clusterReplica{}, err
	}
	replica := clusterReplica{status: func() (bool, uint64) { return s.Node == 0, 0 }}
	if s.Node == 0 {
		replica.propose = startFloorLeader(s, log, conns).propose
	} else {
		go clusterUntilClosed(func() error { return floorFollow(log, conns[0]) })
	}
	return replica, nil
}

// floorLog is one file. Like the log of coterie, it reserves its space, and writes zeros ahead of small batches.
// A sync then seldom has to write the file's metadata.
type floorLog struct {
	file                  *os.File
	end, zeroed, reserved int64

	state        *clusterState
	commandBytes int
}

func (l *floorLog) store(frame []byte) error {
	const reserve, zeros = 64 << 20, 64 << 10
	at := l.end
	l.end += int64(len(frame))
	if l.end+zeros > l.reserved {
		l.reserved += reserve
		if err := fileutil.Preallocate(l.file, l.reserved, true); err != nil {
			return err
		}
	}
	if _, err := l.file.WriteAt(frame, at); err != nil {
		return err
	}
	if l.end > l.zeroed && len(frame) <= zeros/4 {
		l.zeroed = l.end + zeros
		if _, err := l.file.WriteAt(make([]byte, zeros), l.end); err != nil {
			return err
		}
	}
	return fileutil.Fdatasync(l.file)
}

func (l *floorLog) apply(frame []byte) {
	for command := range slices.Chunk(frame[floorHeaderBytes:], l.commandBytes) {
		l.state.apply(command)
	}
}

// floorFollow acknowledges each batch by one byte.
func floorFollow(log *floorLog, leader net.Conn) error {
	in := bufio.NewReader(leader)
	var frame []byte
	for {
		header, err := in.Peek(floorHeaderBytes)
		if err != nil {
			return err
		}
		size := int(binary.LittleEndian.Uint32(header))
		frame = slices.Grow(frame[:0], size)[:size]
		if _, err := io.ReadFull(in, frame); err != nil {
			return err
		}
		if crc32.Checksum(frame[floorHeaderBytes:], floorTable) != binary.LittleEndian.Uint32(frame[4:]) {
			return errors.New("floor: wrong checksum")
		}
		if err := log.store(frame); err != nil {
			return err
		}
		if _, err := leader.Write(frame[:1]); err != nil {
			return err
		}
		log.apply(frame)
	}
}

type floorBatch struct {
	frame     []byte
	timer     *time.Timer
	copies    atomic.Int32 // the nodes that have synced the batch
	committed chan struct{}
}

type floorLeader struct {
	fullBytes int
	frames    sync.Pool          // of *[]byte
	nodes     []chan *floorBatch // the batches that each node has yet to get

	mu   sync.Mutex
	open *floorBatch // nil until the next proposal
}

func startFloorLeader(s clusterSettings, log *floorLog, followers map[int]net.Conn) *floorLeader {
	l := &floorLeader{fullBytes: floorHeaderBytes + min(s.Callers, floorMostInBatch)*s.CommandBytes}
	l.frames.New = func() any { return new(make([]byte, 0, l.fullBytes)) }
	for _, conn := range followers {
		sent := make(chan *floorBatch, 16)
		l.addNode(func(b *floorBatch) error {
			_, err := conn.Write(b.frame)
			sent <- b
			return err
		})
		go clusterUntilClosed(func() error { return l.readAcks(conn, sent) })
	}
	l.addNode(func(b *floorBatch) error {
		err := log.store(b.frame)
		log.apply(b.frame)
		l.synced(b)
		return err
	})
	return l
}

func (l *floorLeader) addNode(deliver func(*floorBatch) error) {
	batches := make(chan *floorBatch, 16)
	l.nodes = append(l.nodes, batches)
	go clusterUntilClosed(func() (err error) {
		for err == nil {
			err = deliver(<-batches)
		}
		return err
	})
}

func (l *floorLeader) readAcks(conn net.Conn, sent <-chan *floorBatch) error {
	acks := bufio.NewReader(conn)
	for {
		if _, err := acks.ReadByte(); err != nil {
			return err
		}
		l.synced(<-sent)
	}
}

func (l *floorLeader) synced(b *floorBatch) {
	switch b.copies.Add(1) {
	case 2:
		close(b.committed)
	case 3:
		l.frames.Put(&b.frame)
	}
}

func (l *floorLeader) propose(command []byte) error {
	l.mu.Lock()
	if l.open == nil {
		l.begin()
	}
	b := l.open
	b.frame = append(b.frame, command...)
	if len(b.frame) == l.fullBytes {
		l.send()
	}
	l.mu.Unlock()
	<-b.committed
	return nil
}

// begin opens a batch. The caller holds l.mu.
func (l *floorLeader) begin() {
	b := &floorBatch{frame: (*l.frames.Get().(*[]byte))[:floorHeaderBytes], committed: make(chan struct{})}
	b.timer = time.AfterFunc(floorWait, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.open == b {
			l.send()
		}
	})
	l.open = b
}

// send passes the open batch to all nodes. The caller holds l.mu.
func (l *floorLeader) send() {
	b := l.open
	l.open = nil
	b.timer.Stop()
	binary.LittleEndian.PutUint32(b.frame, uint32(len(b.frame)))
	binary.LittleEndian.PutUint32(b.frame[4:], crc32.Checksum(b.frame[floorHeaderBytes:], floorTable))
	for _, batches := range l.nodes {
		batches <- b
	}
}

// clusterStar connects node 0 with each other node. It returns this node's connections, by the index of the peer.
func clusterStar(s clusterSettings) (map[int]net.Conn, error) {
	if s.Node != 0 {
		listener, err := net.Listen("tcp", s.Addresses[s.Node])
		if err != nil {
			return nil, err
		}
		conn, err := listener.Accept()
		return map[int]net.Conn{0: conn}, errors.Join(err, listener.Close())
	}
	conns := map[int]net.Conn{}
	for peer := 1; peer < len(s.Addresses); {
		conn, err := net.Dial("tcp", s.Addresses[peer])
		switch {
		case errors.Is(err, syscall.ECONNREFUSED): // the peer is still starting
			time.Sleep(clusterPause)
		case err != nil:
			return nil, err
		default:
			conns[peer] = conn
			peer++
		}
	}
	return conns, nil
}

// clusterUntilClosed runs the loop of a connection or a file. A peer that has ended is no failure, because the nodes end one by one.
func clusterUntilClosed(loop func() error) {
	err := loop()
	var network *net.OpError
	if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) && !errors.As(err, &network) {
		panic(err)
	}
}
