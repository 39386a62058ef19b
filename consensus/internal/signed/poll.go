package signed

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/coterie-go/coterie/internal/exposure"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/resend"
	"github.com/coterie-go/coterie/transport/rpc"
)

// poll is one call's asking of the servers.
type poll struct {
	c         *Client
	ctx       context.Context
	signed    []byte
	responses chan response
	asked     []bool // by server, whether it was asked since the last timeout
	running   int
	said      [][]byte // by server; nil until it has answered
	best      []byte   // the reply that most replicas have given
	votes     int      // the number of these replicas
	refused   []bool   // by server, whether its last response was a rejection; see isRejection
	late      bool     // a TryTimeout has passed
}

// response is the reply of one server.
type response struct {
	from  int
	reply []byte
	err   error
}

// dials reports whether this is the call of Dial.
func (p *poll) dials() bool { return p.signed[0] == opNothing }

// ask asks a server unless it has been.
func (p *poll) ask(i int) {
	if p.asked[i] || p.said[i] != nil {
		return
	}
	p.asked[i] = true
	p.running++
	go func() {
		reply, err := p.c.request(p.ctx, i, p.signed)
		if err != nil && p.ctx.Err() == nil {
			p.c.directory.noteFailure(i)
		}
		p.responses <- response{i, reply, err}
	}()
}

// request gives a request to a server. The server must introduce itself first.
func (c *Client) request(ctx context.Context, i int, signed []byte) ([]byte, error) {
	if !c.directory.isCurrent(i) {
		reply, err := c.ask(ctx, c.nodes[i], slices.Clone(question))
		if err != nil {
			return nil, err
		}
		in, err := readIntroduction(reply)
		if err != nil {
			return nil, fmt.Errorf("%s: %s: %w", c.protocol, c.nodes[i], err)
		}
		c.directory.meet(i, in)
	}
	// The request of Dial changes nothing, and comes before the other introductions.
	if signed[0] != opNothing && c.directory.census().isForeign(i) {
		if c.notices.Due(string(c.nodes[i])) {
			notice.Log(nil).Warn(c.protocol+": a server names another group than the other servers; check its address", "replica", c.nodes[i])
		}
		return nil, fmt.Errorf("%s: %s names another group than the other servers; check its address", c.protocol, c.nodes[i])
	}
	return c.ask(ctx, c.nodes[i], signed)
}

// take takes a response, and asks as many more servers as f+1 equal responses need. If two responses differ, a replica is faulty,
// and all servers are asked.
func (p *poll) take(a response, known census) {
	p.running--
	p.refused[a.from] = isRejection(a.err)
	differ := false
	if a.err == nil && len(a.reply) > 0 {
		p.said[a.from], differ = a.reply, p.best != nil && !bytes.Equal(p.best, a.reply)
		if votes := known.replicas(func(i int) bool { return bytes.Equal(p.said[i], a.reply) }); votes > p.votes {
			p.best, p.votes = a.reply, votes
		}
	}
	faulty := known.faulty()
	for i := range p.asked {
		if p.votes <= faulty && (differ || p.votes+p.running <= faulty) {
			p.ask(i)
		}
	}
}

// isRejection reports whether a server would fail again in the same way.
func isRejection(err error) bool {
	return rejectsClient(err) || err != nil && strings.Contains(err.Error(), replica.CommandRefused) // only the text of a Checker travels
}

// rejectsClient reports whether this client must not talk to a server, whatever it asks.
func rejectsClient(err error) bool {
	return errors.Is(err, rpc.ErrForbidden) || errors.Is(err, exposure.ErrExposed)
}

// rejectionError is the error of a hopeless call.
func rejectionError(last error) error {
	if rejectsClient(last) {
		return fmt.Errorf("too few replicas serve this client; the last error was: %w", last)
	}
	return fmt.Errorf("the replicas reject the command; the last error was: %v", last) //nolint:errorlint // it is one replica's
}

// decided reports whether f+1 replicas have answered alike. Dial also waits for the introductions that could raise f. It gives
// up on servers that fail or are late, but never on the word of one replica.
func (p *poll) decided(known census) bool {
	return p.votes > known.faulty() && (!p.dials() || known.certain() || (p.late || p.running == 0) && known.confirmed())
}

// hopeless reports whether all but f replicas have rejected the command or the client. Then no quorum votes for the command, even
// if f of these replicas lie, or too few replicas are left to reply. Fewer rejections prove nothing, because replicas differ in their
// checks during an upgrade.
func (p *poll) hopeless(known census) bool {
	return known.replicas(func(i int) bool { return p.refused[i] }) >= known.size(0)-known.faulty()
}

// agree asks f+1 servers, then all again and again, until f+1 replicas have answered alike (§4.1). Dial asks all at once.
func (c *Client) agree(ctx context.Context, cancel func(), signed []byte, first int) ([]byte, error) {
	n, known := len(c.nodes), c.directory.census()
	p := &poll{
		c: c, ctx: ctx, signed: signed, responses: make(chan response, n),
		asked: make([]bool, n), said: make([][]byte, n), refused: make([]bool, n),
	}
	defer func() { // wait for all requests in flight
		cancel()
		for ; p.running > 0; p.running-- {
			<-p.responses
		}
	}()
	for k, faulty := 0, known.faulty(); k < n && (k <= faulty || p.dials()); k++ {
		p.ask((first + k) % n)
	}
	c.waiting.Add(int64(len(signed)))
	defer c.waiting.Add(-int64(len(signed)))
	since := time.Now() // the start of this timeout
	again := time.NewTimer(c.cfg.TryTimeout)
	defer again.Stop()
	failed := make([]bool, n)
	var cause error // the last error of a server
	for !p.decided(known) {
		if err := known.check(); err != nil {
			return nil, err
		}
		select {
		case <-ctx.Done():
			if cause != nil {
				return nil, fmt.Errorf("%w; the last error was: %v", ctx.Err(), cause) //nolint:errorlint // it is one replica's, not this call's
			}
			return nil, ctx.Err()
		case a := <-p.responses:
			if failed[a.from] = a.err != nil; a.err != nil && ctx.Err() == nil { // it may be asked again
				cause = a.err
			}
			known = c.directory.census()
			p.take(a, known)
			if p.refused[a.from] && p.hopeless(known) {
				return nil, rejectionError(a.err)
			}
		case <-again.C:
			again.Reset(c.cfg.TryTimeout)
			// The requests may still be queued. Each further server would add a copy to the client's link, and to the log.
			if queued := resend.DefaultTransfer(int(c.waiting.Load()) * (known.faulty() + 1)); time.Since(since) < queued {
				continue
			}
			since = time.Now()
			known, p.late = c.directory.census(), true
			c.mu.Lock()
			c.first = (first + 1) % n // others first, the next time
			c.mu.Unlock()
			for i := range n {
				if failed[i] {
					failed[i], p.asked[i] = false, false
				}
				p.ask(i)
			}
		}
	}
	return p.best, nil
}
