package main

import (
	"context"
	"fmt"
	"hash/crc64"
	"math"
	"time"

	"github.com/coterie-go/coterie/consensus/mq"
)

// cpuTarget is the share of a core that a worker should use. It is low, so that maxWorkers fit on a small machine.
const cpuTarget = 0.1

// wantedByCPU returns the next number of workers, from the cores that all workers use together.
// Workers stop one by one, because a pause of the brokers also looks like idleness.
func wantedByCPU(workers int, cores float64, queue mq.Info) int {
	needed := int(math.Ceil(cores / cpuTarget))
	if queue.Waiting > 0 { // workers on a crowded machine get little processor time, but they do not idle
		needed = max(needed, workers)
	}
	return min(max(needed, workers-1, 1), maxWorkers)
}

var input [256 << 10]byte

// compute is perform with work for the processor.
func compute(ctx context.Context, d mq.Delivery) ([]mq.Message, error) {
	_ = crc64.Checksum(input[:], crc64.MakeTable(crc64.ISO)) // only the effort matters
	return perform(ctx, d)
}

// reportCPU tells the parent the processor time since the last report, until this process ends.
func reportCPU() {
	before := cpuTime()
	for range time.Tick(100 * time.Millisecond) {
		now := cpuTime()
		fmt.Printf(lineCPU+"\n", now-before)
		before = now
	}
}
