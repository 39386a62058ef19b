package lock_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/leased"
)

// A resource checks the fencing token of each write.
func ExampleFence() {
	fence, err := lock.NewFence(lock.FenceConfig{}) // with a Journal, it remembers across restarts
	if err != nil {
		fmt.Println(err)
		return
	}
	balance := 100
	write := func(token uint64, value int) {
		err := fence.Guard("account", token, func() error {
			balance = value
			return nil
		})
		fmt.Println(balance, err)
	}
	write(33, 110)
	write(34, 120)
	write(33, 0) // this holder was paused, and does not know that it lost the lock
	// Output:
	// 110 <nil>
	// 120 <nil>
	// 120 lock: stale token: account, token 33 after 34
}

// inProcess is a minimal Locker for one process. Its leases never expire.
type inProcess struct {
	free  chan struct{}
	token uint64 // guarded by free
}

func (p *inProcess) Acquire(ctx context.Context, name string, o lock.Options) (*lock.Lease, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	select {
	case <-p.free:
		return p.lease(name), nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (p *inProcess) lease(name string) *lock.Lease {
	p.token++
	return lock.NewLease(lock.LeaseConfig{Name: name, Token: p.token, Release: func(context.Context) error {
		p.free <- struct{}{}
		return nil
	}})
}

func (p *inProcess) TryAcquire(_ context.Context, name string, o lock.Options) (*lock.Lease, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	select {
	case <-p.free:
		return p.lease(name), nil
	default:
		return nil, lock.ErrBusy
	}
}

// Do works with every Locker.
func ExampleDo() {
	locker := &inProcess{free: make(chan struct{}, 1)}
	locker.free <- struct{}{}
	for range 2 {
		err := lock.Do(context.Background(), locker, "x", lock.Options{}, func(_ context.Context, token uint64) error {
			fmt.Println("token", token)
			return nil
		})
		fmt.Println(err)
	}
	// Output:
	// token 1
	// <nil>
	// token 2
	// <nil>
}

// A write runs under a lock, and the resource checks its fencing token.
func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "locks")
	if err != nil {
		log.Panic(err)
	}
	defer os.RemoveAll(dir)
	node, err := embed.Start(embed.Config{Dir: dir}) // a single-node store, with its data in dir
	if err != nil {
		log.Panic(err)
	}
	defer node.Shutdown(ctx)
	locks, err := leased.New(leased.Config{Replica: node.Replica()})
	if err != nil {
		log.Panic(err)
	}
	defer locks.Close()
	fence, err := lock.NewFence(lock.FenceConfig{}) // in the process that owns the data
	if err != nil {
		log.Panic(err)
	}

	err = lock.Do(ctx, locks, "report", lock.Options{}, func(ctx context.Context, token uint64) error {
		// Guard returns lock.ErrStale instead of writing if it has seen a larger token.
		return fence.Guard("report", token, func() error {
			fmt.Println("write with token", token)
			return ctx.Err() // ctx is cancelled if the lease may be lost
		})
	})
	if err != nil {
		log.Panic(err)
	}
	// Output:
	// write with token 1
}
