package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie/quorum"
	"github.com/coterie-go/coterie/quorum/abd"
)

// registers runs a register on the system and kills a node in the middle. A reader and a writer check that no read
// returns an older value than an earlier read.
func registers(ctx context.Context, out printer, system quorum.ReadWrite, serve bool) error {
	running, err := startRegisters(system)
	defer func() {
		for _, node := range running {
			_ = node.Close() // an error has been seen by the clients before
		}
	}()
	if err != nil {
		return err
	}
	ids := system.Nodes()
	victim, client := ids[0], ids[len(ids)-1]
	clients := startClients(ctx, running[client], running[ids[1]])
	defer func() { _ = clients.stop() }()

	out.printf("\nan atomic register on it, written at %s, read at %s\n", client, ids[1])
	if err := clients.progress(ctx, out, "all nodes up"); err != nil {
		return err
	}
	if err := running[victim].Close(); err != nil {
		return err
	}
	delete(running, victim)
	if err := clients.progress(ctx, out, fmt.Sprintf("%s is dead", victim)); err != nil {
		return err
	}
	for serve && ctx.Err() == nil {
		if err := clients.progress(ctx, out, fmt.Sprintf("%s is dead", victim)); err != nil && ctx.Err() == nil {
			return err
		}
	}
	if err := clients.stop(); err != nil {
		return err
	}
	out.printf("no read ever returned an older value than one before it\n")
	return nil
}

// clients write increasing numbers and read them.
type clients struct {
	cancel        context.CancelFunc
	wg            sync.WaitGroup
	reads, writes atomic.Uint64
	failed        chan error
}

func startClients(ctx context.Context, writer, reader *abd.Node) *clients {
	ctx, cancel := context.WithCancel(ctx)
	c := &clients{cancel: cancel, failed: make(chan error, 2)}
	c.wg.Go(func() {
		for n := uint64(1); ; n++ {
			if err := writer.Write(ctx, "number", binary.BigEndian.AppendUint64(nil, n)); err != nil {
				c.fail(ctx, err)
				return
			}
			c.writes.Store(n)
		}
	})
	c.wg.Go(func() {
		last := uint64(0)
		for {
			written := c.writes.Load() // a read that starts now must return this one at least
			value, err := reader.Read(ctx, "number")
			if err != nil {
				c.fail(ctx, err)
				return
			}
			n := uint64(0)
			if value != nil {
				n = binary.BigEndian.Uint64(value)
			}
			if n < max(last, written) {
				c.fail(ctx, fmt.Errorf("read %d after %d was read and %d was written", n, last, written))
				return
			}
			last = n
			c.reads.Add(1)
		}
	})
	return c
}

func (c *clients) fail(ctx context.Context, err error) {
	if ctx.Err() == nil {
		c.failed <- err
	}
}

// progress waits for 1000 more reads and writes and prints how long they took. It fails if there is no more progress.
func (c *clients) progress(ctx context.Context, out printer, when string) error {
	began, reads, writes := time.Now(), c.reads.Load(), c.writes.Load()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	seen, moved := uint64(0), began
	for c.reads.Load() < reads+1000 || c.writes.Load() < writes+1000 {
		if n := c.reads.Load() + c.writes.Load(); n > seen {
			seen, moved = n, time.Now()
		}
		select {
		case err := <-c.failed:
			return err
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
			if time.Since(moved) > 10*time.Second {
				return errors.New("no progress for 10 s")
			}
		}
	}
	out.printf("  %-13s %d reads and %d writes in %v\n", when+":", c.reads.Load()-reads, c.writes.Load()-writes,
		time.Since(began).Round(time.Millisecond))
	return nil
}

// stop ends the clients and returns their errors. Stopping twice is harmless.
func (c *clients) stop() error {
	c.cancel()
	c.wg.Wait()
	select {
	case err := <-c.failed:
		return err
	default:
		return nil
	}
}
