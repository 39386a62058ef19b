// Command calls is an rpc server, and a client of another such server. It must compile with release 7.
//
//	calls OWN_ADDRESS PEER_ADDRESS
//
// For the line "COUNT BYTES" it makes a call of each kind, with so many messages of that size. For "COUNT 0" it cancels so
// many uploads, and prints how many the peer has taken for complete. For "0 0" it only responds.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"log"
	"net"
	"os"
	"slices"

	"github.com/coterie-go/coterie/transport/rpc"
)

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func serve(address string) {
	server, complete := must(rpc.NewServer(rpc.ServerConfig{})), make(chan bool)
	rpc.Handle(server, "echo", func(_ context.Context, message []byte) ([]byte, error) { return message, nil })
	rpc.HandleServerStream(server, "download", func(_ context.Context, shape [2]int, send func([]byte) error) (err error) {
		for i := 0; i < shape[0] && err == nil; i++ {
			err = send(make([]byte, shape[1]))
		}
		return err
	})
	rpc.HandleClientStream(server, "upload", func(_ context.Context, parts iter.Seq2[[]byte, error]) (int, error) { return total(parts) })
	rpc.HandleStream(server, "mirror", func(_ context.Context, stream *rpc.Stream[[]byte, []byte]) error {
		for {
			message, err := stream.Recv()
			if err != nil {
				complete <- errors.Is(err, io.EOF)
				return nil
			}
			if err := stream.Send(message); err != nil {
				return err
			}
		}
	})
	rpc.Handle(server, "complete", func(context.Context, int) (bool, error) { return <-complete, nil })
	listener := must(net.Listen("tcp", address))
	go func() { log.Fatal(server.Serve(listener)) }()
}

func total(parts iter.Seq2[[]byte, error]) (bytes int, _ error) {
	for part, err := range parts {
		if err != nil {
			return 0, err
		}
		bytes += len(part)
	}
	return bytes, nil
}

// mirror sends the messages on a two-way stream, and reports whether the handler has taken them for complete.
func mirror(client *rpc.Client, messages [][]byte, giveUp bool) bool {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	stream := must(rpc.Open[[]byte, []byte](ctx, client, "mirror"))
	defer stream.Close()
	for _, message := range messages {
		must(0, stream.Send(message))
		must(stream.Recv())
	}
	if giveUp {
		cancel()
	}
	stream.CloseSend()
	return must(rpc.Call[int, bool](context.Background(), client, "complete", 0))
}

func main() {
	serve(os.Args[1])
	ctx, client := context.Background(), must(rpc.NewClient(rpc.ClientConfig{Addr: os.Args[2]}))
	for {
		var count, bytes int
		must(fmt.Scanln(&count, &bytes))
		messages := slices.Repeat([][]byte{make([]byte, bytes)}, count)
		if bytes == 0 {
			complete := slices.DeleteFunc(messages, func([]byte) bool { return !mirror(client, [][]byte{nil}, true) })
			fmt.Println(len(complete))
			continue
		}
		fmt.Println(
			len(must(rpc.Call[[]byte, []byte](ctx, client, "echo", messages[0]))),
			must(total(rpc.CallServerStream[[2]int, []byte](ctx, client, "download", [2]int{count, bytes}))),
			must(rpc.CallClientStream[[]byte, int](ctx, client, "upload", slices.Values(messages))),
			mirror(client, messages, false),
		)
	}
}
