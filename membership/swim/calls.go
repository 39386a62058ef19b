package swim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
)

// join is a Join that waits until one of its seeds has admitted this member.
type join struct {
	seeds []coterie.NodeID // empty for the seeds of Config
	inc   uint32           // admissions of earlier incarnations do not count
	heard []coterie.NodeID // members that have admitted this member
	done  chan struct{}
}

func (j *join) answered() bool {
	if len(j.seeds) == 0 {
		return len(j.heard) > 0
	}
	return slices.ContainsFunc(j.seeds, func(seed coterie.NodeID) bool { return slices.Contains(j.heard, seed) })
}

// Join joins a group through the given seeds. It waits until one of these seeds lists this member as alive, with its
// current incarnation and address. This holds even if the seed knew the member as left, suspect or dead, or at another
// address. The other members learn of the join by gossip.
//
// Without arguments, Join contacts Config.Seeds again. If none of them is up, a response from any member is enough. A
// seed may be just an address: transport.At("host:7946"). A member is not its own seed. An unresponsive seed is also
// retried at its original address, so that its host name is resolved again.
//
// If the host in transport.At is a DNS name, the member at each of its addresses is a seed:
//   - After the first response, Join waits until it knows the members at the other addresses. It returns nil without them
//     after about 3 s, or when the context is done.
//   - If all seeds are names that list only Config.Address, this member is the first, and Join returns nil.
//   - While the name does not resolve, Join waits. Its error then also wraps the [net.DNSError]. A second, strict lookup
//     confirms IsNotFound, so a timeout or SERVFAIL does not pass for a name without addresses.
//
// Errors: the context's error, after which the node keeps contacting the seeds, and [coterie.ErrClosed].
func (n *Node) Join(ctx context.Context, seeds ...coterie.NodeID) error {
	n.settle(seeds)
	j := &join{seeds: slices.Clone(seeds), done: make(chan struct{})}
	defer func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.joins = slices.DeleteFunc(n.joins, func(other *join) bool { return other == j })
	}()
	var cfg Config
	err := n.do(ctx, "join", func(now time.Time, c *Core) error {
		err := c.Join(now, seeds...)
		n.mu.Lock()
		defer n.mu.Unlock()
		j.inc, cfg = c.self.inc, c.cfg
		n.joins = append(n.joins, j)
		return err
	})
	if err != nil {
		return err
	}
	asked := "Config.Seeds"
	if len(seeds) > 0 {
		asked = fmt.Sprint(seeds)
	}
	what := "join: no response from " + asked
	for round := 0; err == nil; round++ {
		select {
		case <-j.done:
			n.explore(ctx, seeds)
			return nil
		case <-ctx.Done():
			return n.explain(fmt.Errorf("swim: %s: %w", what, ctx.Err()))
		case <-n.host.Done():
			return fmt.Errorf("swim: %s: %w", what, coterie.ErrClosed)
		case <-time.After(cfg.joinPause(round)):
			err = n.do(ctx, what, func(_ time.Time, c *Core) error { c.askAgain(seeds); return nil })
		}
	}
	return n.explain(err)
}

// explore waits until this member knows the member at each address of the names among the seeds. Suppose that a deploy
// starts two pods, and each responds to the other first. Without the wait, both would take the pair for the whole group.
// The wait is bounded, because DNS also lists pods that have ended.
func (n *Node) explore(ctx context.Context, seeds []coterie.NodeID) {
	const rounds = 6 // 3.1 s in all
	pauses := backoff.Policy{First: 100 * time.Millisecond, Longest: 800 * time.Millisecond}
	for round := range rounds {
		var names []coterie.NodeID
		n.core.do(func(c *Core) { names = c.unexplored(seeds) })
		if len(names) == 0 {
			return
		}
		err := n.do(ctx, "join", func(_ time.Time, c *Core) error {
			c.askAgain(names)
			return nil
		})
		if err != nil || backoff.Sleep(ctx, pauses.Exact(round)) != nil {
			return
		}
	}
}

// noAddress explains why seeds may be unable to respond.
const noAddress = "Config.Address is empty, so a seed can respond only if its transport knows this member; " +
	`set it to this member's "host:port"`

// explain adds the likely causes to the error of a Join that got no response.
func (n *Node) explain(err error) error {
	if n.addresses.hidden != nil {
		err = fmt.Errorf("%w; %w", err, n.addresses.hidden)
	}
	n.core.do(func(c *Core) {
		if n.addresses.setter != nil && c.cfg.Address == "" {
			err = fmt.Errorf("%w; %s", err, noAddress)
		}
		for _, name := range c.names {
			if name.err != nil {
				err = fmt.Errorf("%w; %w", err, name.err)
			}
		}
	})
	return err
}

// eachJoin calls tell with every waiting Join, and ends the Joins that have their response.
func (n *Node) eachJoin(tell func(*join)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.joins = slices.DeleteFunc(n.joins, func(j *join) bool {
		tell(j)
		if j.answered() {
			close(j.done)
			return true
		}
		return false
	})
}
