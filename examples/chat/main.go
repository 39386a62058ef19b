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
//   - The echo of a message, or the answer to a later PING, says that the message is stored, unless an error came first.
//   - Without a majority, a NOTICE tells the sender that its message waits. It waits in the memory of its server.
//   - A client that reads nothing for 5 s while messages wait is disconnected. It delays no other client.
//
// # Limits
//
// A line has at most 512 bytes. A room keeps its last 10,000 messages, and a client may be in 50 rooms. There are no private messages
// and no lists of members. There is no password and no TLS, and anybody may take any nickname.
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
	"time"

	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/examples/trial"
)

func main() {
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "An IRC server with history. Without flags 100 clients talk while a server is killed, and their logs are checked.")
		flag.PrintDefaults()
	}
	trial.Program{Nodes: 3, Port: 6661, Serve: serve, Trial: runTrial}.Main()
}

func serve(ctx context.Context, n trial.Node) error {
	store, err := mq.New(mq.Config{})
	if err != nil {
		return err
	}
	node, err := raft.Start(raft.Config{ID: n.ID, Voters: n.Peers, Dir: n.Dir, StateMachine: store, Log: slog.Default()})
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
	for {
		if socket, err := listener.Accept(); err == nil {
			go converse(ctx, broker, socket)
		} else if errors.Is(err, net.ErrClosed) {
			return node.Close()
		} else {
			slog.Warn("chat: cannot accept a client", "err", err)
			time.Sleep(time.Second)
		}
	}
}
