// Command telemetry sums StatsD counters at edge nodes, and gossips the sums to all nodes.
//
//	go run .           # the trial: 1,000 devices on slow and lossy links
//	go run . -serve    # three nodes; add -dir to keep the sums
//	echo 'door.opened:1|c' | nc -u -w 1 127.0.0.1 8125
//	curl 127.0.0.1:8126    # each node takes UDP and HTTP at one port
//
// # Guarantees
//
//   - A node keeps counting while it is cut off. After healing, all nodes show each line that any node has received, once.
//   - A node syncs at each -flush, and at Ctrl-C. A killed node loses only its later lines. UDP itself can lose lines, too.
//
// # Limits
//
// A line is NAME:INTEGER|c, and may go on with a sample rate such as |@0.1 and with tags, which are ignored. A sampled value is
// rounded at random, so its sum is right on average.
// A name has at most 200 bytes, and a value at most 32 bits. Other lines, also gauges and timers, count as malformed.
// A node that knows 10,000 names rejects new names. The nodes are fixed, and a node that has lost its directory cannot return.
// Devices have no password and no TLS, so keep the address of -listen private.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/examples/trial"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport/tcp"
)

const maxNames = 10_000

var flushInterval = flag.Duration("flush", 250*time.Millisecond, "time between two syncs")

func main() {
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "Sums StatsD counters at the edge. Without flags it compares edge nodes with one central node, under faults.")
		flag.PrintDefaults()
	}
	trial.Program{Nodes: 3, Port: 8125, Serve: serve, Trial: runTrial}.Main()
}

func serve(ctx context.Context, n trial.Node) error {
	if *flushInterval <= 0 {
		return errors.New("-flush must be positive")
	}
	journal, journalErr := wal.Open(wal.Config{Dir: filepath.Join(n.Dir, "log"), Owner: n.ID})
	link, linkErr := tcp.Start(tcp.Config{ID: n.ID, Listen: n.Peers[n.ID], Peers: n.Peers, TLS: n.TLS, Insecure: n.Insecure, Log: slog.Default()})
	socket, err := net.ListenPacket("udp", n.Listen)
	if err := errors.Join(journalErr, linkErr, err); err != nil {
		return err
	}
	_ = socket.(*net.UDPConn).SetReadBuffer(4 << 20) // for bursts; the system may grant less
	e, err := startEdge(n.Faults.Transport(link), journal, slices.Collect(maps.Keys(n.Peers)))
	if err != nil {
		return err
	}
	defer func() { _, _, _, _ = socket.Close(), e.node.Close(), link.Close(), journal.Close() }()
	go func() {
		for packet := make([]byte, 64<<10); ; {
			size, _, err := socket.ReadFrom(packet)
			if e.count(string(packet[:size])); errors.Is(err, net.ErrClosed) {
				return
			}
		}
	}()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() (err error) {
		for tick := time.Tick(*flushInterval); err == nil; err = cmp.Or(e.flush(context.WithoutCancel(ctx)), err) {
			select {
			case <-tick:
			case <-ctx.Done():
				err = ctx.Err()
			}
		}
		return cmp.Or(e.node.Err(), err)
	})
	g.Go(func() error {
		return trial.ServeHTTP(ctx, n, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			s, err := e.status(r.Context())
			if s.GossipBytes = link.Metrics().SentBytes; err != nil {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
				return
			}
			_ = json.NewEncoder(w).Encode(s)
		}))
	})
	return g.Wait()
}
