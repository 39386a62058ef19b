package main

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/quorum/plan"
)

const (
	maxWorkers   = 6
	maxAge       = 2 * time.Second // above AckWait, because the tasks of a stopped worker wait that long
	loadTime     = 10 * time.Second
	waitingShare = 0.2 // the share of tasks that may find no free slot
)

// wanted returns the next number of workers, from the queue and the tasks that arrive per second.
func wanted(workers int, arrivals float64, queue mq.Info) int {
	rate := arrivals + float64(queue.Waiting)/maxAge.Seconds() // works off the backlog within maxAge
	needed := int(math.Ceil(plan.Servers(rate, taskTime, waitingShare) / slots))
	switch {
	case queue.Waiting > 0 && queue.OldestAge > maxAge: // the workers are slower than the model
		workers++
	case queue.Waiting+queue.InFlight <= (workers-1)*slots: // the slots of a whole worker idle
		workers--
	}
	return min(max(workers, needed), maxWorkers)
}

// arrived returns the number of tasks up to a time. Their rate rises from 0 to twice its mean, and falls to 0 at loadTime.
func arrived(elapsed time.Duration) int {
	angle := 2 * math.Pi * min(elapsed.Seconds()/loadTime.Seconds(), 1)
	return int(math.Round(taskCount * (angle - math.Sin(angle)) / (2 * math.Pi)))
}

// runScaling publishes the tasks and adjusts the workers, until all tasks are done and one worker is left.
func (c *cluster) runScaling(ctx context.Context, broker mq.Broker, byCPU bool) (err error) {
	role := roleWorker
	heading := "  time  workers  depth  oldest  arrived/s  done/s"
	if byCPU {
		role = roleComputing
		heading += "  cores"
	}
	fmt.Println(heading)
	var queue mq.Info
	for start, task, workers := time.Now(), 0, 0; task < taskCount || queue.Depth > 0 || workers > 1; {
		before, since := queue, time.Now()
		for ; time.Since(since) < time.Second/2; time.Sleep(20 * time.Millisecond) {
			var batch []mq.Message
			for end := min(arrived(time.Since(start)), task+mq.MaxBatch); task < end; task++ {
				batch = append(batch, job{Task: task}.message("task.due", 0))
			}
			if err := mq.Publish(ctx, broker, batch...); err != nil {
				return err
			}
		}
		if queue, err = broker.Inspect(ctx, taskQueue); err != nil {
			return err
		}
		seconds := time.Since(since).Seconds()
		arrivals, done := float64(queue.Accepted-before.Accepted)/seconds, float64(queue.Acknowledged-before.Acknowledged)/seconds
		var coresColumn string
		if byCPU {
			cores := time.Duration(c.cpu.Swap(0)).Seconds() / seconds
			coresColumn = fmt.Sprintf(" %6.2f", cores)
			workers = wantedByCPU(workers, cores, queue)
		} else {
			workers = wanted(workers, arrivals, queue)
		}
		for i := range maxWorkers {
			if name := strconv.Itoa(i); i >= workers {
				c.kill(name) // any tasks that it still holds come again after AckWait
			} else if err := c.keepRunning(name, role); err != nil {
				return err
			}
		}
		fmt.Printf("%5.1fs %8d %6d %6.1fs %10.0f %7.0f%s\n",
			time.Since(start).Seconds(), workers, queue.Depth, queue.OldestAge.Seconds(), arrivals, done, coresColumn)
	}
	return nil
}

func (c *cluster) keepRunning(name, role string) error {
	if worker := c.children[name]; worker != nil {
		select {
		case <-worker.Done:
		default:
			return nil
		}
	}
	return c.start(name, role)
}
