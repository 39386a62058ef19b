package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/coterie-go/coterie/replication/session"
)

// part is the commands of one pipeline for one shard. It is the session.Store of its connection, and takes its commands from
// its own fields: a session knows single keys only, but needs to see no more than the positions.
type part struct {
	shard    *shard
	session  *session.Session
	commands []byte // in RESP
	starts   []int  // the offset of each command
	writes   bool   // a command needs the log
	early    bool   // the commands left before the call of the session
	deadline time.Time
	done     chan error

	replies  [][]byte
	position []byte // the store's index after the commands
}

// rest returns the commands without a reply.
func (p *part) rest() []byte { return p.commands[p.starts[len(p.replies)]:] }

// take moves replies from the result of store.run to the part. It returns the replies of later parts.
func (p *part) take(position, replies []byte) (later []byte, complete bool) {
	for len(replies) > 0 && len(p.replies) < len(p.starts) {
		end := 4 + binary.BigEndian.Uint32(replies)
		p.replies, replies = append(p.replies, replies[4:end]), replies[end:]
	}
	if !bytes.Equal(p.position, position) {
		p.position = bytes.Clone(position) // the session keeps it
	}
	return replies, len(p.replies) == len(p.starts)
}

// send starts the commands on their way to the leader.
func (p *part) send(ctx context.Context) {
	b := p.shard.reads
	if p.deadline = time.Now().Add(timeout); p.writes {
		b = p.shard.writes
	}
	select {
	case b.queue <- p:
	case <-ctx.Done():
	}
}

// Write waits for the commands of send. The leader's state includes every earlier position.
func (p *part) Write(ctx context.Context, _ string, _, _ []byte) ([]byte, error) {
	select {
	case err := <-p.done:
		return p.position, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Read asks the leader.
func (p *part) Read(ctx context.Context, _ string, _ []byte) (_, position []byte, err error) {
	p.send(ctx)
	position, err = p.Write(ctx, "", nil, nil)
	return nil, position, err
}

// nearby is a part that reads the copy of this node.
type nearby struct {
	*part
	buffer *[]byte // holds the replies of a pipeline
}

// Read answers if the copy has reached the session's position.
func (n nearby) Read(_ context.Context, _ string, after []byte) (_, position []byte, err error) {
	for n.shard.readable() {
		from := len(*n.buffer)
		*n.buffer = n.shard.store.view(*n.buffer, n.rest())
		result := (*n.buffer)[from:]
		if bytes.Compare(result[:positionBytes], after) < 0 {
			break
		}
		if _, complete := n.take(result[:positionBytes], result[positionBytes:]); complete {
			return nil, n.position, nil
		}
	}
	return nil, nil, session.ErrBehind
}

// batcher joins the parts of all connections that arrive during one call into the next call.
type batcher struct {
	queue chan *part
	call  func(ctx context.Context, commands []byte) ([]byte, error)
}

func newBatcher(call func(context.Context, []byte) ([]byte, error)) *batcher {
	return &batcher{make(chan *part, 1024), call}
}

func (b *batcher) run(ctx context.Context) error {
	var waiting []*part
	var commands []byte
	for ctx.Err() == nil {
		commands = commands[:0]
		for _, p := range waiting {
			commands = append(commands, p.rest()...)
		}
		for len(waiting) == 0 || len(b.queue) > 0 && len(commands) < maxCommand/4 {
			select {
			case p := <-b.queue:
				waiting, commands = append(waiting, p), append(commands, p.rest()...)
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		bounded, cancel := context.WithDeadline(ctx, waiting[len(waiting)-1].deadline)
		result, err := b.call(bounded, commands)
		cancel()
		replies := result[min(len(result), positionBytes):]
		waiting = slices.DeleteFunc(waiting, func(p *part) (complete bool) {
			if complete = err != nil; !complete {
				replies, complete = p.take(result[:positionBytes], replies)
			}
			if complete {
				p.done <- err
			}
			return complete
		})
	}
	return ctx.Err()
}
