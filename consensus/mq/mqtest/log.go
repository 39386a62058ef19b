package mqtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/coterie-go/coterie/consensus/mq"
)

// records returns records of the log "l".
func (s *suite) records(r mq.Read) []mq.Record {
	r.Log = "l"
	records, err := s.Read(s.ctx, r)
	s.is(err, nil)
	return records
}

// read returns records of the log "l" in the form "1:body 2:body".
func (s *suite) read(r mq.Read) string {
	var parts []string
	for _, record := range s.records(r) {
		parts = append(parts, fmt.Sprintf("%d:%s", record.Position, record.Body))
	}
	return strings.Join(parts, " ")
}

func readLog(s *suite) {
	s.log(mq.Log{})
	s.Empty(s.read(mq.Read{}))
	receipt := s.commit(mq.Batch{Publish: []mq.Message{message("k", "a"), message("", "b"), message("k", "c")}}, nil)
	s.Equal([]mq.Published{{Position: 1}, {Position: 2}, {Position: 3}}, receipt.Published)
	s.Equal("1:a 2:b 3:c", s.read(mq.Read{}))
	s.Equal("2:b", s.read(mq.Read{From: 2, Max: 1}))
	s.Empty(s.read(mq.Read{From: 4}))
	s.Equal([]mq.PartitionInfo{{Oldest: 1, End: 4}}, s.inspect("l").Partitions)
}

func partitions(s *suite) {
	l := mq.Log{Partitions: 3}
	s.log(l)
	s.publish(message("", "any"), message("", "any"), message("", "any"))
	partition := s.publish(message("k", "a"), message("k", "b")).Partition
	s.Equal(l.PartitionOf("k"), partition)
	s.Equal("1:any 2:a 3:b", s.read(mq.Read{Partition: partition}))
}

func compaction(s *suite) {
	s.log(mq.Log{Compact: true})
	s.publish(message("x", "a"), message("y", "b"), message("x", "c"), message("", "d"), message("", "e"), message("x", "f"))
	s.Equal("2:b 4:d 5:e 6:f", s.read(mq.Read{From: 1}))
}

func retention(s *suite) {
	oldest := func() uint64 {
		_, err := s.Read(s.ctx, mq.Read{Log: "l", From: 1})
		var truncated *mq.TruncatedError
		s.ErrorAs(err, &truncated)
		return truncated.Oldest
	}
	s.log(mq.Log{MaxMessages: 2, MaxBytes: 1500})
	s.publish(message("", "a"), message("", "b"), message("", "c"))
	s.EqualValues(2, oldest())
	s.Equal("2:b 3:c", s.read(mq.Read{}))
	large := message("", strings.Repeat("x", 1000))
	s.publish(large, large)
	s.EqualValues(5, oldest())
	s.log(mq.Log{MaxAge: short})
	s.drained("l")
	s.EqualValues(6, oldest())
}

func ifNewest(s *suite) {
	s.log(mq.Log{})
	after := func(position uint64) error {
		return mq.Publish(s.ctx, s, mq.Message{Topic: "t", Key: "k", IfNewest: &position})
	}
	s.is(after(0), nil)
	s.publish(message("other", ""))
	s.is(after(0), mq.ErrConflict)
	s.is(after(2), mq.ErrConflict)
	s.is(after(1), nil)
	s.Equal(3, s.inspect("l").Depth)
}

func group(s *suite) {
	s.log(mq.Log{Partitions: 2})
	s.declare(mq.Group{Name: "g", Log: "l", Lease: time.Hour})
	s.is(s.Delete(s.ctx, "l"), mq.ErrInvalid)
	claims := func(member string) []mq.Claim {
		return s.commit(mq.Batch{Heartbeat: mq.Heartbeat{Group: "g", Member: member}}, nil).Claims
	}
	s.publish(message("", ""), message("", ""))
	all := claims("a")
	s.Len(all, 2)
	all[0].Next, all[1].Next = 2, 2
	s.commit(mq.Batch{Positions: all}, nil)
	moved := claims("b")
	s.Len(moved, 1)
	s.EqualValues(2, moved[0].Next)
	s.commit(mq.Batch{Positions: all}, mq.ErrStale)
	s.Equal([]mq.Claim{all[1-moved[0].Partition]}, claims("a"))
	moved[0].Next = 3
	s.commit(mq.Batch{Positions: moved}, mq.ErrInvalid)
	s.declare(mq.Group{Name: "g", Log: "l", Lease: short})
	claims("b")
	s.eventually("g", func(i mq.Info) bool { return i.Partitions[moved[0].Partition].Owner == "a" })
}

// consume checks that positions cover handled records only (twmb/franz-go#57).
func consume(s *suite) {
	s.log(mq.Log{})
	s.declare(mq.Group{Name: "g", Log: "l", Lease: time.Hour})
	s.publish(message("", "a"), message("", "b"), message("", "c"))
	broken := errors.New("broken")
	var seen []byte
	handle := func(_ context.Context, r mq.Record) error {
		if seen = append(seen, r.Body...); len(seen) == 2 {
			return broken
		}
		return nil
	}
	s.is(mq.Consume(s.ctx, s, "g", handle), broken)
	s.Equal(mq.PartitionInfo{Oldest: 1, End: 4, Next: 2}, s.inspect("g").Partitions[0])
	stop := s.background(func(ctx context.Context) error { return mq.Consume(ctx, s, "g", handle) })
	s.drained("g")
	stop()
	s.Equal("abbc", string(seen))
}

// readers reads right after each Commit, so a Broker that asks a lagging replica misses a record.
func readers(s *suite) {
	s.log(mq.Log{})
	for round := range rounds(20) {
		batch := slices.Repeat([]mq.Message{message("", fmt.Sprint(round))}, 1+round%2*19)
		from := s.commit(mq.Batch{Publish: batch}, nil).Published[0].Position
		for range 2 {
			records := s.records(mq.Read{From: from})
			s.Len(records, len(batch))
			for i, r := range records {
				s.Equal([]any{from + uint64(i), batch[i]}, []any{r.Position, r.Message})
			}
		}
	}
}

func newestStays(s *suite) {
	s.log(mq.Log{MaxBytes: 1000})
	s.publish(message("", "a"))
	want := "1:a"
	for size := 700; size <= 1100; size += 10 {
		body := strings.Repeat("x", size)
		receipt, err := s.Commit(s.ctx, mq.Batch{Publish: []mq.Message{message("", body)}})
		if s.supported(err) {
			want = fmt.Sprintf("%d:%s", receipt.Published[0].Position, body)
		}
		s.True(strings.HasSuffix(s.read(mq.Read{}), want), "the newest record is missing after a body of %d bytes", size)
	}
}

func partitionRetention(s *suite) {
	s.log(mq.Log{Partitions: 2, MaxMessages: 1})
	for _, body := range []string{"a", "b", "c", "d"} {
		s.publish(message("", body))
	}
	s.ElementsMatch([]string{"2:c", "2:d"}, []string{s.read(mq.Read{}), s.read(mq.Read{Partition: 1})})
	s.Equal(1, s.records(mq.Read{Partition: 1})[0].Partition)
}

func compactRetention(s *suite) {
	s.log(mq.Log{Compact: true, MaxMessages: 2})
	s.publish(message("x", "a"), message("y", "b"), message("z", "c"), message("z", "d"))
	s.Equal("2:b 4:d", s.read(mq.Read{}))
}
