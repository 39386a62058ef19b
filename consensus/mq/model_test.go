package mq

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// job is a message in the model of a queue. The model searches a plain list at each step.
type job struct {
	Message
	until, expires               time.Time // zero is never
	token                        uint64    // 0 unless it is in flight
	attempts, failures, timeouts int
	suspect, last                bool
}

// model has one queue with its dead letters, and one log. All take the topic "t".
type model struct {
	*rapid.T
	*direct
	twin *Store // is restored from a snapshot before each command

	queue   Queue
	log     Log
	jobs    []*job
	dead    []Message
	records []Record
	last    uint64 // position
	serial  int
	cleared int // the suspects that were acknowledged since the last timeout of a suspect
}

func (m *model) Propose(ctx context.Context, command []byte) ([]byte, error) {
	require.NoError(m, m.twin.Restore(bytes.NewReader(snapshotOf(m.store))))
	require.Equal(m, m.store.Deadline(), m.twin.Deadline())
	result, err := m.replica.Propose(ctx, command)
	require.Equal(m, result, m.twin.Apply(coterie.Entry{Time: m.now, Command: command}))
	require.Equal(m, snapshotOf(m.store), snapshotOf(m.twin))
	return result, err
}

func (m *model) drop(j *job) { m.jobs = slices.DeleteFunc(m.jobs, func(o *job) bool { return o == j }) }

func (m *model) bury(j *job) {
	m.drop(j)
	m.dead = append(m.dead, j.Message)
}

func (m *model) due(at time.Time) bool { return !at.IsZero() && !at.After(m.now) }

func (m *model) wait(t *rapid.T) {
	m.now = m.now.Add(rapid.SampledFrom([]time.Duration{time.Second, 3 * time.Second, 25 * time.Hour}).Draw(t, "pause"))
	require.NoError(t, readResponse(must(m.Propose(t.Context(), nil)), nil))
	for _, j := range slices.SortedStableFunc(slices.Values(m.jobs), func(a, b *job) int { return a.until.Compare(b.until) }) {
		if j.token != 0 && m.due(j.until) {
			j.token, j.timeouts = 0, j.timeouts+1
			if j.suspect, j.last = j.timeouts >= m.queue.MaxTimeouts/2, j.timeouts == m.queue.MaxTimeouts-1; j.suspect {
				m.cleared = 0
			}
			if j.timeouts == m.queue.MaxTimeouts {
				m.bury(j)
			}
		}
		if j.token == 0 && m.due(j.expires) {
			m.drop(j)
		}
	}
	m.records = slices.DeleteFunc(m.records, func(r Record) bool { return r.Deleted() && m.due(r.Time.Add(keepTombstones)) })
}

func (m *model) append(message Message) {
	m.records = slices.DeleteFunc(m.records, func(r Record) bool { return m.log.Compact && message.Key != "" && r.Key == message.Key })
	m.last++
	m.records = append(m.records, Record{Message: message, Position: m.last, Time: m.now})
	m.records = m.records[max(len(m.records)-m.log.MaxMessages, 0):]
}

var modelNames = rapid.SampledFrom([]string{"", "a", "b", "c"})

func (m *model) publish(t *rapid.T) {
	var batch []Message
	jobs, takers := slices.Clone(m.jobs), 0
	for range rapid.IntRange(1, 4).Draw(t, "messages") {
		m.serial++
		stored := Message{Topic: "t", Key: modelNames.Draw(t, "key"), ID: modelNames.Draw(t, "id"), Body: strconv.AppendInt(nil, int64(m.serial), 10)}
		if !m.queue.InOrder {
			stored.Priority = rapid.Uint8Max(1).Draw(t, "priority")
		}
		sent, j := stored, &job{Message: stored}
		sent.Delay = time.Duration(rapid.IntRange(0, 2).Draw(t, "delay")) * time.Second
		if j.until = m.now.Add(sent.Delay); rapid.Bool().Draw(t, "expires") {
			sent.TTL, j.expires = 4*time.Second, j.until.Add(4*time.Second)
		}
		if batch = append(batch, sent); j.ID == "" || !slices.ContainsFunc(jobs, func(o *job) bool { return o.ID == j.ID }) {
			jobs, takers = append(jobs, j), takers+1
		}
	}
	err := Publish(t.Context(), m.Client, batch...)
	if takers > 0 && len(jobs) > m.queue.MaxMessages {
		require.ErrorIs(t, err, coterie.ErrOverloaded)
		require.Equal(t, takers > m.queue.MaxMessages, !temporary(err))
		return
	}
	require.NoError(t, err)
	m.jobs = jobs
	for _, sent := range batch {
		sent.Delay, sent.TTL = 0, 0
		m.append(sent)
	}
}

func (m *model) take(t *rapid.T) {
	var available []*job
	flying := slices.DeleteFunc(slices.Clone(m.jobs), func(j *job) bool { return !j.suspect || j.token == 0 })
	for i, j := range m.jobs {
		behind := m.queue.InOrder && slices.ContainsFunc(m.jobs[:i], func(o *job) bool { return o.Key == j.Key })
		if j.token == 0 && !j.until.After(m.now) && !behind {
			available = append(available, j)
		}
	}
	slices.SortStableFunc(available, func(a, b *job) int { return cmp.Compare(b.Priority, a.Priority) })
	isolated := func(j *job) bool {
		return j.suspect && len(flying) > 0 && (j.last || flying[0].last || len(flying) > m.cleared)
	}
	if i := slices.IndexFunc(available, func(j *job) bool { return j.suspect }); i >= 0 && slices.ContainsFunc(available, isolated) {
		if m.queue.InOrder && !isolated(&job{suspect: true}) {
			t.Skip("the model does not know which suspect has its turn")
		}
		if isolated(available[i]) { // the first suspect holds up the others
			available = slices.DeleteFunc(available, func(j *job) bool { return j.suspect })
		}
	}
	got := must(m.Take(t.Context(), Take{Queue: "q"}))
	require.Len(t, got, min(len(available), 1))
	if len(got) == 0 {
		return
	}
	j := available[0]
	if i := slices.IndexFunc(available, func(j *job) bool { return bytes.Equal(j.Body, got[0].Body) }); m.queue.InOrder && i >= 0 {
		j = available[i] // any key may have its turn
	}
	j.token, j.until, j.attempts = got[0].Token, m.now.Add(m.queue.AckWait), j.attempts+1
	require.Equal(t, j.Message, got[0].Message)
	require.Equal(t, j.attempts, got[0].Attempt)
}

func (m *model) settle(t *rapid.T) {
	flying := slices.DeleteFunc(slices.Clone(m.jobs), func(j *job) bool { return j.token == 0 })
	if len(flying) == 0 {
		t.Skip("no delivery is in flight, so rapid draws another action")
	}
	j, b := rapid.SampledFrom(flying).Draw(t, "delivery"), Batch{}
	d := []Delivery{{Queue: "q", Token: j.token}}
	switch rapid.IntRange(0, 3).Draw(t, "outcome") {
	case 0:
		if b.Ack = d; j.suspect {
			m.cleared++
		}
		m.drop(j)
	case 1:
		b.Extend, j.until = d, m.now.Add(m.queue.AckWait)
		j.suspect = false
	case 2:
		b.Release, j.token, j.until = d, 0, m.now
	default:
		b.Retry, j.token, j.failures = []Retry{{Delivery: d[0], Reason: "failed"}}, 0, j.failures+1
		if j.until = m.now.Add(m.queue.BackoffAfter(j.failures)); j.failures == m.queue.MaxFailures {
			m.bury(j)
		}
	}
	if must(m.Commit(t.Context(), b)); j.token == 0 {
		j.suspect = j.timeouts >= m.queue.MaxTimeouts/2
	}
	if must(m.Propose(t.Context(), nil)); j.token == 0 && m.due(j.expires) {
		m.drop(j)
	}
}

func (m *model) operate(t *rapid.T) {
	switch key := modelNames.Draw(t, "key"); {
	case key == "":
		require.Equal(t, len(m.jobs), must(m.Purge(t.Context(), "q")))
		m.jobs = nil
	case key == "a":
		moved, err := m.Redrive(t.Context(), "q")
		require.Equal(t, min(len(m.dead), m.queue.MaxMessages-len(m.jobs)), moved)
		require.Equal(t, moved < len(m.dead), temporary(err))
		for _, letter := range m.dead[:moved] {
			m.jobs = append(m.jobs, &job{Message: letter})
		}
		m.dead = m.dead[moved:]
	case m.log.Compact:
		require.NoError(t, m.DeleteKey(t.Context(), "l", key))
		if slices.ContainsFunc(m.records, func(r Record) bool { return r.Key == key && !r.Deleted() }) {
			m.append(Message{Key: key})
		}
	}
}

func (m *model) check(t *rapid.T) {
	require.NoError(t, balanced(m.store))
	held, dead := must(m.Peek(t.Context(), Peek{Queue: "q"})), must(m.Peek(t.Context(), Peek{Queue: "q.dead"}))
	records := must(m.Read(t.Context(), Read{Log: "l"}))
	require.Equal(t, []int{len(m.jobs), len(m.dead), len(m.records)}, []int{len(held), len(dead), len(records)})
	for i, j := range m.jobs {
		require.Equal(t, []any{j.Message, j.attempts, j.token != 0}, []any{held[i].Message, held[i].Attempts, held[i].InFlight})
	}
	for i, letter := range m.dead {
		require.Equal(t, letter, dead[i].Message)
	}
	for i, r := range m.records {
		require.Equal(t, []any{r.Position, r.Key, string(r.Body)}, []any{records[i].Position, records[i].Key, string(records[i].Body)})
	}
}

func TestStoreAgreesWithItsModel(t *testing.T) {
	testsize.Checks(t, 20, 1000)
	rapid.Check(t, func(t *rapid.T) {
		m := &model{T: t, direct: newDirect(Config{}), twin: must(New(Config{}))}
		m.Client = must(NewClient(ClientConfig{Replica: modelReplica{m.replica, m}}))
		m.queue = Queue{
			Name: "q", Topics: []string{"t"}, AckWait: 2 * time.Second, InOrder: rapid.Bool().Draw(t, "in order"),
			MaxMessages: rapid.IntRange(2, 12).Draw(t, "depth"), MaxFailures: 2, MaxTimeouts: rapid.IntRange(2, 4).Draw(t, "time-outs"),
		}
		m.log = Log{Name: "l", Topics: []string{"t"}, MaxMessages: 6, Compact: rapid.Bool().Draw(t, "compact")}
		m.declare(m.queue, m.log)
		t.Repeat(map[string]func(*rapid.T){
			"publish": m.publish, "take": m.take, "take again": m.take, "settle": m.settle, "wait": m.wait, "operate": m.operate, "": m.check,
		})
	})
}

// modelReplica passes the commands of a client through the model.
type modelReplica struct {
	coterie.Replica
	model *model
}

func (r modelReplica) Propose(ctx context.Context, command []byte) ([]byte, error) {
	return r.model.Propose(ctx, command)
}
