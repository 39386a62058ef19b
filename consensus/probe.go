package consensus

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
)

// errHung ends the waiting reads at a replica that has failed its probe.
var errHung = fmt.Errorf("%w: no response to a health probe", errUnreachable)

// probe checks one replica for all reads of a Client that wait there. Such a read cannot tell a hung replica from a
// quiet one. The first read starts the probe, and the last read stops it.
type probe struct {
	alive   context.Context // ends when the replica has failed, or the last read has left
	end     context.CancelFunc
	done    chan struct{}            // closed when the goroutine has ended
	waiting map[context.Context]bool // the reads; guarded by Client.mu
}

// askProbed is ask for a read that waits. It gives up when the node fails its probe.
func (c *Client) askProbed(ctx context.Context, node coterie.NodeID, a ask) ([]byte, error) {
	during, cancel := context.WithCancel(ctx)
	defer cancel()
	p := c.joinProbe(during, node)
	defer c.leaveProbe(during, node, p)
	defer context.AfterFunc(p.alive, cancel)()
	answer, err := c.ask(during, node, a)
	if errors.Is(err, context.Canceled) && p.alive.Err() != nil && ctx.Err() == nil {
		return nil, fmt.Errorf("consensus: %s is %w", node, errHung)
	}
	return answer, err
}

func (c *Client) joinProbe(ctx context.Context, node coterie.NodeID) *probe {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.probes[node]
	if p == nil || p.alive.Err() != nil {
		p = &probe{done: make(chan struct{}), waiting: map[context.Context]bool{}}
		p.alive, p.end = context.WithCancel(context.Background())
		c.probes[node] = p
		go c.runProbe(node, p, callopt.ProbeOf(ctx))
	}
	p.waiting[ctx] = true
	return p
}

func (c *Client) leaveProbe(ctx context.Context, node coterie.NodeID, p *probe) {
	c.mu.Lock()
	delete(p.waiting, ctx)
	last := len(p.waiting) == 0
	if last && c.probes[node] == p {
		delete(c.probes, node)
	}
	c.mu.Unlock()
	if last {
		p.end()
		<-p.done
	}
}

// probeContext has the token of a read that still waits. The token of the first read may have ended.
func (c *Client) probeContext(p *probe) context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	for read := range p.waiting {
		if token, set := callopt.TokenOf(read); set {
			return callopt.WithToken(p.alive, token)
		}
		break
	}
	return p.alive
}

// runProbe asks the node until it fails. The pause and the wait for the answer together take one TryTimeout.
//
// A read also finds a stuck disk or state machine. A status finds only a silent process, but needs no query: an invented
// query could crash the user's state machine.
func (c *Client) runProbe(node coterie.NodeID, p *probe, query []byte) {
	defer close(p.done)
	defer p.end()
	a := ask{verb: verbStatus}
	if query != nil {
		a = ask{verb: verbRead, body: query}
	}
	pause := c.cfg.TryTimeout / 4
	for {
		select {
		case <-time.After(pause):
		case <-p.alive.Done():
			return
		}
		limited, cancel := context.WithTimeout(c.probeContext(p), c.cfg.TryTimeout-pause)
		_, err := c.ask(limited, node, a)
		cancel()
		if unanswered(err) {
			return
		}
	}
}
