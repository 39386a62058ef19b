package sim

import (
	"time"

	"github.com/coterie-go/coterie"
)

// Sampler chooses the behaviour of one link or disk outside a World, by the distributions and defaults of a World.
// Package live uses it on running nodes. Its methods need settings that [Fault.Validate] accepts.
// A Sampler is not safe for concurrent use.
type Sampler struct{ link link }

// NewSampler returns the Sampler of the link between two nodes. For a disk, name its node twice.
// The same arguments give the same random choices.
func NewSampler(seed uint64, from, to coterie.NodeID) *Sampler {
	return &Sampler{link{src: newSource(seed, "link", from, to)}}
}

// Delays returns the delay of each copy of a message: none if the message is lost, and two if it is duplicated.
// The time now counts from any fixed start, and must not be negative.
func (s *Sampler) Delays(cfg Link, now time.Duration, bytes int) []time.Duration {
	cfg = cfg.withDefaults()
	l := &s.link
	queued := l.wait(&cfg, int64(now), bytes)
	if l.src.chance(cfg.Loss) || queued < 0 {
		return nil
	}
	delays := []time.Duration{time.Duration(queued + l.latency(&cfg))}
	if l.src.chance(cfg.Duplicate) {
		delays = append(delays, delays[0]+time.Duration(l.latency(&cfg)))
	}
	return delays
}

// SyncTime returns the duration of one sync, by Disk.Sync and Disk.Bandwidth.
func (s *Sampler) SyncTime(cfg Disk, bytes int) time.Duration {
	cfg = cfg.withDefaults()
	return time.Duration(s.link.src.syncTime(&cfg, bytes))
}

func (s *source) syncTime(cfg *Disk, bytes int) int64 {
	takes := cfg.Sync.draw(s)
	if cfg.Bandwidth > 0 {
		takes += int64(float64(bytes) / float64(cfg.Bandwidth) * 1e9)
	}
	return takes
}
