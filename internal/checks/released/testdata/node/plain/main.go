// Command plain is one node with a counter. Its arguments and its dialogue are those of the command node.
//
// The name of its binary selects the protocol: raft, paxos, or the bare Core raftcore, paxoscore or vsr.
// The node runs on TCP with only four methods. With the suffix -own it opens its own transport, and with -mux it uses a channel of a Mux.
// With -wrapped, that channel has a wrapper.
// The program must compile with releases 6 and 7.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/consensus/vsr"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/tcp"
)

const electionTimeout = 300 * time.Millisecond

type counter struct{ commands int }

func (c *counter) Apply(coterie.Entry) []byte {
	c.commands++
	return fmt.Append(nil, c.commands)
}

func (c *counter) Query([]byte) ([]byte, error) { return fmt.Append(nil, c.commands), nil }

func (c *counter) Snapshot() (func(io.Writer) error, error) { return nil, errors.ErrUnsupported }

func (c *counter) Restore(io.Reader) error { return errors.ErrUnsupported }

func main() {
	if err := run(coterie.NodeID(os.Args[1]), os.Args[2], os.Args[4]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(id coterie.NodeID, dir, peers string) error {
	voters := map[coterie.NodeID]string{}
	for peer := range strings.SplitSeq(peers, ",") {
		name, address, _ := strings.Cut(peer, "=")
		voters[coterie.NodeID(name)] = address
	}
	var link coterie.Transport
	protocol, suffix, _ := strings.Cut(filepath.Base(os.Args[0]), "-")
	if suffix != "own" {
		t, err := tcp.Start(tcp.Config{ID: id, Listen: voters[id], Peers: voters, MaxPayload: 64 << 10})
		if err != nil {
			return err
		}
		defer t.Close()
		link = layer(t, suffix)
	}
	node, err := start(protocol, id, link, dir, voters)
	if err != nil {
		return err
	}
	writer := &load{node: node}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		result, err := answer(node, writer, input.Text())
		if err != nil {
			fmt.Printf("error %q\n", err)
			continue
		}
		fmt.Printf("%s\n", result)
	}
	return node.Close()
}

// metered is a wrapper as users write one.
type metered struct{ coterie.Transport }

func layer(t coterie.Transport, suffix string) coterie.Transport {
	switch suffix {
	case "mux":
		return transport.NewMux(t).Channel(7)
	case "wrapped":
		return metered{transport.NewMux(t).Channel(7)}
	}
	return struct{ coterie.Transport }{t}
}

func start(protocol string, id coterie.NodeID, link coterie.Transport, dir string, voters map[coterie.NodeID]string) (consensus.Replica, error) {
	log := slog.New(slog.NewTextHandler(os.Stderr, nil))
	switch protocol {
	case "raft":
		return raft.Start(raft.Config{
			ID: id, Voters: voters, Transport: link, Dir: dir, StateMachine: new(counter), ElectionTimeout: electionTimeout, Log: log,
		})
	case "paxos":
		return paxos.Start(paxos.Config{
			ID: id, Voters: voters, Transport: link, Dir: dir, StateMachine: new(counter), ElectionTimeout: electionTimeout, Log: log,
		})
	}
	core, err := newCore(protocol, id, voters)
	if err != nil {
		return nil, err
	}
	return consensus.StartNode(core, consensus.NodeConfig{
		Protocol: protocol, ID: id, Dir: dir, Peers: voters, MaxPayload: 4 << 20, Forward: true, Log: log,
		Driver: consensus.Config{Transport: link, StateMachine: new(counter)},
	})
}

func newCore(protocol string, id coterie.NodeID, voters map[coterie.NodeID]string) (consensus.Core, error) {
	seed := rand.Uint64() | 1
	switch protocol {
	case "raftcore":
		return raft.NewCore(raft.Config{ID: id, Voters: voters, Seed: seed, ElectionTimeout: electionTimeout})
	case "paxoscore":
		return paxos.NewCore(paxos.Config{ID: id, Voters: voters, Seed: seed, ElectionTimeout: electionTimeout})
	}
	return vsr.NewCore(vsr.Config{ID: id, Members: slices.Collect(maps.Keys(voters)), Seed: seed, Timeout: electionTimeout})
}

func answer(node consensus.Replica, writer *load, command string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	switch command {
	case "write":
		return node.Propose(ctx, []byte("x"))
	case "read":
		return node.Read(ctx, nil)
	case "propose":
		session, err := consensus.NewSession(ctx, node)
		if err != nil {
			return nil, err
		}
		return session.Propose(ctx, make([]byte, 100<<10))
	case "load":
		return []byte("writing"), writer.start(ctx)
	case "unload": // the response is the number of acknowledged writes
		return writer.stop()
	case "metrics":
		lost, err := diskLost(ctx, node)
		return fmt.Appendf(nil, "votes:%t", !lost), err
	}
	return nil, errors.New("unknown command")
}

// load writes without a pause, each command exactly once.
type load struct {
	node     consensus.Replica
	stopping atomic.Bool
	running  sync.WaitGroup
	written  int
	err      error
}

func (l *load) start(ctx context.Context) error {
	session, err := consensus.NewSession(ctx, l.node)
	if err != nil {
		return err
	}
	l.stopping.Store(false)
	l.written = 0
	l.running.Go(func() {
		for last := false; !last && l.err == nil; l.written++ {
			last = l.stopping.Load()
			_, l.err = session.Propose(context.Background(), []byte("x"))
		}
	})
	return nil
}

func (l *load) stop() ([]byte, error) {
	l.stopping.Store(true)
	l.running.Wait()
	return fmt.Append(nil, l.written), l.err
}

func diskLost(ctx context.Context, node consensus.Replica) (lost bool, err error) {
	switch n := node.(type) {
	case *raft.Node:
		return n.Metrics().DiskLost, nil
	case *paxos.Node:
		m, err := n.Metrics(ctx)
		return m.Unsure, err
	}
	err = node.(*consensus.Driver[consensus.Core]).Do(ctx, func(_ time.Time, core consensus.Core) {
		switch c := core.(type) {
		case *raft.Core:
			lost = c.Metrics().DiskLost
		case *paxos.Core:
			lost = c.Metrics().Unsure
		}
	})
	return lost, err
}
