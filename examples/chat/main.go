// Command chat is an IRC server on three nodes. Each room is an mq.Log on Raft.
//
//	go run .           # the trial: 100 clients talk while a server is killed
//	go run . -serve    # add -dir to keep the history
//	ii -s 127.0.0.1 -p 6661 -n ann -i irc &
//	echo '/j #go' > irc/127.0.0.1/in; sleep 1; echo hello > 'irc/127.0.0.1/#go/in'
//
// # Guarantees
//
//   - All clients see one order in a room. A client with the capability echo-message also gets its own messages in that order.
//   - JOIN repeats the history. So after a reconnect, to any server, a message may come twice, but none is missing.
//   - The echo of a message, or the response to a later PING, says that the message is stored, unless an error came first.
//   - Without a majority, a NOTICE tells the sender that its message waits. It waits in the memory of its server.
//   - A client that reads nothing for 5 s while messages wait is disconnected. It delays no other client.
//
// # Limits
//
// A line has at most 512 bytes. A room keeps its last 10,000 messages, and a client may be in 50 rooms. There are no private messages
// and no lists of members. Clients have no password and no TLS, and anybody may take any nickname. -clients limits the connections.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/examples/trial"
)

// Clients that wait for a majority keep their sockets. Without a limit they would leave no file descriptor for the peers.
var maxClients = flag.Uint("clients", 900, "most clients of one server; keep it 100 below ulimit -Hn")

func main() {
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "An IRC server with history. Without flags 100 clients talk while a server is killed, and their logs are checked.")
		flag.PrintDefaults()
	}
	trial.Program{Nodes: 3, Port: 6661, Serve: serve, Trial: runTrial}.Main()
}

func serve(ctx context.Context, n trial.Node) error {
	if *maxClients == 0 {
		return errors.New("-clients must be positive")
	}
	store, err := mq.New(mq.Config{})
	if err != nil {
		return err
	}
	node, err := raft.Start(raft.Config{
		ID: n.ID, Voters: n.Peers, TLS: n.TLS, Insecure: n.Insecure, Dir: n.Dir, StateMachine: store, Log: slog.Default(),
	})
	if err != nil {
		return err
	}
	broker, brokerErr := mq.NewClient(mq.ClientConfig{Replica: mq.Watchable(node, store)})
	listener, err := net.Listen("tcp", n.Listen)
	if err := cmp.Or(brokerErr, err); err != nil {
		return errors.Join(err, node.Close())
	}
	context.AfterFunc(ctx, func() { _ = node.Close() })
	go func() { <-node.Done(); _ = listener.Close() }()
	accept(ctx, broker, listener, *maxClients)
	return node.Close()
}

// accept serves clients until the listener closes.
func accept(ctx context.Context, broker *mq.Client, listener net.Listener, limit uint) {
	var clients errgroup.Group
	clients.SetLimit(int(limit))
	warn := sync.OnceFunc(func() { slog.Warn("chat: the server has reached -clients, and rejects further clients") })
	for {
		if socket, err := listener.Accept(); errors.Is(err, net.ErrClosed) {
			return
		} else if err != nil {
			slog.Warn("chat: cannot accept a client", "err", err)
			time.Sleep(time.Second)
		} else if !clients.TryGo(func() error { converse(ctx, broker, socket); return nil }) {
			warn()
			_, _ = fmt.Fprint(socket, "ERROR :This server is full; try another server\r\n")
			_ = socket.Close()
		}
	}
}
