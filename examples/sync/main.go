// Command sync keeps directories equal on several machines. Each node scans its directory, and pulls newer versions from its peers over mutual TLS.
//
//	go run .                     # the trial: edits while one node is cut off, and another is killed
//	go run . -serve -dir data    # three nodes
//	echo hello > data/a/folder/note; sleep 2; diff -r -x .sync data/a/folder data/b/folder
//	curl 127.0.0.1:8601          # counters, and the names that were skipped
//
// A node needs cert.pem, key.pem and roots.pem in its -dir; docs/operations.md shows how to make them.
//
// # Guarantees
//
//   - Version vectors decide, and file times do not. Of two concurrent edits one keeps the name, and one becomes name.conflict-NODE.
//   - An edit wins over a concurrent deletion. Otherwise a deleted file stays deleted.
//   - A node without its database overwrites nothing. Its file gives way if it is one of the last eight contents of the name.
//     Any other file becomes the conflict, or returns if the name was deleted.
//   - If a peer's version replaces or deletes a node's last copy of a content, the node keeps it as .sync/trash/NUMBER/name.
//     Over -trash-mib, the node deletes and logs the oldest of these files. The newest file always stays.
//   - A file appears whole, also after a crash. No name from a peer leads out of the directory.
//   - A directory without its subfolder .sync, such as a disk that is not mounted, deletes nothing at the peers.
//     A node does not start if its directory and its database are of different times, nor on Linux on a copy of its directory.
//     It knows a restore by the file times in .sync, so a chmod, chown or touch there looks like a restore.
//     A restore that leaves them alone, as rclone --checksum does, counts as your own edits and deletions.
//     The newer files are then in the trash of the peers.
//     Stop the node before any restore, and then delete the database.
//
// # Limits
//
// Contents, directories and the permissions of files travel. A changed file travels whole, and a peer sends one file at a time.
// A renamed or copied file does not travel: each node copies its own file.
// A deletion frees no space while its file is in the trash. To make room, stop the node and delete .sync/trash.
// Symbolic links, and names that Windows or macOS cannot store, are skipped.
// The database is in memory too, and keeps deleted names forever. A start reads all files.
// A directory belongs to one node, and must be writable. After a rename that changes only the case, a peer deletes before it fetches.
// If the disk rejects a file, the node waits at least 10 s before it fetches the file again.
// New directories are private. A file travels when its writer pauses. Two names that differ only in case wait until you rename one.
// A new version replaces a file by a rename, so a program that keeps the file open goes on writing to the replaced file.
// On other systems than Linux, an edit that keeps both the size and the time of a file travels only after the next start.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/examples/trial"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/rpc"
)

var (
	directoryFlag = flag.String("folder", "", "the directory that the node of -id keeps equal; by default \"folder\" in -dir")
	trashMiB      = flag.Uint64("trash-mib", 1024, "MiB of replaced and deleted files that a node keeps in .sync/trash")
	interval      = flag.Duration("interval", 200*time.Millisecond, "least pause between two scans, and between two pulls")
)

func main() {
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "Keeps directories equal. Without flags it edits three directories while nodes are cut off and killed.")
		flag.PrintDefaults()
	}
	trial.Program{Nodes: 3, Port: 8601, Prepare: writeCertificates, Serve: serve, Trial: runTrial}.Main()
}

func serve(ctx context.Context, n trial.Node) error {
	in := func(name string) string { return filepath.Join(n.Dir, name) }
	identity := n.TLS
	if identity == nil { // this program always uses TLS, so without -tls the files are in -dir
		var err error
		if identity, err = transport.LoadIdentity(in("cert.pem"), in("key.pem"), in("roots.pem")); err != nil {
			return err
		}
	}
	listener, err := net.Listen("tcp", n.Peers[n.ID]) // first, so that a second process of this node changes no marks
	if err != nil {
		return err
	}
	f, err := openDirectory(n.ID, cmp.Or(*directoryFlag, in("folder")), in("database"))
	if err != nil {
		return err
	}
	defer f.close()
	faults := []rpc.Interceptor{cutOff(n)}
	server, err := rpc.NewServer(rpc.ServerConfig{ID: n.ID, TLS: identity, Intercept: faults, Log: slog.Default()})
	if err := cmp.Or(err, f.scan()); err != nil {
		return err
	}
	defer func() { _ = server.Close() }()
	f.offer(server)
	go func() { _ = server.Serve(listener) }() // until Close
	g, ctx := errgroup.WithContext(ctx)
	for id, address := range n.Peers {
		if id != n.ID {
			g.Go(func() error {
				peer, err := rpc.NewClient(rpc.ClientConfig{ID: n.ID, Peer: id, Addr: address, TLS: identity, Intercept: faults, Log: slog.Default()})
				if err != nil {
					return err
				}
				for ; ctx.Err() == nil; time.Sleep(*interval) {
					f.report("pull from "+string(id), f.pull(ctx, peer))
				}
				return peer.Close()
			})
		}
	}
	g.Go(func() error {
		return trial.ServeHTTP(ctx, n, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(f.status()) }))
	})
	g.Go(func() (err error) {
		for ; err == nil && ctx.Err() == nil; time.Sleep(*interval + time.Duration(f.status().Names)*50*time.Microsecond) {
			err = f.scan()
		}
		return err
	})
	return g.Wait()
}
