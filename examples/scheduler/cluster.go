package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/examples/trial"
)

// cluster starts and kills the child processes.
type cluster struct {
	layout
	children map[string]*child // brokers by name, workers by number
	refused  atomic.Int64
}

type child struct {
	*trial.Process
	ready chan struct{}
}

// start starts a child. If the name is in use, it kills that child first.
func (c *cluster) start(name, role string) error {
	c.kill(name)
	encoded, _ := json.Marshal(c.layout) // strings always encode
	ready := make(chan struct{})
	p, err := trial.Start(context.Background(), os.Stderr, func(line string) {
		switch line {
		case lineReady:
			close(ready)
		case lineRefused:
			c.refused.Add(1)
		}
	}, "-role", role, "-layout", string(encoded))
	if err == nil {
		c.children[name] = &child{p, ready}
	}
	return err
}

func (c *cluster) kill(name string) {
	if victim := c.children[name]; victim != nil {
		victim.Kill()
	}
}

func (c *cluster) await(ctx context.Context, name string) error {
	select {
	case <-c.children[name].ready:
		return nil
	case <-c.children[name].Done:
		return fmt.Errorf("process %s has ended", name)
	case <-ctx.Done():
		return fmt.Errorf("process %s is not ready: %w", name, ctx.Err())
	}
}

func (c *cluster) startBrokers(ctx context.Context) (err error) {
	c.children, c.Peers, c.Clients = map[string]*child{}, map[coterie.NodeID]string{}, map[coterie.NodeID]string{}
	if c.Dir, err = os.MkdirTemp("", "scheduler"); err != nil {
		return err
	}
	for _, id := range []coterie.NodeID{"a", "b", "c"} {
		for _, addresses := range []map[coterie.NodeID]string{c.Peers, c.Clients} {
			if addresses[id], err = trial.FreeAddress(); err != nil {
				return err
			}
		}
	}
	for id := range c.Peers {
		if err := c.start(string(id), string(id)); err != nil {
			return err
		}
	}
	for id := range c.Peers {
		err = errors.Join(err, c.await(ctx, string(id)))
	}
	return err
}

const stalling = "0" // the name of the worker that is stopped

func (c *cluster) startWorkers(ctx context.Context) error {
	if err := c.start(stalling, roleStalling); err != nil {
		return err
	}
	if err := c.await(ctx, stalling); err != nil {
		return err
	}
	if trial.CanFreeze() {
		fmt.Println("a worker is stopped just before its acknowledgements")
	}
	return errors.Join(c.children[stalling].Freeze(), c.start("1", roleWorker), c.start("2", roleWorker), c.start("3", roleWorker))
}

const lastFault = 5 // the second in which the leader is killed for the last time

// disturb causes the faults of one second.
func (c *cluster) disturb(ctx context.Context, second int, replica coterie.Replica) error {
	if err := c.start(strconv.Itoa(1+second%3), roleWorker); err != nil {
		return err
	}
	switch second {
	case 2:
		_, err := fmt.Fprintln(c.children[stalling].Input)
		if trial.CanFreeze() {
			fmt.Println("the stopped worker continues, past its deadline")
		}
		return errors.Join(err, c.children[stalling].Thaw())
	case 3, lastFault:
		for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
			if leader := string(replica.Status().Leader); leader != "" {
				fmt.Printf("the leader %s is killed, and restarts\n", leader)
				return c.start(leader, leader)
			}
		}
	}
	return ctx.Err()
}

func (c *cluster) stop() error {
	for name := range c.children {
		c.kill(name)
	}
	return os.RemoveAll(c.Dir)
}
