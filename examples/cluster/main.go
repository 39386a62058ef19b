// Command cluster demonstrates membership. Eight members on loopback find each other, and are then killed, paused,
// partitioned and healed. A table shows each member's view of the others, and the time until each member noticed a
// change.
//
//	go run ./examples/cluster           the whole story, in about 20 seconds
//	go run ./examples/cluster -serve    a web page with buttons to do the same by hand, until interrupted
//
// Each member is a swim.Node over UDP, with TCP for messages that do not fit a datagram. Each member also sends
// heartbeats to all others over the same sockets. A phi-accrual detector computes phi from their arrival times. A
// filter between the protocols and the sockets cuts the network and pauses processes.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"
)

const about = "Shows eight members that are killed, paused, cut off and healed, and how long the others take to notice."

func main() {
	serve := flag.Bool("serve", false, "serve a web page, until interrupted")
	listen := flag.String("listen", "127.0.0.1:8080", "where to serve it")
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var err error
	if *serve {
		err = serveCluster(ctx, *listen)
	} else {
		err = tell(ctx, os.Stdout, isTerminal(os.Stdout), 800*time.Millisecond)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "cluster:", err)
		os.Exit(1)
	}
}

// isTerminal reports whether a file is a terminal on which a table can be redrawn in place.
func isTerminal(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0 && os.Getenv("TERM") != "dumb"
}
