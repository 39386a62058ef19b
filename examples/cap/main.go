// Command cap cuts three nodes into {a} and {b, c}. The same two clients, one on each side, write and read through six
// kinds of replication. It shows how many requests each side gets answered, the cost of the cut, and the consistency of
// the history that the clients saw. It also measures the latency of each kind without a cut.
//
// A system that must answer every request cannot be linearizable during a cut (Gilbert and Lynch, "Brewer's conjecture
// and the feasibility of consistent, available, partition-tolerant web services", 2002). PACELC also asks for the
// choice without a cut: latency or consistency (Abadi, "Consistency Tradeoffs in Modern Distributed Database System
// Design", 2012). The causal store answers every request on both sides, and its history stays causal.
//
// The file systems.go starts and calls each kind of replication. Copy the kind that you need.
//
// The program ends by itself, with status 1 if a result is not as expected. With -serve it runs until interrupted.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"

	"github.com/coterie-go/coterie/replication/consistency"
)

const about = "Cuts three nodes into two sides and shows which side each of six kinds of replication still serves, and which consistency is left."

func main() {
	serve := flag.Bool("serve", false, "go on until interrupted")
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	for {
		if err := run(ctx, printer{os.Stdout}); err != nil && ctx.Err() == nil {
			fmt.Fprintln(os.Stderr, "cap:", err)
			os.Exit(1)
		}
		if !*serve || ctx.Err() != nil {
			return
		}
	}
}

// printer is the output. It ignores write errors.
type printer struct{ io.Writer }

func (p printer) printf(format string, args ...any) { _, _ = fmt.Fprintf(p, format, args...) }

type (
	access   = consistency.Access[string]
	response = consistency.Answer[string]
)

// system is one kind of replication of the keys x and y on the nodes a, b and c.
type system interface {
	// The methods write and read ask the nodes that a client can reach: a for the left client, b and c for the right
	// one.
	write(ctx context.Context, client int, key, value string) error
	read(ctx context.Context, client int, key string) (string, error)
	// cut separates a from b and c. It also does the work of an operator who sees only b and c.
	cut(ctx context.Context) error
	// heal joins the two sides. It returns when all nodes are equal, if the system makes them equal by itself.
	heal(ctx context.Context) error
	close() error
}

func run(ctx context.Context, out printer) error {
	rows := []struct {
		name, choice string
		start        func(wires) (system, error)
	}{
		{"primary-backup, sync", "PC/EC", startSync},
		{"the same, local reads", "PC/EL", startSyncLocal},
		{"primary-backup, async, local reads", "PA/EL", startAsyncLocal},
		{causalName, "PA/EL", startCausal},
		{"quorum registers (ABD)", "PC/EC", startQuorum},
		{"Raft", "PC/EC", startRaft},
	}
	reports := make([]report, len(rows))
	var wg sync.WaitGroup
	for i, row := range rows {
		wg.Go(func() {
			reports[i] = report{name: row.name, choice: row.choice}
			reports[i].err = reports[i].play(ctx, row.start)
			if reports[i].err == nil {
				reports[i].err = reports[i].measure(ctx, row.start)
			}
		})
	}
	wg.Wait()
	var errs []error
	for i := range reports {
		if r := &reports[i]; r.err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", r.name, r.err))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	show(out, reports)
	return check(reports)
}
