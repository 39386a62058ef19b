// Command files is a WebDAV server on several nodes. It splits files into chunks, and stores each chunk as copies or as an erasure code.
//
//	go run .           # the trial: nodes are killed during and after uploads
//	go run . -serve    # six nodes; add -dir to keep the data
//	curl -X MKCOL http://127.0.0.1:8401/coded
//	curl -T main.go http://127.0.0.1:8401/coded/
//	curl -r 0-99 http://127.0.0.1:8402/coded/main.go
//	rclone copy -I . :webdav:source --webdav-url http://127.0.0.1:8403    # without -I, rclone compares only sizes
//
// The initial nodes keep the names and the lists of chunks in kv. A node with -join stores only chunks: give it the initial nodes and
// itself as -peers. GET / reports the state of a node. The directory is a module of its own; in a copy, drop the replace line of go.mod.
//
// # Guarantees
//
//   - A file is visible whole or not at all, and on every node once its upload has returned. That needs a majority of the initial members.
//   - Any one copy, or any four of six coded pieces, give a chunk. Otherwise a read gets 503, or breaks off if it has begun.
//   - Each piece is synced on another node. If nodes are too few, an upload needs two nodes for copies and three for a code.
//   - A node that is silent for 3 s, or whose disk fails, is replaced.
//     The nodes make lost and damaged pieces again, and move pieces to new nodes.
//   - A chunk without a file or an upload is deleted after -grace, or soon after a 507. So repeat an upload that gets 507 after a deletion.
//
// # Limits
//
// A file has at most 16 GiB, and a path 2 KiB. MOVE takes at most 4,000 entries with 2 MiB of metadata, and keeps their redundancy.
// COPY of a directory deletes its destination first, and then goes file by file. The fullest node limits the store.
// A WebDAV lock binds only the clients of one node; If-Match and If-None-Match hold for all nodes. The header If takes no ETag.
// Each node reads all names again and again, so the design ends at about a million chunks.
// Clients have no password and no TLS, so keep the address of -listen private. Chunks travel through a random port on the host in -peers.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/net/webdav"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/kv/catalog"
	"github.com/coterie-go/coterie/examples/trial"
	"github.com/coterie-go/coterie/membership/registry"
	"github.com/coterie-go/coterie/replication/cache"
	"github.com/coterie-go/coterie/transport/rpc"
)

var (
	redundancy = flag.String("redundancy", "/=3,/everywhere=all,/coded=4+2", "for each directory: 1 to 9 copies, all, or 4+2")
	capacity   = flag.Int64("capacity", 10<<30, "bytes of pieces on one node")
	grace      = flag.Duration("grace", time.Minute, "time in which the download of a deleted or replaced file can go on")
)

func main() {
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "A WebDAV server with copies or erasure codes. Without flags it kills its nodes, and checks every file.")
		flag.PrintDefaults()
	}
	trial.Program{Nodes: 6, Port: 8401, Grows: true, Serve: serve, Trial: runTrial}.Main()
}

// node is one process.
type node struct {
	id      coterie.NodeID
	cluster string // the random identity of the store of names
	kv      *kv.Client
	disk    *disk
	cache   *cache.Cache[chunk, []byte]
	locks   webdav.LockSystem
	schemes map[string]string // by directory
	ring    atomic.Pointer[ring]
	swept   atomic.Pointer[ring] // the ring of the current or last sweep
	status  atomic.Pointer[status]
}

func serve(ctx context.Context, cfg trial.Node) error {
	n := &node{id: cfg.ID, locks: webdav.NewMemLS(), schemes: map[string]string{"/": "3"}}
	if *capacity <= 0 || *grace < 0 {
		return errors.New("-capacity must be positive, and -grace must not be negative")
	}
	for rule := range strings.SplitSeq(*redundancy, ",") {
		found := regexp.MustCompile(`^\s*(/.*)=([1-9]|all|4\+2)$`).FindStringSubmatch(rule)
		if found == nil {
			return fmt.Errorf("-redundancy has %q; write /folder=3, /folder=all or /folder=4+2", rule)
		}
		n.schemes[path.Clean(found[1])] = found[2]
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if cfg.Join {
		initialMembers := maps.Clone(cfg.Peers)
		delete(initialMembers, cfg.ID)
		slog.Info("files: waiting for the initial members", "founders", initialMembers)
		client, err := embed.Dial(ctx, embed.ClientConfig{ID: cfg.ID, Peers: initialMembers, TLS: cfg.TLS, Insecure: cfg.Insecure})
		if err != nil {
			return err
		}
		defer func() { _ = client.Close() }()
		n.kv = client.KV()
	} else {
		member, err := embed.Start(embed.Config{
			ID: cfg.ID, Dir: filepath.Join(cfg.Dir, "names"), Peers: cfg.Peers, Found: true, TLS: cfg.TLS, Insecure: cfg.Insecure, Log: slog.Default(),
		})
		if err != nil {
			return err
		}
		defer func() { cancel(nil); _ = member.Shutdown(ctx) }()
		go func() { <-member.Done(); cancel(member.Shutdown(ctx)) }()
		n.kv = member.KV()
	}
	return errors.Join(n.run(ctx, cfg, cancel), context.Cause(ctx))
}

func (n *node) run(ctx context.Context, cfg trial.Node, stop func(error)) error {
	identity := kv.Get{Span: kv.Key(clusterKey)}
	result, err := n.kv.Txn(ctx, kv.Txn{
		If: []kv.Compare{kv.Absent(clusterKey)}, Else: []kv.Op{identity},
		Then: []kv.Op{kv.Put{Key: clusterKey, Value: []byte(rand.Text())}, (&entry{path: "/", Folder: true, Time: time.Now()}).put(), identity},
	})
	if err != nil {
		return err
	}
	n.cluster = string(result.Results[len(result.Results)-1].KVs[0].Value)
	if n.disk, err = openDisk(cfg.Dir, n.id+" of cluster "+coterie.NodeID(n.cluster), stop); err != nil {
		return err
	}
	defer func() { _ = n.disk.owner.Close() }()
	host, _, _ := net.SplitHostPort(cfg.Peers[cfg.ID]) // Register rejects an address without a host
	listener, listenErr := net.Listen("tcp", net.JoinHostPort(host, "0"))
	server, serverErr := rpc.NewServer(rpc.ServerConfig{ID: n.id, TLS: cfg.TLS, Insecure: cfg.Insecure})
	services, catalogErr := catalog.New(catalog.Config{Client: n.kv, TTL: 3 * time.Second})
	n.cache, err = cache.New(cache.Config[chunk, []byte]{MaxBytes: 256 << 20, Load: n.load})
	if err := errors.Join(listenErr, serverErr, catalogErr, err); err != nil {
		return err
	}
	defer func() { _, _, _ = services.Close(ctx), server.Close(), n.cache.Close() }()
	rpc.Handle(server, "put", n.put)
	rpc.Handle(server, "get", n.get)
	rpc.Handle(server, "keeps", n.keeps)
	go func() { _ = server.Serve(listener) }() // until Close
	registration, err := services.Register(ctx, registry.Instance{Service: "pieces", ID: string(n.id), Addr: listener.Addr().String()})
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	context.AfterFunc(ctx, func() { _ = services.Close(ctx) }) // a hung disk must not keep the node registered
	moved := make(chan struct{}, 1)
	g.Go(func() error { return n.follow(ctx, cfg, services, moved) })
	select {
	case <-moved:
		g.Go(func() error { return n.maintain(ctx, registration, moved) })
		g.Go(func() error { return trial.ServeHTTP(ctx, cfg, n) })
	case <-ctx.Done():
	}
	return g.Wait()
}
