package groupname_test

import (
	"context"
	"encoding"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/crdt"
	crdtgossip "github.com/coterie-go/coterie/crdt/gossip"
	"github.com/coterie-go/coterie/membership"
	"github.com/coterie-go/coterie/membership/heartbeat"
	"github.com/coterie-go/coterie/membership/scuttlebutt"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/replication/broadcast/gossip"
	"github.com/coterie-go/coterie/transport/rpc"
)

// settings are the fields that the Configs of all protocols share.
type settings struct {
	naming
	id      coterie.NodeID
	peers   []coterie.NodeID // without id
	link    coterie.Transport
	journal coterie.Journal
	log     *slog.Logger
}

// node is a running node of any protocol.
type node struct {
	write func(ctx context.Context, value string) error
	has   func(ctx context.Context, writer coterie.NodeID, value string) bool // for the writer's latest value
	close func() error
}

type protocol struct {
	name      string
	start     func(settings) (node, error)
	needsName bool
	discreet  bool // a named node gives no data to an unnamed one
	journaled bool // the journal has the name
}

var protocols = []protocol{
	{name: "swim", start: startSwim, needsName: true},
	{name: "heartbeat", start: startHeartbeat},
	{name: "scuttlebutt", start: startScuttlebutt, needsName: true, discreet: true},
	{name: "broadcast", start: startBroadcast, needsName: true},
	{name: "rpc", start: startRPC, discreet: true},
	{name: "fixed CRDT", start: func(s settings) (node, error) { return startCRDT(s, false) }, discreet: true, journaled: true},
	{name: "dynamic CRDT", start: func(s settings) (node, error) { return startCRDT(s, true) }, needsName: true, discreet: true, journaled: true},
	{name: "diskless CRDT", start: startDisklessCRDT, needsName: true, discreet: true},
}

func startSwim(s settings) (node, error) {
	n, err := swim.Start(swim.Config{
		ID: s.id, Seeds: s.peers, Transport: s.link, Log: s.log, Group: s.group, UnsafeAcceptUnnamed: s.acceptUnnamed,
	})
	return node{
		write: func(ctx context.Context, value string) error { return n.Update(ctx, []byte(value)) },
		has: func(_ context.Context, writer coterie.NodeID, value string) bool {
			m, _ := n.Member(writer)
			return string(m.Meta) == value
		},
		close: n.Close,
	}, err
}

// A heartbeat carries no value, so a node has a write if it hears the writer.
func startHeartbeat(s settings) (node, error) {
	n, err := heartbeat.Start(heartbeat.Config{
		ID: s.id, Members: append(slices.Clone(s.peers), s.id), Transport: s.link, Log: s.log,
		Group: s.group, UnsafeAcceptUnnamed: s.acceptUnnamed,
	})
	return node{
		write: func(context.Context, string) error { return nil },
		has: func(_ context.Context, writer coterie.NodeID, _ string) bool {
			return slices.ContainsFunc(n.Members(), func(m membership.Member[struct{}]) bool {
				return m.ID == writer && m.State == membership.Alive
			})
		},
		close: n.Close,
	}, err
}

func startScuttlebutt(s settings) (node, error) {
	n, err := scuttlebutt.Start(scuttlebutt.Config{
		ID: s.id, Peers: s.peers, Transport: s.link, Log: s.log, Group: s.group, UnsafeAcceptUnnamed: s.acceptUnnamed,
	})
	return node{
		write: func(ctx context.Context, value string) error { return n.Set(ctx, "key", value) },
		has: func(ctx context.Context, writer coterie.NodeID, value string) bool {
			got, _, err := n.Get(ctx, writer, "key")
			return err == nil && got == value
		},
		close: n.Close,
	}, err
}

// inbox is the set of the values that a node has received.
type inbox struct{ values sync.Map }

func (in *inbox) has(_ context.Context, _ coterie.NodeID, value string) bool {
	_, ok := in.values.Load(value)
	return ok
}

func startBroadcast(s settings) (node, error) {
	in := new(inbox)
	n, err := gossip.Start(gossip.Config{
		ID: s.id, Peers: s.peers, Mode: gossip.PushPull, Transport: s.link, Log: s.log, Group: s.group, UnsafeAcceptUnnamed: s.acceptUnnamed,
		Handle: func(d gossip.Delivered) { in.values.Store(string(d.Payload), true) },
	})
	write := func(ctx context.Context, value string) error {
		_, err := n.Broadcast(ctx, []byte(value))
		return err
	}
	return node{write: write, has: in.has, close: n.Close}, err
}

// A write is one call to each peer. Its errors show as missing values. Other semantics would open a session first, and so
// never get as far as a foreign handler.
func startRPC(s settings) (node, error) {
	server, err := rpc.NewServer(rpc.ServerConfig{ID: s.id, Log: s.log, Group: s.group, UnsafeAcceptUnnamed: s.acceptUnnamed})
	if err != nil {
		return node{}, err
	}
	in := new(inbox)
	rpc.Handle(server, "write", func(_ context.Context, value string) (string, error) {
		in.values.Store(value, true)
		return "", nil
	})
	endpoint := rpc.NewEndpoint(s.link, server)
	write := func(ctx context.Context, value string) error {
		for _, peer := range s.peers {
			client, err := rpc.NewClient(rpc.ClientConfig{Endpoint: endpoint, Peer: peer, Options: rpc.Options{Semantics: rpc.AtLeastOnce}})
			if err != nil {
				return err
			}
			call, cancel := context.WithTimeout(ctx, time.Second)
			_, _ = rpc.Call[string, string](call, client, "write", value)
			cancel()
			if err := client.Close(); err != nil {
				return err
			}
		}
		return nil
	}
	return node{write: write, has: in.has, close: func() error { return errors.Join(endpoint.Close(), server.Close()) }}, nil
}

func startDisklessCRDT(s settings) (node, error) {
	s.journal = nil
	return startCRDT(s, true)
}

func startCRDT(s settings, dynamic bool) (node, error) {
	var set crdt.ORSet[string]
	n, err := crdtgossip.Start(crdtgossip.Config{
		ID: s.id, Peers: s.peers, State: crdtgossip.State(&set), Dynamic: dynamic, Transport: s.link, Journal: s.journal, Log: s.log,
		Group: s.group, UnsafeAcceptUnnamed: s.acceptUnnamed,
	})
	return node{
		write: func(ctx context.Context, value string) error {
			return n.Update(ctx, func() (encoding.BinaryMarshaler, error) { return set.Add(n.Writer(), value), nil })
		},
		has: func(ctx context.Context, _ coterie.NodeID, value string) (found bool) {
			err := n.View(ctx, func() { found = set.Contains(value) })
			return err == nil && found
		},
		close: n.Close,
	}, err
}
