package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
)

const (
	clients = 6
	each    = 60 // transfers of each client
	crashes = 4
)

// tally counts the results of the transfers of one variant.
type tally struct {
	committed, aborted, unsure int // unsure: the client was not told, because of a crash
	inDoubt                    int // transactions that will never be decided
	before, after              int // the sum of all accounts
	crashes                    int
	longest                    time.Duration // wait of one transfer
}

func run() error {
	dir, err := os.MkdirTemp("", "bank")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	fmt.Printf("%-18s%10s%10s%10s%10s%10s%12s%12s%14s\n",
		"", "committed", "aborted", "unsure", "in doubt", "crashes", "sum before", "sum after", "longest wait")
	for _, v := range []struct {
		name string
		run  func(ctx context.Context, dir string) (tally, error)
	}{
		{"two-phase commit", runTwoPhase},
		{"one store", runOneStore},
		{"sagas", runSagas},
		{"percolator", runPercolator},
		{"paxoscommit", runPaxosCommit},
		{"locking", runLocking},
		{"choreo", runChoreo},
	} {
		ctx, cancel := context.WithTimeout(context.Background(), 25*time.Second)
		t, err := v.run(ctx, filepath.Join(dir, v.name))
		cancel()
		if err != nil {
			return fmt.Errorf("%s: %w", v.name, err)
		}
		fmt.Printf("%-18s%10d%10d%10d%10d%10d%12d%12d%14v\n",
			v.name, t.committed, t.aborted, t.unsure, t.inDoubt, t.crashes, t.before, t.after, t.longest.Round(100*time.Microsecond))
		if t.before != t.after || t.inDoubt > 0 {
			return fmt.Errorf("%s: sum %d before, %d after, %d in doubt", v.name, t.before, t.after, t.inDoubt)
		}
	}
	return nil
}

var errDown = errors.New("branch is down")

// crashable is a branch with a power switch.
type crashable struct {
	branch
	mu    sync.RWMutex // held for reading while the branch is used
	power *atomic.Bool // false after a crash: nothing is written any more
}

func newCrashable(id coterie.NodeID, dir string, network *transport.Network) (*crashable, error) {
	b := &crashable{branch: branch{id: id, dir: filepath.Join(dir, string(id)), network: network}}
	return b, b.powerOn()
}

// powerOn starts the branch. The caller holds mu, or no other goroutine has the branch yet.
func (b *crashable) powerOn() error {
	b.power = new(atomic.Bool)
	b.power.Store(true)
	return b.start(func(j coterie.Journal) coterie.Journal { return journal{j, b.power} })
}

// journal is a stream of the log that stops when the branch crashes.
type journal struct {
	coterie.Journal
	power *atomic.Bool
}

func (j journal) Append(records ...[]byte) error {
	if !j.power.Load() {
		return errDown
	}
	err := j.Journal.Append(records...)
	if !j.power.Load() {
		return errDown // written, but the caller gets no response
	}
	return err
}

// crash cuts the power at an arbitrary moment and restarts the branch.
func (b *crashable) crash() error {
	b.power.Store(false)
	b.mu.Lock()
	defer b.mu.Unlock()
	_ = b.stop() // may fail without power
	return b.powerOn()
}

// timeout is how long the others wait for a dead coordinator.
const timeout = 500 * time.Millisecond

// outage is the death of one coordinator in the middle of a transfer. The coordinator never returns.
type outage struct{ dead atomic.Bool }

// coordinator returns the coordinator of a transfer. One client uses the doomed coordinator until its death.
func (o *outage) coordinator(n int) string {
	if n >= each/6 && n < each && !o.dead.Load() {
		return "doomed"
	}
	return "healthy"
}

// run makes the transfers, and then sums the accounts. The function read returns an account once it is settled.
func (o *outage) run(ctx context.Context, try attempt, read func(branch int, name string) ([]byte, error)) (t tally, err error) {
	if err := load(ctx, len(cities), &t, try); err != nil {
		return t, err
	}
	if o.dead.Load() {
		t.crashes++
	}
	for i := range len(cities) * accounts {
		value, err := read(i/accounts, account(i%accounts))
		balance, malformed := balanceOf(value)
		if err = errors.Join(err, malformed); err != nil {
			return t, err
		}
		t.before, t.after = t.before+opening, t.after+balance
	}
	return t, nil
}

// poll waits for a condition that has no event.
func poll(ctx context.Context, holds func() bool) error {
	for !holds() && ctx.Err() == nil {
		time.Sleep(10 * time.Millisecond)
	}
	return ctx.Err()
}
