package consistencytest_test

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/consistency"
	"github.com/coterie-go/coterie/replication/consistency/consistencytest"
)

// cell is a node of a user's own: node a keeps one number in its journal. Its quirk is one mistake, or one unusual habit.
type cell struct {
	quirk     string
	env       consistencytest.Env
	restarted bool
	busy      chan struct{} // a lock whose waiters let virtual time pass
	mu        sync.Mutex    // a lock whose waiters do not
	value     int64
}

// cellModel has only the required functions. The request 0 reads, and any other request writes itself.
var cellModel = consistency.Model[int64, int64, int64]{
	Init: func() int64 { return 0 },
	Step: func(state, in int64, out *int64) (int64, bool) {
		if in != 0 {
			return in, true
		}
		return state, out == nil || *out == state
	},
}

type cellConfig = consistencytest.ServiceConfig[*cell, int64, int64, int64]

func cellService(quirk string) cellConfig {
	return cellConfig{
		Start: func(env consistencytest.Env) (*cell, error) { return startCell(quirk, env) },
		Request: func(r *rand.Rand) int64 {
			if quirk == "Request panics" {
				panic("no request")
			}
			if quirk == "only reads" || quirk != "only writes" && r.IntN(2) == 0 {
				return 0
			}
			return 1 + r.Int64N(1<<40)
		},
		Call:  func(ctx context.Context, c *cell, in int64) (int64, error) { return c.call(ctx, in) },
		Model: cellModel,
	}
}

func startCell(quirk string, env consistencytest.Env) (*cell, error) {
	c := &cell{quirk: quirk, env: env, busy: make(chan struct{}, 1)}
	err := env.Journal.Replay(func(record []byte) error {
		c.value, _ = binary.Varint(record)
		c.restarted = true
		return nil
	})
	switch {
	case quirk == "no restart" && c.restarted:
		return nil, errors.New("the journal is not empty")
	case quirk == "leaks a goroutine":
		go leak()
	}
	return c, err
}

func leak() {
	for range time.Tick(time.Second) {
	}
}

func (c *cell) call(ctx context.Context, in int64) (int64, error) {
	switch {
	case c.env.ID != "a":
		return 0, coterie.ErrNotLeader
	case c.quirk == "Call panics":
		panic("no call")
	case c.quirk == "dead reads" && in == 0, c.quirk == "dead writes" && in != 0, c.quirk == "dead after a restart" && c.restarted:
		return 0, errors.New("out of order")
	case c.quirk == "mutex around Append":
		c.mu.Lock()
		defer c.mu.Unlock()
	}
	select {
	case c.busy <- struct{}{}:
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	if in != 0 && c.quirk == "responds before the sync" {
		go func() {
			_ = c.write(in)
			<-c.busy
		}()
		return 0, nil
	}
	defer func() { <-c.busy }()
	if in == 0 {
		return c.value, nil
	}
	if c.quirk == "saves only in Close" {
		c.value = in
		return 0, nil
	}
	err := c.write(in)
	if c.quirk == "denies a write" && in%2 == 0 {
		return 0, coterie.ErrOverloaded
	}
	return 0, err
}

func (c *cell) write(value int64) error {
	if err := c.env.Journal.Append(binary.AppendVarint(nil, value)); err != nil {
		return err
	}
	c.value = value
	return nil
}

func (c *cell) Close() error {
	c.busy <- struct{}{}
	defer func() { <-c.busy }()
	switch c.quirk {
	case "saves only in Close":
		return c.write(c.value)
	case "closes its resources":
		return errors.Join(c.env.Journal.Close(), c.env.Transport.Close())
	case "Close hangs":
		select {}
	case "Close panics":
		panic("no close")
	}
	return nil
}
