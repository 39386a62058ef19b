package overlap

import (
	"context"
	"errors"
	"io"
	"strconv"
	"sync"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/quorum"
	"github.com/coterie-go/coterie/replication/cache"
	"github.com/coterie-go/coterie/replication/cache/fleet"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/transport/rpc"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/paxoscommit"
	"github.com/coterie-go/coterie/txn/percolator"
	"github.com/coterie-go/coterie/txn/saga"
	"github.com/coterie-go/coterie/txn/twophase"
)

// subjects have their default settings.
var subjects = []struct {
	name       string
	start      func(*trial) operation
	hasJournal bool
}{
	{"twophase", commits(startTwoPhase), true},
	{"twophase-commit-alone", commitsAfterPrepare(startTwoPhase, 400*us), true},
	{"paxoscommit", commits(startPaxosCommit), true},
	{"saga", startSaga, true},
	{"rpc-connection", startRPCConnection, false},
	{"rpc-endpoint", startRPCEndpoint, false},
	{"quorum", startQuorum, false},
	{"mq-idle", startIdleQueue, true},
	{"mq-backlog", startBacklog, true},
	{"cache-load", startCacheLoad, false},
	{"cache-backing", startCacheBacking, false},
	{"fleet", startFleet, false},
	{"percolator", startPercolator, false},
}

// closeAtEnd takes the results of a constructor.
func (t *trial) closeAtEnd(c io.Closer, err error) {
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, c.Close()) })
}

// disk is a journal whose syncs take their time.
type disk struct {
	host.MemoryJournal
	trial *trial
}

func (d *disk) Append(records ...[]byte) error {
	d.trial.sync()
	return d.MemoryJournal.Append(records...)
}

func (t *trial) journal() coterie.Journal { return &disk{trial: t} }

// links connects the nodes in memory.
func (t *trial) links(ids ...coterie.NodeID) map[coterie.NodeID]coterie.Transport {
	network := transport.NewNetwork(transport.NetworkConfig{})
	links := map[coterie.NodeID]coterie.Transport{}
	for _, id := range ids {
		links[id] = network.Join(id)
		t.closeAtEnd(links[id], nil)
	}
	return links
}

// replica starts a Raft group of one node.
func (t *trial) replica(machine coterie.StateMachine) *raft.Node {
	node, err := raft.Start(raft.Config{
		ID: "m", Voters: map[coterie.NodeID]string{"m": ""}, StateMachine: machine,
		Transport: t.links("m")["m"], Journal: t.journal(), Snapshots: new(host.MemorySnapshots),
	})
	t.closeAtEnd(node, err)
	_, err = node.WaitLeader(t.Context())
	require.NoError(t, err)
	return node
}

// database is the resource of both commit protocols.
type database struct{ *trial }

func (d database) Prepare(context.Context, txn.ID) (txn.Vote, error) {
	d.work()
	return txn.Yes, nil
}

func (d database) Commit(context.Context, txn.ID) error {
	d.work()
	return nil
}

func (d database) Abort(context.Context, txn.ID) error { return nil }

var (
	nodes        = []coterie.NodeID{"a", "b", "c"}
	participants = nodes[:2] // c coordinates
)

// A commitProtocol starts the nodes, each with a new resource, and returns the method Run of the coordinator.
type commitProtocol func(t *trial, resource func() txn.Participant) runFunc

type runFunc func(context.Context, []coterie.NodeID, func(context.Context, txn.ID) error) error

func commits(start commitProtocol) func(*trial) operation {
	return commitsOn(start, func(t *trial) txn.Participant { return database{t} })
}

// fixedPrepare is a database of which the sweep varies only the time of Commit.
type fixedPrepare struct {
	database
	takes time.Duration
}

func (f fixedPrepare) Prepare(context.Context, txn.ID) (txn.Vote, error) {
	time.Sleep(f.takes)
	return txn.Yes, nil
}

func commitsAfterPrepare(start commitProtocol, takes time.Duration) func(*trial) operation {
	return commitsOn(start, func(t *trial) txn.Participant { return fixedPrepare{database{t}, takes} })
}

func commitsOn(start commitProtocol, resource func(*trial) txn.Participant) func(*trial) operation {
	return func(t *trial) operation {
		run := start(t, func() txn.Participant { return resource(t) })
		return t.warmedUp(func(int) error { return run(t.Context(), participants, nil) })
	}
}

func startTwoPhase(t *trial, resource func() txn.Participant) runFunc {
	running := map[coterie.NodeID]*twophase.Node{}
	for id, link := range t.links(nodes...) {
		node, err := twophase.Start(twophase.Config{
			ID: id, Peers: twophase.NewPeers(nodes...), Transport: link, Journal: t.journal(), Resource: resource(),
		})
		t.closeAtEnd(node, err)
		running[id] = node
	}
	return running["c"].Run
}

func startPaxosCommit(t *trial, resource func() txn.Participant) runFunc {
	running := map[coterie.NodeID]*paxoscommit.Node{}
	for id, link := range t.links(nodes...) {
		node, err := paxoscommit.Start(paxoscommit.Config{ID: id, Acceptors: nodes, Transport: link, Journal: t.journal(), Resource: resource()})
		t.closeAtEnd(node, err)
		running[id] = node
	}
	return running["c"].Run
}

// warmedUp makes one operation with an unused number. The wait for the first handshakes would otherwise hide the rate.
func (t *trial) warmedUp(do operation) operation {
	require.NoError(t, do(t.operations))
	return do
}

func startSaga(t *trial) operation {
	step := func(name string) saga.Step {
		return saga.Step{
			Name: name,
			Do: func(context.Context, saga.Call) ([]byte, error) {
				t.work()
				return nil, nil
			},
			Undo: func(context.Context, saga.Call) error { return nil },
		}
	}
	engine, err := saga.Start(saga.Config{
		Journal: t.journal(), Definitions: []saga.Definition{{Name: "order", Steps: []saga.Step{step("pay"), step("ship")}}},
	})
	t.closeAtEnd(engine, err)
	return func(number int) error { return engine.Run(t.Context(), "order", strconv.Itoa(number), nil) }
}

func (t *trial) rpcServer() *rpc.Server {
	server, err := rpc.NewServer(rpc.ServerConfig{})
	t.closeAtEnd(server, err)
	rpc.Handle(server, "work", func(_ context.Context, request []byte) ([]byte, error) {
		t.work()
		return request, nil
	})
	return server
}

func (t *trial) rpcCalls(cfg rpc.ClientConfig) operation {
	client, err := rpc.NewClient(cfg)
	t.closeAtEnd(client, err)
	return t.warmedUp(func(int) error {
		_, err := rpc.Call[[]byte, []byte](t.Context(), client, "work", nil)
		return err
	})
}

func startRPCConnection(t *trial) operation {
	server, pipes := t.rpcServer(), testkit.NewPipes()
	go server.Serve(pipes)
	return t.rpcCalls(rpc.ClientConfig{Dial: pipes.Dial})
}

func startRPCEndpoint(t *trial) operation {
	links := t.links("client", "server")
	t.closeAtEnd(rpc.NewEndpoint(links["server"], t.rpcServer()), nil)
	here := rpc.NewEndpoint(links["client"], nil)
	t.closeAtEnd(here, nil)
	return t.rpcCalls(rpc.ClientConfig{Endpoint: here, Peer: "server"})
}

func startQuorum(t *trial) operation {
	majority := quorum.Majority(nodes...)
	return func(int) error {
		_, err := quorum.Call(t.Context(), majority, nil, func(context.Context, coterie.NodeID) (bool, error) {
			t.work()
			return true, nil
		}).Wait()
		return err
	}
}

// jobs is a queue whose messages are the numbers of the operations.
type jobs struct {
	*trial
	broker  *mq.Client
	handled []chan struct{} // by number
}

func newJobs(t *trial) jobs {
	store, err := mq.New(mq.Config{})
	require.NoError(t, err)
	broker, err := mq.NewClient(mq.ClientConfig{Replica: mq.Watchable(t.replica(store), store)})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, broker.Close(context.Background())) })
	require.NoError(t, broker.Declare(t.Context(), mq.Queue{Name: "jobs", Topics: []string{"job"}}))
	j := jobs{trial: t, broker: broker}
	for range t.operations {
		j.handled = append(j.handled, make(chan struct{}))
	}
	return j
}

func job(number int) mq.Message { return mq.Message{Topic: "job", Body: []byte(strconv.Itoa(number))} }

// startWorkers runs one worker for each caller, until the trial ends.
func (j jobs) startWorkers() {
	var working sync.WaitGroup
	j.Cleanup(working.Wait)
	working.Go(func() {
		err := mq.Work(j.Context(), j.broker, "jobs", callers, func(_ context.Context, d mq.Delivery) error {
			j.work()
			number, err := strconv.Atoi(string(d.Body))
			close(j.handled[number])
			return err
		})
		assert.ErrorIs(j, err, context.Canceled)
	})
}

func startIdleQueue(t *trial) operation {
	j := newJobs(t)
	j.startWorkers()
	return func(number int) error {
		if err := mq.Publish(t.Context(), j.broker, job(number)); err != nil {
			return err
		}
		<-j.handled[number]
		return nil
	}
}

func startBacklog(t *trial) operation {
	j := newJobs(t)
	for number := range t.operations {
		require.NoError(t, mq.Publish(t.Context(), j.broker, job(number)))
	}
	startWorkers := sync.OnceFunc(j.startWorkers) // no handler may run before the measurement
	return func(number int) error {
		startWorkers()
		<-j.handled[number]
		return nil
	}
}

func (t *trial) load(_ context.Context, key string) (string, error) {
	t.work()
	return key, nil
}

// misses asks for a new key each time.
func (t *trial) misses(get func(context.Context, string) (string, error)) operation {
	return t.warmedUp(func(number int) error {
		_, err := get(t.Context(), strconv.Itoa(number))
		return err
	})
}

func startCacheLoad(t *trial) operation {
	c, err := cache.New(cache.Config[string, string]{MaxEntries: 1000, Load: t.load})
	t.closeAtEnd(c, err)
	return t.misses(c.Get)
}

// backing has every key.
type backing struct{ *trial }

func (b backing) Load(_ context.Context, keys []string) (map[string]string, error) {
	b.work()
	values := map[string]string{}
	for _, key := range keys {
		values[key] = key
	}
	return values, nil
}

func (backing) Store(context.Context, map[string]string) error { return errors.ErrUnsupported }
func (backing) Delete(context.Context, []string) error         { return errors.ErrUnsupported }

func startCacheBacking(t *trial) operation {
	c, err := cache.New(cache.Config[string, string]{MaxEntries: 1000, Backing: backing{t}})
	t.closeAtEnd(c, err)
	return t.misses(c.Get)
}

func startFleet(t *trial) operation {
	master := t.replica(new(fleet.Master))
	running := map[coterie.NodeID]*fleet.Node[string]{}
	for id, link := range t.links(nodes...) {
		node, err := fleet.Start(fleet.Config[string]{Master: master, Transport: link, MaxBytes: 1 << 20, Load: t.load})
		t.closeAtEnd(node, err)
		running[id] = node
	}
	time.Sleep(10 * time.Second) // the keys move to the later nodes when the leases of the first node end
	return t.misses(running["a"].Get)
}

// rows is the store of percolator.
type rows struct {
	*trial
	memory *percolator.MemoryStore
}

func (r rows) Get(ctx context.Context, key string) ([]byte, uint64, error) {
	r.work()
	return r.memory.Get(ctx, key)
}

func (r rows) Swap(ctx context.Context, key string, version uint64, value []byte) (bool, error) {
	r.work()
	return r.memory.Swap(ctx, key, version, value)
}

func startPercolator(t *trial) operation {
	db, err := percolator.Open(percolator.Config{Store: rows{t, new(percolator.MemoryStore)}, Oracle: new(percolator.MemoryOracle)})
	t.closeAtEnd(db, err)
	return t.warmedUp(func(number int) error {
		return db.Update(t.Context(), func(tx *percolator.Tx) error {
			key := strconv.Itoa(number)
			return errors.Join(tx.Put("order/"+key, []byte("lamp")), tx.Put("invoice/"+key, []byte("open")))
		})
	})
}
