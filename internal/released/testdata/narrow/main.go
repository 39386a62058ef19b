// Command narrow is one node of a group whose transport takes 16 KiB. It must compile with release 3.
//
//	narrow PROTOCOL ID ADDRESS_A ADDRESS_B ADDRESS_C ADDRESS_D
//
// For the line "COUNT BYTES" it proposes so many commands at once. For "COUNT 0" it waits until it has applied so many more.
package main

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"log"
	"os"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/hotstuff"
	"github.com/coterie-go/coterie/consensus/pbft"
	"github.com/coterie-go/coterie/consensus/tendermint"
	"github.com/coterie-go/coterie/replication/broadcast"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/transport/tcp"
)

var ids = []coterie.NodeID{"a", "b", "c", "d"}

type machine chan bool

func (m machine) Apply(coterie.Entry) []byte { m <- true; return nil }
func (machine) Query([]byte) ([]byte, error) { return nil, nil }
func (machine) Restore(io.Reader) error      { return errors.ErrUnsupported }
func (machine) Snapshot() (func(io.Writer) error, error) {
	return func(io.Writer) error { return nil }, nil
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func main() {
	id, applied := coterie.NodeID(os.Args[2]), make(machine, 10_000)
	peers := map[coterie.NodeID]string{}
	for i, address := range os.Args[3:] {
		peers[ids[i]] = address
	}
	propose := start(os.Args[1], id, must(tcp.Start(tcp.Config{ID: id, Listen: peers[id], Peers: peers, MaxPayload: 16 << 10})), applied)
	for {
		var count, size int
		must(fmt.Scan(&count, &size))
		var calls errgroup.Group
		for range count {
			if size == 0 {
				<-applied
				continue
			}
			calls.Go(func() error { _, err := propose(context.Background(), make([]byte, size)); return err })
		}
		fmt.Println(calls.Wait())
	}
}

func start(protocol string, id coterie.NodeID, t coterie.Transport, m machine) func(context.Context, []byte) ([]byte, error) {
	key := func(id coterie.NodeID) ed25519.PrivateKey {
		return ed25519.NewKeyFromSeed(bytes.Repeat([]byte(id), 32))
	}
	voters, keys := map[coterie.NodeID]string{}, map[coterie.NodeID]ed25519.PublicKey{}
	for _, id := range ids {
		voters[id], keys[id] = "", key(id).Public().(ed25519.PublicKey)
	}
	j, s := new(host.MemoryJournal), new(host.MemorySnapshots)
	switch protocol {
	case "pbft":
		return must(pbft.Start(pbft.Config{ID: id, Voters: voters, Keys: keys, Key: key(id), StateMachine: m, Transport: t, Journal: j, Snapshots: s})).Propose
	case "hotstuff":
		return must(hotstuff.Start(hotstuff.Config{ID: id, Voters: voters, Keys: keys, Key: key(id), StateMachine: m, Transport: t, Journal: j, Snapshots: s})).Propose
	case "tendermint":
		return must(tendermint.Start(tendermint.Config{ID: id, Voters: voters, Keys: keys, Key: key(id), StateMachine: m, Transport: t, Journal: j, Snapshots: s})).Propose
	}
	node := must(broadcast.Start(broadcast.Config{ID: id, Peers: ids, Order: broadcast.Total, Transport: t, Journal: j, Handle: func(event any) {
		if _, ok := event.(broadcast.Delivered); ok {
			m <- true
		}
	}}))
	return func(ctx context.Context, command []byte) ([]byte, error) {
		_, err := node.Broadcast(ctx, command)
		return nil, err
	}
}
