package kvtest

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie/consensus/kv"
)

// burst is many writers without pauses. It stops the leader at the first write of a key with stopPrefix.
//
// If the store obeys kv.Config.Validate, the replicas hold that write when they apply it. The write is then committed, and has
// no response yet. In other stores only the number of writes in flight makes that state likely.
type burst struct {
	due      chan struct{} // closed when the leader must stop
	setDue   func()        // closes due, once
	released chan struct{} // closed when the replicas may go on
	held     atomic.Bool   // a replica has reached the hold
	stopped  atomic.Bool   // Store.StopLeader has returned
	writers  sync.WaitGroup

	mu   sync.Mutex       // guards errs
	errs map[string]error // the result of each write, by key
}

const (
	burstWriters = 64
	burstWrites  = 32         // the most writes of one writer; without a limit, virtual time would stand still
	stopPrefix   = "burst/2/" // the third write of each writer, so that all writers have begun
)

func newBurst() *burst {
	b := &burst{due: make(chan struct{}), released: make(chan struct{}), errs: map[string]error{}}
	b.setDue = sync.OnceFunc(func() { close(b.due) })
	return b
}

// hold is a kv.Config.Validate that rejects nothing.
func (b *burst) hold(_, _ kv.View, changes []kv.Event) error {
	if len(changes) > 0 && strings.HasPrefix(changes[0].KV.Key, stopPrefix) {
		b.held.Store(true)
		b.setDue()
		<-b.released
	}
	return nil
}

// realTicks ticks in real time, also for a receiver in a bubble of synctest. A timer of the bubble would never fire while a
// goroutine waits for a mutex that a held replica has. The ticker costs nothing while it has no receiver.
var realTicks = time.Tick(10 * time.Millisecond)

// interrupt starts the writers, and stops the leader amid their writes.
func (b *burst) interrupt(ctx context.Context, store Store) {
	for writer := range burstWriters {
		b.writers.Go(func() { b.write(ctx, store.Client, writer) })
	}
	<-b.due
	// StopLeader may wait for the held replica, so the hold ends after 100 ms. A slow machine can only hide a wrong retry.
	b.writers.Go(func() {
		defer close(b.released)
		for i := 0; i < 10 && b.held.Load() && !b.stopped.Load(); i++ {
			<-realTicks
		}
	})
	store.StopLeader()
	b.stopped.Store(true)
}

func (b *burst) write(ctx context.Context, client *kv.Client, writer int) {
	for i := 0; i < burstWrites && !b.stopped.Load(); i++ {
		key := fmt.Sprint("burst/", i, "/", writer)
		_, err := client.Put(ctx, key, nil)
		b.mu.Lock()
		b.errs[key] = err
		b.mu.Unlock()
		if strings.HasPrefix(key, stopPrefix) { // the store may not call hold
			b.setDue()
		}
	}
}
