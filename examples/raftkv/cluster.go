package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/examples/trial"
	"github.com/coterie-go/coterie/transport"
)

// cluster is the three replica processes.
type cluster struct {
	dir     string
	ids     []coterie.NodeID
	members []string                             // id=host:port, for the replicas
	urls    map[coterie.NodeID]string            // for clients
	clients map[coterie.NodeID]*consensus.Client // a client for each replica, which asks only that replica
	running map[coterie.NodeID]*trial.Process
	ca      *transport.ThrowawayCA
	listen  map[coterie.NodeID]string // the addresses of the replicas that joined later or have moved
}

// startCluster creates directories and certificates and starts this program three more times.
func startCluster(ctx context.Context, dir string) (*cluster, error) {
	c := &cluster{
		dir: dir, ids: []coterie.NodeID{"a", "b", "c"}, urls: map[coterie.NodeID]string{},
		clients: map[coterie.NodeID]*consensus.Client{}, running: map[coterie.NodeID]*trial.Process{},
		listen: map[coterie.NodeID]string{},
	}
	var err error
	if c.ca, err = transport.NewThrowawayCA(); err != nil {
		return nil, err
	}
	addrs, err := freeAddrs(2 * len(c.ids))
	if err != nil {
		return nil, err
	}
	for i, id := range c.ids {
		c.members = append(c.members, fmt.Sprintf("%s=%s", id, addrs[2*i]))
		c.urls[id] = "http://" + addrs[2*i+1]
	}
	for _, id := range c.ids {
		if err := c.create(ctx, id); err != nil {
			return nil, errors.Join(err, c.stop())
		}
	}
	if err := c.awaitReady(ctx); err != nil {
		return nil, errors.Join(err, c.stop())
	}
	return c, nil
}

// awaitReady waits until every replica counts for majorities. Before that, the loss of one more replica stops the cluster.
func (c *cluster) awaitReady(ctx context.Context) error {
	for _, id := range c.ids {
		for {
			err := c.ask(ctx, id, "GET", "/ready", nil, nil)
			if err == nil {
				break
			}
			if sleep(ctx, 20*time.Millisecond) != nil {
				return fmt.Errorf("%s is not ready: %w", id, err)
			}
		}
	}
	return nil
}

// create creates a replica's directory with its certificates, starts the replica and connects a client
// to it.
func (c *cluster) create(ctx context.Context, id coterie.NodeID) error {
	cert, key, roots, err := c.ca.PEM(id)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(c.directory(id), 0o700); err != nil {
		return err
	}
	for name, pem := range map[string][]byte{"cert.pem": cert, "key.pem": key, "roots.pem": roots} {
		if err := os.WriteFile(filepath.Join(c.directory(id), name), pem, 0o600); err != nil {
			return err
		}
	}
	if err := c.start(id); err != nil {
		return err
	}
	c.clients[id], err = consensus.Dial(ctx, consensus.ClientConfig{Addrs: map[coterie.NodeID]string{id: c.urls[id]}})
	return err
}

func (c *cluster) directory(id coterie.NodeID) string { return filepath.Join(c.dir, string(id)) }

func (c *cluster) start(id coterie.NodeID) error {
	args := []string{"-id", string(id), "-dir", c.directory(id), "-http", c.urls[id][len("http://"):], "-listen", c.listen[id]}
	args = append(args, c.members...)
	log, err := os.OpenFile(filepath.Join(c.directory(id), "stderr.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	p, err := trial.Start(context.Background(), log, func(string) {}, args...)
	if err == nil {
		c.running[id] = p
	}
	return errors.Join(err, log.Close()) // the child has the file for its own
}

// kill ends a process as a power cut would: by SIGKILL, without a flush.
func (c *cluster) kill(id coterie.NodeID) {
	c.running[id].Kill()
	delete(c.running, id)
}

// leader asks each replica until one knows the leader.
func (c *cluster) leader(ctx context.Context) (coterie.NodeID, error) {
	for {
		for _, id := range c.ids {
			if s := c.clients[id].Status(); s.ID == id && s.Leader == id { // a follower's word may be old
				return id, nil
			}
		}
		if sleep(ctx, 20*time.Millisecond) != nil {
			return "", fmt.Errorf("no leader: %w", ctx.Err())
		}
	}
}

// stop ends the processes by a regular shutdown.
func (c *cluster) stop() error {
	var errs []error
	for _, p := range c.running {
		_ = p.Input.Close() // fails only if the process has ended
		errs = append(errs, p.Wait())
	}
	return errors.Join(errs...)
}

func freeAddrs(n int) (addrs []string, err error) {
	addrs = make([]string, n)
	for i := range addrs {
		if addrs[i], err = trial.FreeAddress(); err != nil {
			return nil, err
		}
	}
	return addrs, nil
}
