package shard_test

import (
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload/shardload"
)

func BenchmarkLocate(b *testing.B) { shardload.NewRanges(b).Locate(b) }

func BenchmarkCheck(b *testing.B) { shardload.NewRanges(b).Check(b) }

func BenchmarkSplit(b *testing.B) { shardload.NewRanges(b).Split(b) }
