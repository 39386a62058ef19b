package signed

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
	"github.com/coterie-go/coterie/internal/testkit/habittest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// If too few answer alike, the caller hears when its context ends that the outcome is unknown.
func TestDialWithoutAgreement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := ClientConfig{Nodes: []coterie.NodeID{"a", "b", "c", "d"}, Ask: func(_ context.Context, to coterie.NodeID, _ []byte) ([]byte, error) {
			return []byte{0, to[0]}, nil
		}}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, err := Dial(ctx, "pbft", cfg)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		c, err := newClient("pbft", cfg)
		require.NoError(t, err)
		defer c.Close()
		_, err = c.Propose(ctx, nil)
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		_, err = c.Read(ctx, nil)
		require.NotErrorIs(t, err, coterie.ErrUnknownOutcome)
	})
}

// What a client's command does is done once, whoever repeats it, and never after a newer one (§4.1).
func TestClientsTable(t *testing.T) {
	app := new(swarmtest.Sum)
	table := NewTable("pbft", app, 0).(*clients)
	keys := testKeys()
	now := time.Unix(1000, 0)
	at := func(timestamp int64, key, command string) string {
		signed := Command(keys[coterie.NodeID(key)], OpExecute, uint64(now.UnixNano()+timestamp), []byte(command))
		return string(table.Apply(coterie.Entry{Time: now, Command: signed}))
	}
	require.Equal(t, "\x001", at(1, "a", "1"))
	require.Equal(t, "\x001", at(1, "a", "1"))
	require.Equal(t, "\x002", at(1, "b", "1"))
	require.Equal(t, "\x003", at(3, "a", "1"))
	require.Contains(t, at(2, "a", "1"), "too old")
	require.Contains(t, at(int64(time.Hour), "a", "1"), "ahead")
	forged := Command(keys["a"], OpExecute, uint64(now.UnixNano()+9), []byte("1"))
	forged[len(forged)-1]++
	require.Contains(t, string(table.Apply(coterie.Entry{Time: now, Command: forged})), "signature")
	require.Contains(t, string(table.Apply(coterie.Entry{Time: now, Command: []byte{OpExecute}})), "not a request")
	require.Equal(t, strconv.Itoa(3), string(app.Apply(coterie.Entry{})))

	// The table survives in the snapshot, and equal tables give equal bytes.
	bytesOf := func(c *clients) []byte {
		write, err := c.Snapshot()
		require.NoError(t, err)
		var b bytes.Buffer
		require.NoError(t, write(&b))
		return b.Bytes()
	}
	first := bytesOf(table)
	restored := NewTable("pbft", new(swarmtest.Sum), 0).(*clients)
	require.NoError(t, restored.Restore(bytes.NewReader(first)))
	require.Equal(t, first, bytesOf(restored))
	table = restored
	require.Equal(t, "\x003", at(3, "a", "1"))
	for n := range 60 {
		require.Error(t, NewTable("pbft", new(swarmtest.Sum), 0).Restore(bytes.NewReader(first[:n])), "cut at %d", n)
	}
}

// tables are the replicas of TestClientsTable's kind, behind a client; the log's clock is theirs.
func tables(n int, app func() coterie.StateMachine, now func() time.Time) ClientConfig {
	cfg := ClientConfig{}
	replicas := map[coterie.NodeID]coterie.StateMachine{}
	for i := range n {
		id := coterie.NodeID(rune('a' + i))
		cfg.Nodes = append(cfg.Nodes, id)
		replicas[id] = NewTable("pbft", app(), 0)
	}
	var mu sync.Mutex
	cfg.Ask = func(_ context.Context, to coterie.NodeID, signed []byte) ([]byte, error) {
		mu.Lock()
		defer mu.Unlock()
		return replicas[to].Apply(coterie.Entry{Time: now(), Command: signed}), nil
	}
	return cfg
}

// A clock that was ahead for a moment costs the calls of that moment, not those after it was set right. Of what was
// rejected nobody knows that it stays undone: a replica that lies may have it ordered when its time has come.
func TestClientOutlivesAClockThatWasAhead(t *testing.T) {
	now := time.Unix(1000, 0)
	ahead := time.Duration(0)
	cfg := tables(4, func() coterie.StateMachine { return new(swarmtest.Sum) }, func() time.Time { return now })
	cfg.Clock = func() time.Time { return now.Add(ahead) }
	client, err := Dial(t.Context(), "pbft", cfg)
	require.NoError(t, err)
	defer client.Close()
	ahead = time.Hour
	_, err = client.Propose(t.Context(), []byte("1"))
	require.ErrorContains(t, err, "ahead")
	require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
	ahead = 0
	_, err = client.Propose(t.Context(), []byte("1"))
	require.NoError(t, err)
}

// wordy answers every command with a megabyte.
type wordy struct{ *swarmtest.Sum }

func (wordy) Apply(coterie.Entry) []byte { return make([]byte, 1<<20) }

// The last replies are kept by bytes, not by clients alone: anybody may make keys, and ask for long responses.
func TestClientsTableIsBoundedInBytes(t *testing.T) {
	testsize.Long(t)
	table := NewTable("pbft", wordy{new(swarmtest.Sum)}, 0).(*clients)
	now := time.Unix(1000, 0)
	ask := func(table *clients, n int) []byte {
		seed := sha256.Sum256([]byte{byte(n)})
		signed := Command(ed25519.NewKeyFromSeed(seed[:]), OpExecute, uint64(now.UnixNano())+uint64(n), nil)
		return table.Apply(coterie.Entry{Time: now, Command: signed})
	}
	for n := range 80 {
		require.Len(t, ask(table, n), 1+1<<20)
	}
	kept := func(c *clients) (bytes int) {
		for el := c.order.Front(); el != nil; el = el.Next() {
			bytes += len(el.Value.(*client).said)
		}
		return bytes
	}
	require.LessOrEqual(t, kept(table), 64<<20)
	require.Greater(t, kept(table), 60<<20)
	require.Equal(t, kept(table), table.bytes)
	require.Zero(t, table.floor, "nobody is forgotten for it, which would reject new clients")

	write, err := table.Snapshot()
	require.NoError(t, err)
	var b bytes.Buffer
	require.NoError(t, write(&b))
	restored := NewTable("pbft", wordy{new(swarmtest.Sum)}, 0).(*clients)
	require.NoError(t, restored.Restore(&b))
	for _, table := range []*clients{table, restored} {
		require.Contains(t, string(ask(table, 0)), "too old", "the command is not executed again")
		require.Len(t, ask(table, 79), 1+1<<20)
		require.Len(t, ask(table, 80), 1+1<<20)
		require.LessOrEqual(t, kept(table), 64<<20)
		require.Equal(t, kept(table), table.bytes)
	}
}

// A reply over the limit is an error, not its beginning, on which the replicas would agree; and who gives up hears why.
func TestClientTellsWhyNobodyAgreed(t *testing.T) {
	long := make([]byte, maxBody+1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(long) }))
	defer server.Close()
	client, err := newClient("pbft", ClientConfig{Addrs: map[coterie.NodeID]string{"a": server.URL}, TryTimeout: 10 * time.Millisecond})
	require.NoError(t, err)
	defer client.Close()
	_, err = client.post(t.Context(), "a", nil)
	require.ErrorContains(t, err, "over")

	synctest.Test(t, func(t *testing.T) {
		cfg := ClientConfig{Nodes: []coterie.NodeID{"a", "b", "c", "d"}, Ask: func(context.Context, coterie.NodeID, []byte) ([]byte, error) {
			return nil, errors.New("certificate has expired")
		}}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, err := Dial(ctx, "pbft", cfg)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, "certificate has expired")
	})
}

// More clients than have their last replies kept come and go. None of them is rejected, and none of their commands is executed
// twice.
func TestManyClientsAreKnown(t *testing.T) {
	if testsize.Race() {
		t.Skip("many signatures, and one goroutine")
	}
	app := new(swarmtest.Sum)
	table := NewTable("pbft", app, 0).(*clients)
	now := time.Unix(1000, 0)
	key := func(n int) (k [ed25519.PublicKeySize]byte) { copy(k[:], strconv.Itoa(n)); return k }
	ask := func(n int, timestamp time.Time) string {
		return string(table.execute(key(n), OpExecute, uint64(timestamp.UnixNano()), coterie.Entry{Time: now, Command: []byte("1")}))
	}
	const all = MaxClients + 10
	for n := range all {
		require.Equal(t, byte(0), ask(n, now.Add(time.Duration(all-n)))[0], "a clock that is behind the others")
	}
	require.Equal(t, MaxClients, table.kept)
	require.Contains(t, ask(0, now.Add(all)), "too old", "the reply is gone, and the command is not executed again")
	require.Equal(t, byte(0), ask(0, now.Add(all+1))[0])
	require.Equal(t, strconv.Itoa(all+1), string(app.Apply(coterie.Entry{})))
}

// appender appends to each command.
type appender struct{ swarmtest.Sum }

func (*appender) Apply(e coterie.Entry) []byte { return append(e.Command, '\n') }

func TestAppendToACommandLeavesItsSignature(t *testing.T) {
	keys := testKeys()
	now := time.Unix(1000, 0)
	command := Command(keys["a"], OpExecute, uint64(now.UnixNano()), []byte("1"))
	logged := bytes.Clone(command)
	reply := NewTable("pbft", new(appender), 0).Apply(coterie.Entry{Time: now, Command: logged})
	require.Equal(t, "\x001\n", string(reply))
	require.Equal(t, command, logged)
	habittest.Append(t, executed(command))
}

func testKeys() map[coterie.NodeID]ed25519.PrivateKey {
	private := map[coterie.NodeID]ed25519.PrivateKey{}
	for _, id := range []coterie.NodeID{"a", "b"} {
		private[id] = ed25519.NewKeyFromSeed(bytes.Repeat([]byte(id), ed25519.SeedSize))
	}
	return private
}
