package part

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// The bytes of a backlog are those of the entries that were added and are not applied.
func TestBacklogAgreesWithTheEntries(t *testing.T) {
	testsize.Checks(t, 300, 30_000)
	rapid.Check(t, func(t *rapid.T) {
		var b Backlog
		var ends, sizes []int // of the runs
		last, applied := 0, 0
		for range rapid.IntRange(1, 30).Draw(t, "steps") {
			switch rapid.IntRange(0, 5).Draw(t, "step") {
			case 0:
				applied = rapid.IntRange(applied, last).Draw(t, "applied")
				b.Applied(uint64(applied))
			case 1:
				b.Clear()
				ends, sizes = nil, nil
			default:
				last += rapid.IntRange(1, 4).Draw(t, "entries")
				n := rapid.IntRange(0, 9).Draw(t, "bytes")
				b.Add(uint64(last), n)
				ends, sizes = append(ends, last), append(sizes, n)
			}
			want := 0
			for i := range ends {
				if ends[i] > applied {
					want += sizes[i]
				}
			}
			if b.Bytes != want {
				t.Fatalf("%d bytes, want %d", b.Bytes, want)
			}
			others, command := rapid.IntRange(0, 9).Draw(t, "others"), rapid.IntRange(0, 12).Draw(t, "command")
			if full := b.Full(others, command, 10); full != (want+others > 0 && want+others+command > 10) {
				t.Fatalf("%d and %d and %d bytes under 10: full %v", want, others, command, full)
			}
		}
	})
}

// Each read is answered once, by a response to its own question or a later one of this incarnation, or given up, and as
// long as one waits the newest question is asked again.
func TestQuestionsAnswerEachReadOnce(t *testing.T) {
	testsize.Checks(t, 300, 30_000)
	rapid.Check(t, func(t *rapid.T) {
		q := NewQuestions(7)
		type read struct {
			id, question uint64
			giveUp       Instant
		}
		var waits []read
		var next, batch, now uint64
		batch = 1
		open := false // a question that has not been sent
		take := func(got []uint64, want func(read) bool) {
			var ids []uint64
			waits = slices.DeleteFunc(waits, func(r read) bool {
				if want(r) {
					ids = append(ids, r.id)
				}
				return want(r)
			})
			if !slices.Equal(got, ids) {
				t.Fatalf("took %v, want %v", got, ids)
			}
		}
		for range rapid.IntRange(1, 40).Draw(t, "steps") {
			var got []uint64
			note := func(id uint64) { got = append(got, id) }
			now++
			switch rapid.IntRange(0, 4).Draw(t, "step") {
			case 0, 1:
				next++
				q.Add(next, Instant(now+8))
				waits = append(waits, read{next, batch, Instant(now + 8)})
				open = true
			case 2:
				if q.Fresh() != open {
					t.Fatalf("fresh is not %v", open)
				}
				if open {
					batch++
				}
				open = false
				question, ok := q.Ask(Instant(now + 1))
				if ok != (len(waits) > 0) || ok && question != waits[len(waits)-1].question {
					t.Fatalf("asks %d, %v; %v wait", question, ok, waits)
				}
				if ok != (q.Due == Instant(now+1)) {
					t.Fatalf("due at %v", q.Due)
				}
			case 3:
				epoch, question := rapid.Uint64Range(6, 7).Draw(t, "epoch"), rapid.Uint64Range(0, batch+1).Draw(t, "question")
				known := q.Known(epoch, question)
				if known != (epoch == 7 && question < batch) {
					t.Fatalf("question %d of %d, the next is %d: known %v", question, epoch, batch, known)
				}
				if known {
					q.Answered(question, note)
					take(got, func(r read) bool { return r.question <= question })
				}
			case 4:
				q.Expired(Instant(now), note)
				take(got, func(r read) bool { return r.giveUp <= Instant(now) })
			}
		}
	})
}

func TestReadsAreServedByRound(t *testing.T) {
	reads := Reads{{Round: 1, ID: 1}, {Round: 1, ID: 2}, {Round: 3, ID: 3}}
	var served []uint64
	serve := func(r Read) { served = append(served, r.ID) }
	reads.Confirmed(0, serve)
	require.Empty(t, served)
	reads.Confirmed(2, serve)
	require.Equal(t, []uint64{1, 2}, served)
	reads.Confirmed(3, serve)
	require.Equal(t, []uint64{1, 2, 3}, served)
	require.Empty(t, reads)
}

// The last contact never lies after the beginning of the newest confirmed round, nor more than a stamp's distance
// before it; a lease and the right to lead run from it.
func TestContactRunsFromTheBeginningOfTheRound(t *testing.T) {
	testsize.Checks(t, 300, 30_000)
	const timeout = 640 * time.Millisecond
	rapid.Check(t, func(t *rapid.T) {
		now := Instant(0)
		c := NewContact(now, timeout)
		began := []Instant{Long}
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			now += Instant(rapid.IntRange(0, 30).Draw(t, "ms")) * time.Millisecond
			until := c.Until
			if rapid.Bool().Draw(t, "begins") {
				began = append(began, now)
				c.Began(uint64(len(began)-1), now, timeout)
			} else {
				round := rapid.Uint64Range(0, uint64(len(began)-1)).Draw(t, "round")
				before := c.Confirmed
				if c.Confirm(round) != (round > before) {
					t.Fatalf("round %d after %d is news, or not", round, before)
				}
				c.Extend(now, timeout)
			}
			at := began[c.Confirmed]
			if c.At > at || c.Confirmed > 0 && c.At < at-timeout/64 {
				t.Fatalf("contact at %v, round %d began at %v", c.At, c.Confirmed, at)
			}
			if c.Until != max(until, c.At+timeout) {
				t.Fatalf("until %v, contact at %v", c.Until, c.At)
			}
			if c.Leased(c.At+timeout, timeout, 0) || !c.Leased(c.At+timeout-1, timeout, 0) || c.Leased(c.At+timeout/3, timeout, 0.5) {
				t.Fatalf("the lease of %v is too long, or too short", c.At)
			}
		}
		if len(c.stamps) > 65 && now-c.stamps[0].at <= timeout {
			t.Fatalf("%d stamps", len(c.stamps))
		}
	})
	c := NewContact(5, timeout)
	c.Until = Never
	c.Extend(7, timeout)
	require.Equal(t, 7+timeout, c.Until, "who was alone has a timeout from now on")
}
