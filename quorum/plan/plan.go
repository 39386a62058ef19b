// Package plan computes the availability and the capacity of a service before you build it.
//
// Use it for first estimates: the number of replicas, the number of servers, the gain from more nodes, the time to recover.
// For unequal nodes and other quorums than k of n, use package quorum. To measure a running service, use transport/load.
//
// Every result is a float64, and NaN outside the domain of its function. No domain includes NaN or an infinite argument.
// Rates are per second, and results that are times are in seconds.
//
// Unless a function states its own model, it assumes independent failures, Poisson arrivals and exponential service times.
// Correlated failures and bursts make a real system worse than these results.
package plan

import (
	"math"
	"time"
)

// maxCount bounds the loops of Survival and Servers.
const maxCount = 1_000_000

func isShare(p float64) bool { return p >= 0 && p <= 1 }

func isAmount(v float64) bool { return v >= 0 && v <= math.MaxFloat64 }

// Availability returns the share of time in which a node works, from its mean times to failure and to repair.
// The domain is mttf > 0 and mttr >= 0.
func Availability(mttf, mttr time.Duration) float64 {
	if mttf <= 0 || mttr < 0 {
		return math.NaN()
	}
	return float64(mttf) / (float64(mttf) + float64(mttr))
}

// Downtime returns the seconds of a period for which a service may be down. Three nines are an availability of 0.999.
// The domain is nines >= 0 and period >= 0.
func Downtime(nines float64, period time.Duration) float64 {
	if !isAmount(nines) || period < 0 {
		return math.NaN()
	}
	return period.Seconds() / math.Pow(10, nines)
}

// Reliability returns the probability that a node with a constant failure rate works for a whole period.
// The domain is mttf > 0 and period >= 0.
func Reliability(mttf, period time.Duration) float64 {
	if mttf <= 0 || period < 0 {
		return math.NaN()
	}
	return math.Exp(-float64(period) / float64(mttf))
}

// Recovery returns the mean and the worst time from a crash until a job is back at the point of the crash, in seconds.
// The domain is interval > 0, overhead >= 0 and restart >= 0. The model is:
//   - The job works for interval, pauses for overhead to write a checkpoint, and repeats these two steps.
//   - A checkpoint counts only when it is complete. So the worst crash comes just before the end of a checkpoint.
//   - The job resumes from its newest complete checkpoint. The time from the crash until then is restart.
//   - The job then repeats the lost work, and the lost part of a checkpoint, at the original speed.
//   - A crash is equally likely at every moment. No second crash comes during the recovery.
//
// The results exclude the time to catch up with input that arrives during the recovery.
func Recovery(interval, overhead, restart time.Duration) (mean, worst float64) {
	if interval <= 0 || overhead < 0 || restart < 0 {
		return math.NaN(), math.NaN()
	}
	cycle := interval.Seconds() + overhead.Seconds() // a sum of Durations could overflow
	return restart.Seconds() + cycle/2, restart.Seconds() + cycle
}

// Survival returns the probability that at least k of n nodes work, if each node works with probability p.
// The domain is 0 <= k <= n <= 1,000,000 and 0 <= p <= 1.
func Survival(k, n int, p float64) float64 {
	switch {
	case k < 0 || k > n || n > maxCount || !isShare(p):
		return math.NaN()
	case k == 0:
		return 1
	case p == 0 || p == 1:
		return p
	case float64(k) <= float64(n)*p: // Summing the smaller tail keeps the nines of a result near 1.
		return 1 - binomialSum(0, k-1, n, p)
	}
	return min(binomialSum(k, n, n, p), 1)
}

// binomialSum works with logarithms, because the coefficients overflow from about 1,000 nodes on.
func binomialSum(from, to, n int, p float64) (sum float64) {
	logFactorial := func(i int) float64 {
		v, _ := math.Lgamma(float64(i + 1))
		return v
	}
	all, works, fails := logFactorial(n), math.Log(p), math.Log1p(-p)
	for i := from; i <= to; i++ {
		sum += math.Exp(all - logFactorial(i) - logFactorial(n-i) + float64(i)*works + float64(n-i)*fails)
	}
	return sum
}

// Little returns the mean number of requests in a system, by Little's law. It holds for any distribution of arrivals.
// The domain is rate >= 0 and latency >= 0.
func Little(rate float64, latency time.Duration) float64 {
	if !isAmount(rate) || latency < 0 {
		return math.NaN()
	}
	return rate * latency.Seconds()
}

// Response returns the mean response time of one server with a queue (M/M/1), in seconds. The service time excludes waiting.
// The domain is rate >= 0, service >= 0, and a utilization of rate * service below 1.
func Response(rate float64, service time.Duration) float64 {
	if utilization := Little(rate, service); utilization < 1 {
		return service.Seconds() / (1 - utilization)
	}
	return math.NaN()
}

// Servers returns the least number of servers with one queue at which at most the share waiting of all requests waits (Erlang C).
// The result is a whole number, at least 1. The domain is rate >= 0, service >= 0, rate * service <= 1,000,000,
// and 1e-300 <= waiting <= 1.
func Servers(rate float64, service time.Duration, waiting float64) float64 {
	busy := Little(rate, service)
	if math.IsNaN(busy) || busy > maxCount || !isShare(waiting) || waiting < 1e-300 {
		return math.NaN()
	}
	blocking := 1.0 // Erlang B, whose recurrence needs no factorials
	for n := 1.0; ; n++ {
		blocking = busy * blocking / (n + busy*blocking)
		if n > busy && n*blocking/(n-busy*(1-blocking)) <= waiting {
			return n
		}
	}
}

// Amdahl returns the speedup on n nodes if the share serial of the work cannot run in parallel.
// The domain is n >= 1 and 0 <= serial <= 1.
func Amdahl(n int, serial float64) float64 { return Scalability(n, serial, 0) }

// Scalability returns the throughput of n nodes relative to one node, by Gunther's Universal Scalability Law.
// Contention is the serial share of the work, and coherence is the cost of keeping a pair of nodes consistent.
// Throughput falls beyond sqrt((1-contention)/coherence) nodes. The domain is n >= 1, 0 <= contention <= 1 and coherence >= 0.
func Scalability(n int, contention, coherence float64) float64 {
	if n < 1 || !isShare(contention) || !isAmount(coherence) {
		return math.NaN()
	}
	nodes := float64(n)
	return nodes / (1 + (nodes-1)*(contention+coherence*nodes))
}

// ScaleOut returns the seconds that a job takes on n nodes, work/n + (n-1)*coordination, and the cost of these nodes for that time.
// One node alone takes the time work, and costs price per second. The time is least near sqrt(work/coordination) nodes.
// The domain is n >= 1, work >= 0, coordination >= 0 and price >= 0.
func ScaleOut(n int, work, coordination time.Duration, price float64) (seconds, cost float64) {
	if n < 1 || work < 0 || coordination < 0 || !isAmount(price) {
		return math.NaN(), math.NaN()
	}
	nodes := float64(n)
	seconds = work.Seconds()/nodes + (nodes-1)*coordination.Seconds()
	return seconds, seconds * nodes * price
}

// ScaleUp is [ScaleOut] for one node of n times the size, which costs n*price per second. The job takes work/(1 + ln n).
// The logarithm is a rule of thumb for diminishing returns, so measure before you buy. The domain is n >= 1, work >= 0 and price >= 0.
func ScaleUp(n int, work time.Duration, price float64) (seconds, cost float64) {
	if n < 1 || work < 0 || !isAmount(price) {
		return math.NaN(), math.NaN()
	}
	size := float64(n)
	seconds = work.Seconds() / (1 + math.Log(size))
	return seconds, seconds * size * price
}
