package shard_test

import (
	"testing"

	"github.com/coterie-go/coterie/internal/workload"
)

func BenchmarkLocate(b *testing.B) { workload.NewRanges(b).Locate(b) }

func BenchmarkCheck(b *testing.B) { workload.NewRanges(b).Check(b) }

func BenchmarkSplit(b *testing.B) { workload.NewRanges(b).Split(b) }
