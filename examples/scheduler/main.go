// Command scheduler runs 10,000 tasks on consensus/mq while workers and brokers are killed. No task is lost or done twice.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"time"

	"github.com/coterie-go/coterie/consensus/mq"
)

const about = `Scheduler runs 10,000 tasks on three broker processes and four worker processes. Some tasks are due later, some
repeat, and 25 always fail. Every second a worker is killed. One worker is stopped past its deadline, and the leader is
killed twice. The program then checks that no task was lost or done twice.`

func main() {
	role := flag.String("role", "", "for child processes: worker, stalling-worker, or the name of a broker")
	layout := flag.String("layout", "", "for child processes: the folder and the addresses, as JSON")
	serve := flag.Bool("serve", false, "keep the brokers and workers running after the check, until Ctrl-C")
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	flag.Parse()
	var err error
	if *role == "" {
		err = run(*serve)
	} else {
		err = runChild(*role, *layout)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "scheduler:", err)
		os.Exit(1)
	}
}

func run(serve bool) (err error) {
	interrupted, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	ctx, cancel := context.WithTimeout(interrupted, 55*time.Second) // a run takes about 10 s on an idle machine
	defer cancel()
	c := new(cluster)
	defer func() { err = errors.Join(err, c.stop()) }()
	if err := c.startBrokers(ctx); err != nil {
		return err
	}
	replica, broker, err := c.dial(ctx)
	if err != nil {
		return err
	}
	if err := schedule(ctx, broker); err != nil {
		return err
	}
	if err := c.startWorkers(ctx); err != nil {
		return err
	}
	for second, info := 1, (mq.Info{}); second <= lastFault || info.Depth > 0; second++ {
		time.Sleep(time.Second)
		if info, err = broker.Inspect(ctx, taskQueue); err != nil {
			return err
		}
		fmt.Printf("%5d waiting, %4d delayed, %3d in flight; a worker is killed\n", info.Waiting, info.Delayed, info.InFlight)
		if err := c.disturb(ctx, second, replica); err != nil {
			return err
		}
	}
	if err := audit(ctx, broker, c.refused.Load()); err != nil || !serve {
		return err
	}
	fmt.Println("serving consensus.Dial at", c.Clients)
	<-interrupted.Done()
	return nil
}
