// Command lock shows why a lock needs a fence. Five worker processes increment one counter in a file, under a lock that
// three replicas keep. Each increment reads the counter and writes the next number. One worker is stopped (SIGSTOP) in
// the middle of an increment, for longer than its lease. The others continue. When the worker wakes up, it does not
// know that its lease has expired, and writes its old number. The fence at the file refuses the write, so the count is
// exact.
//
//	go run ./examples/lock             show it
//	go run ./examples/lock -no-fence   the same without the fence: an increment is lost
//
// Copy worker.go to use a lock, and resource.go to guard the protected resource.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/coterie-go/coterie/examples/trial"
)

const about = "Stops a worker for longer than its lease and shows how a fence refuses its late write."

const (
	workers = 5
	ttl     = 2 * time.Second // of leases: short, so that the others do not wait long for the stopped worker
)

func main() {
	increments := flag.Int("increments", 6, "how many each worker makes")
	noFence := flag.Bool("no-fence", false, "let stale writes pass")
	var w worker
	flag.StringVar(&w.id, "worker", "", "be the worker of this name; the arguments are the replicas, name=host:port")
	flag.StringVar(&w.resource, "resource", "", "URL of the counter")
	flag.BoolVar(&w.victim, "victim", false, "say when it is a good time to be stopped")
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	flag.Parse()
	w.increments = *increments

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var err error
	if w.id != "" {
		err = w.run(ctx, flag.Args())
	} else {
		err = demonstrate(ctx, *increments, !*noFence)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "lock:", err)
		os.Exit(1)
	}
}

// demonstrate runs the replicas, the counter and the workers, and compares the count with the expected one.
func demonstrate(ctx context.Context, increments int, fenced bool) (err error) {
	dir, err := os.MkdirTemp("", "lock-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	c, err := startCluster(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.stop()) }()
	r, err := openResource(dir, fenced)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.close()) }()
	if err := runWorkers(ctx, c, r, increments); err != nil {
		return err
	}
	got, refused := r.result()
	expected := workers * increments
	fmt.Printf("expected %d, got %d, stale writes refused %d\n", expected, got, refused)
	if fenced && (got != expected || refused == 0 && trial.CanFreeze()) {
		return errors.New("the fence did not do its work")
	}
	return nil
}
