package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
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
	cmd         *exec.Cmd
	input       io.Writer
	ready, gone chan struct{}
}

// start starts a child. If the name is in use, it kills that child first.
func (c *cluster) start(name, role string) error {
	c.kill(name)
	self, err := os.Executable()
	if err != nil {
		return err
	}
	encoded, _ := json.Marshal(c.layout) // strings always encode
	cmd := exec.Command(self, "-role", role, "-layout", string(encoded))
	cmd.Stderr = os.Stderr
	input, inputErr := cmd.StdinPipe()
	output, outputErr := cmd.StdoutPipe()
	if err := errors.Join(inputErr, outputErr, cmd.Start()); err != nil {
		return err
	}
	started := &child{cmd, input, make(chan struct{}), make(chan struct{})}
	c.children[name] = started
	go func() {
		defer close(started.gone)
		for lines := bufio.NewScanner(output); lines.Scan(); {
			switch lines.Text() {
			case lineReady:
				close(started.ready)
			case lineRefused:
				c.refused.Add(1)
			}
		}
		_ = cmd.Wait() // a child prints its own errors
	}()
	return nil
}

func (c *cluster) kill(name string) {
	if victim := c.children[name]; victim != nil {
		_ = victim.cmd.Process.Kill() // fails only if the child has ended
		<-victim.gone
	}
}

func (c *cluster) await(ctx context.Context, name string) error {
	select {
	case <-c.children[name].ready:
		return nil
	case <-c.children[name].gone:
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
	return errors.Join(freeze(c.children[stalling].cmd.Process, true),
		c.start("1", roleWorker), c.start("2", roleWorker), c.start("3", roleWorker))
}

const lastFault = 5 // the second in which the leader is killed for the last time

// disturb causes the faults of one second.
func (c *cluster) disturb(ctx context.Context, second int, replica coterie.Replica) error {
	if err := c.start(strconv.Itoa(1+second%3), roleWorker); err != nil {
		return err
	}
	switch second {
	case 2:
		_, err := fmt.Fprintln(c.children[stalling].input)
		return errors.Join(err, freeze(c.children[stalling].cmd.Process, false))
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
