// Command aged is one dynamic node of a set with many past writers. It must compile with release 5.
//
//	aged ID ADDRESS_A ADDRESS_B ADDRESS_C
//
// For the line "CHANGES TOTAL" it adds so many elements. Then it waits until the set has the total, and the digests of both
// peers agree. It prints the number of messages that it could not handle.
package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding"
	"fmt"
	"log"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/gossip"
	"github.com/coterie-go/coterie/transport/tcp"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// complaints counts the log lines with an error of package gossip.
type complaints struct{ atomic.Int64 }

func (c *complaints) Write(line []byte) (int, error) {
	c.Add(int64(bytes.Count(line, []byte("gossip: "))))
	return os.Stderr.Write(line)
}

func main() {
	ctx, id := context.Background(), coterie.NodeID(os.Args[1])
	var set crdt.ORSet[string]
	for i := range 200 {
		set.Add(coterie.NodeID(fmt.Sprintf("pod-%030d", i)), "old")
	}
	set.Remove("old")
	addresses := map[coterie.NodeID]string{"a": os.Args[2], "b": os.Args[3], "c": os.Args[4]}
	link, err := tcp.Start(tcp.Config{ID: id, Listen: addresses[id], Peers: addresses})
	check(err)
	var failed complaints
	node, err := gossip.Start(gossip.Config{
		ID: id, Dynamic: true, State: gossip.State(&set), Transport: link, AntiEntropy: 20 * time.Millisecond,
		Log: slog.New(slog.NewTextHandler(&failed, nil)),
	})
	check(err)
	check(node.SetPeers("a", "b", "c"))
	check(node.CatchUp(ctx))
	for {
		var changes, total, size int
		_, err := fmt.Scan(&changes, &total)
		check(err)
		for range changes {
			check(node.Update(ctx, func() (encoding.BinaryMarshaler, error) { return set.Add(node.Writer(), rand.Text()), nil }))
		}
		for range time.Tick(5 * time.Millisecond) {
			check(node.View(ctx, func() { size = set.Len() }))
			m, err := node.Metrics(ctx)
			check(err)
			if size == total && m.Agreed == 2 && m.Unacked == 0 {
				break
			}
		}
		fmt.Println(failed.Load())
	}
}
