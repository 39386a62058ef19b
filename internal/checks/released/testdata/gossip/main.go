// Command gossip is one node that replicates a counter, an LWWMap and a text. It must compile with release 7.
//
//	gossip fixed|dynamic DIRECTORY ID ADDRESS_A ADDRESS_B ADDRESS_C
//
// For the line "CHANGES TOTAL" it makes so many changes of each value. Then it waits until each value has the total, and
// the digests of both peers agree. It prints the number of messages that it could not handle.
package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding"
	"encoding/json"
	"fmt"
	"log"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/gossip"
	"github.com/coterie-go/coterie/crdt/text"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/tcp"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

// complaints counts the log lines with an error of package gossip.
type complaints struct{ atomic.Int64 }

func (c *complaints) Write(line []byte) (int, error) {
	c.Add(int64(bytes.Count(line, []byte("gossip: "))))
	return os.Stderr.Write(line)
}

type value struct {
	state  gossip.Replicated
	change func(writer coterie.NodeID) (encoding.BinaryMarshaler, error)
	size   func() int
	node   *gossip.Node
}

func values() []*value {
	var hits crdt.GCounter
	var keys crdt.LWWMap[string, int]
	var doc text.Text
	return []*value{{
		state: gossip.State(&hits), size: func() int { return int(hits.Value()) },
		change: func(writer coterie.NodeID) (encoding.BinaryMarshaler, error) { return hits.Inc(writer, 1), nil },
	}, {
		state: gossip.State(&keys), size: func() int { return keys.Len() },
		change: func(writer coterie.NodeID) (encoding.BinaryMarshaler, error) {
			return keys.Put(clock.Timestamp{Time: 1, Node: writer}, rand.Text(), 1), nil
		},
	}, {
		state: &doc, size: doc.Len,
		change: func(writer coterie.NodeID) (encoding.BinaryMarshaler, error) { return doc.Insert(writer, 0, "x") },
	}}
}

func main() {
	var failed complaints
	cfg := gossip.Config{
		ID: coterie.NodeID(os.Args[3]), Resend: 20 * time.Millisecond, AntiEntropy: 20 * time.Millisecond,
		Log: slog.New(slog.NewTextHandler(&failed, nil)),
	}
	addresses := map[coterie.NodeID]string{"a": os.Args[4], "b": os.Args[5], "c": os.Args[6]}
	for id := range addresses {
		if id != cfg.ID {
			cfg.Peers = append(cfg.Peers, id)
		}
	}
	cfg.Dynamic = os.Args[1] == "dynamic"
	check(json.Unmarshal([]byte(`{"UnsafeAcceptUnnamed": true}`), &cfg)) // release 7 lacks the field
	mux := transport.NewMux(must(tcp.Start(tcp.Config{ID: cfg.ID, Listen: addresses[cfg.ID], Peers: addresses})))
	all := values()
	for i, v := range all {
		cfg.State = v.state
		cfg.Transport = mux.Channel(uint64(i))
		cfg.Journal = must(wal.Open(wal.Config{Dir: filepath.Join(os.Args[2], string(cfg.ID), fmt.Sprint(i))}))
		v.node = must(gossip.Start(cfg))
	}
	for {
		var changes, total int
		must(fmt.Scan(&changes, &total))
		for _, v := range all {
			v.run(context.Background(), changes, total)
		}
		fmt.Println(failed.Load())
	}
}

func (v *value) run(ctx context.Context, changes, total int) {
	writer := v.node.Writer()
	for range changes {
		check(v.node.Update(ctx, func() (encoding.BinaryMarshaler, error) { return v.change(writer) }))
	}
	for range time.Tick(5 * time.Millisecond) {
		var size int
		check(v.node.View(ctx, func() { size = v.size() }))
		if m := must(v.node.Metrics(ctx)); size == total && m.Agreed == 2 && m.Unacked == 0 {
			return
		}
	}
}
