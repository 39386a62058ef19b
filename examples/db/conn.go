package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/tidwall/redcon"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/session"
)

const (
	maxCommand  = 1 << 20
	maxInline   = 4 << 10  // redcon takes memory by the square of an inline command's length
	maxPipeline = 256      // commands that run together
	maxUnread   = 64 << 20 // bytes that a client may send while it reads no reply
	bufferBytes = 16 << 10
)

// conn is the connection of one client.
type conn struct {
	node     *node
	socket   net.Conn
	in       bytes.Buffer
	out      []byte
	local    []byte // the results of this node's copies
	args     [][]byte
	readOnly bool
	protocol int     // the version of RESP: 2 or 3
	parts    []*part // by shard
	active   []*part // the parts with commands
	order    []slot  // the commands of the pipeline
}

type slot struct {
	part  *part
	index int
}

func (n *node) converse(ctx context.Context, socket net.Conn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = socket.Close() })
	c := &conn{node: n, socket: socket, protocol: 2, parts: make([]*part, len(n.shards))}
	for more := false; more || c.read() == nil; {
		var last string
		more, last = c.collect(ctx)
		c.execute(ctx)
		unread := c.in.Len()
		if c.out = append(c.out, last...); ctx.Err() != nil || c.flush() != nil {
			return
		}
		more = more || c.in.Len() > unread
		if last != "" { // a close with unread input would reset the connection, and lose the last reply
			_, _ = socket.(*net.TCPConn).CloseWrite(), socket.SetReadDeadline(time.Now().Add(timeout))
			_, _ = io.Copy(io.Discard, socket)
			return
		}
	}
}

func (c *conn) read() error {
	if c.in.Len() == 0 && c.in.Cap()+cap(c.out) > 16*bufferBytes {
		c.in, c.out, c.local, c.args = bytes.Buffer{}, nil, nil, nil
	}
	c.in.Grow(bufferBytes)
	free := c.in.AvailableBuffer()
	n, err := c.socket.Read(free[:cap(free)])
	c.in.Write(free[:n])
	return err
}

// flush sends the replies. Many clients write a whole pipeline before they read, so a blocked flush goes on reading.
func (c *conn) flush() error {
	for rest := c.out; len(rest) > 0; {
		_ = c.socket.SetWriteDeadline(time.Now().Add(50 * time.Millisecond)) // Write reports a closed socket
		n, err := c.socket.Write(rest)
		if rest = rest[n:]; errors.Is(err, os.ErrDeadlineExceeded) && c.in.Len() < maxUnread {
			_ = c.socket.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
			_, _ = c.in.ReadFrom(io.LimitReader(c.socket, int64(maxUnread-c.in.Len())))
			err = c.socket.SetReadDeadline(time.Time{})
		}
		if err != nil {
			return err
		}
	}
	c.out = c.out[:0]
	return nil
}

// parse reads one command into c.args, and returns its bytes. It returns nil if the command is incomplete.
func (c *conn) parse() (raw []byte, err error) {
	defer func() {
		if recover() != nil { // redcon does not check for negative lengths
			err = errors.New("protocol error: invalid bulk length")
		}
	}()
	input, limit := c.in.Bytes(), maxCommand
	if input[0] != '*' {
		limit = maxInline
	}
	input = input[:min(len(input), limit)]
	complete, args, _, rest, err := redcon.ReadNextCommand(input, c.args)
	if c.args = args; complete {
		return c.in.Next(len(input) - len(rest)), nil
	}
	if err == nil && len(input) == limit {
		err = fmt.Errorf("protocol error: the command is over %d bytes", limit)
	}
	return nil, err
}

// collect takes the next pipeline from the input. If it returns a last reply, the connection ends.
func (c *conn) collect(ctx context.Context) (more bool, last string) {
	for n, before := 0, c.in.Len(); c.in.Len() > 0 && ctx.Err() == nil; n++ {
		if n == maxPipeline || before-c.in.Len() > maxCommand/4 {
			return true, ""
		}
		raw, err := c.parse()
		if err != nil {
			return false, string(redcon.AppendError(nil, "ERR "+err.Error()))
		} else if raw == nil {
			break
		} else if len(c.args) == 0 {
			continue
		}
		name := c.args[0]
		for i, letter := range name { // this also changes raw
			if 'A' <= letter && letter <= 'Z' {
				name[i] += 'a' - 'A'
			}
		}
		var reply any
		if command := dataCommands[string(name)]; command != nil {
			reply = c.enqueue(command, raw)
		} else if string(name) == "quit" || string(name) == "post" { // a web page can POST commands to the loopback
			return false, "+OK\r\n"
		} else if string(name) == "multi" { // the following commands must not run by themselves
			return false, "-ERR unknown command 'multi'; closing the connection\r\n"
		} else {
			c.execute(ctx)
			reply = c.control(ctx, string(name), c.args[1:])
		}
		if reply != nil {
			c.execute(ctx)
			c.out = redcon.AppendAny(c.out, reply)
		}
	}
	return false, ""
}

// shardOf hashes a key, or the text in its first braces.
func shardOf(key []byte, shards int) int {
	if open := bytes.IndexByte(key, '{'); open >= 0 {
		if length := bytes.IndexByte(key[open+1:], '}'); length > 0 {
			key = key[open+1:][:length]
		}
	}
	return int(xxhash.Sum64(key) / buckets % uint64(shards))
}

func arityError(name string) error {
	return fmt.Errorf("ERR wrong number of arguments for '%s' command", name)
}

// enqueue adds the command in c.args to the part of its shard.
func (c *conn) enqueue(command *command, raw []byte) (err error) {
	args := c.args[1:]
	if len(args) < command.least || len(args) > command.most || command.step == 2 && len(args)%2 != 0 {
		return arityError(string(c.args[0]))
	}
	number := shardOf(args[0], len(c.parts))
	for i := command.step; i > 0 && i < len(args); i += command.step {
		if shardOf(args[i], len(c.parts)) != number {
			return errors.New("CROSSSLOT Keys in request don't hash to the same slot")
		}
	}
	if string(c.args[0]) == "scan" {
		cursor, _ := integer(args[0]) // the shard rejects a wrong cursor
		number = int(uint64(cursor) / buckets % uint64(len(c.parts)))
	}
	p := c.parts[number]
	if p == nil {
		p = &part{shard: c.node.shards[number], done: make(chan error, 1)}
		if p.session, err = session.Open(session.Config{Store: p, Nearby: nearby{p, &c.local}, MaxAge: c.node.maxStale, OneLog: true}, nil); err != nil {
			return err
		}
		c.parts[number] = p
	}
	if len(p.starts) == 0 {
		c.active = append(c.active, p)
	}
	if raw[0] != '*' {
		raw = redcon.AppendAny(nil, c.args)
	}
	c.order, p.starts = append(c.order, slot{p, len(p.starts)}), append(p.starts, len(p.commands))
	p.commands, p.writes = append(p.commands, raw...), p.writes || command.effect != reads
	return nil
}

// execute runs the parts of all shards at once, and appends the replies in the order of the commands.
func (c *conn) execute(ctx context.Context) {
	if ctx.Err() != nil {
		return
	}
	for _, p := range c.active {
		if p.early = p.writes || !c.readOnly || !p.shard.readable(); p.early {
			p.send(ctx)
		}
	}
	var outage error // after one failed read, no further read waits for its own timeout
	for _, p := range c.active {
		err := outage
		if p.early {
			err = p.session.Write(ctx, "", nil) // the session notes the position, for reads after a later READONLY
		} else if outage == nil {
			_, err = p.session.Read(ctx, "")
			outage = err
		}
		if err != nil && ctx.Err() != nil {
			return // a batcher may still use the part
		}
		for len(p.replies) < len(p.starts) {
			kind := "TRYAGAIN "
			if errors.Is(err, coterie.ErrUnknownOutcome) {
				kind = "UNKNOWN "
			}
			p.replies = append(p.replies, redcon.AppendError(nil, kind+err.Error()))
		}
	}
	for _, s := range c.order {
		c.appendReply(s.part.replies[s.index])
	}
	for _, p := range c.active {
		if clear(p.replies); cap(p.commands) > bufferBytes {
			p.commands = nil
		}
		p.commands, p.starts, p.replies, p.writes = p.commands[:0], p.starts[:0], p.replies[:0], false
	}
	c.active, c.order, c.local = c.active[:0], c.order[:0], c.local[:0]
}

// control answers a command without keys.
func (c *conn) control(ctx context.Context, name string, args [][]byte) any {
	switch {
	case name == "ping" && len(args) == 0:
		return redcon.SimpleString("PONG")
	case (name == "ping" || name == "echo") && len(args) == 1:
		return string(args[0])
	case (name == "readonly" || name == "readwrite") && len(args) == 0:
		c.readOnly = name == "readonly"
	case name == "select" && len(args) == 1:
		if n, ok := integer(args[0]); !ok {
			return errors.New(integerError)
		} else if n != 0 {
			return errors.New("ERR DB index is out of range")
		}
	case name == "hello":
		return c.hello(args)
	case name == "info":
		text := []byte("# Server\r\nredis_mode:standalone\r\nloading:0\r\n# Shards\r\n")
		for _, s := range c.node.shards {
			if m := s.Metrics(); s.held.Load() {
				text = fmt.Appendf(text, "%s:leader=%s,members=%s\r\n", s.name, m.Leader, m.Members)
			}
		}
		return string(text)
	case name == "config" && len(args) > 1 && strings.EqualFold(string(args[0]), "get"):
		settings := map[string]any{"save": "", "appendonly": "yes", "appendfsync": "always", "databases": "1"}
		maps.DeleteFunc(settings, func(key string, _ any) bool {
			return !slices.ContainsFunc(args[1:], func(p []byte) bool { ok, _ := path.Match(strings.ToLower(string(p)), key); return ok })
		})
		return c.mapOf(settings)
	case name == "debug" && len(args) == 1 && strings.EqualFold(string(args[0]), "digest"):
		g, ctx := errgroup.WithContext(ctx)
		g.SetLimit(4)
		for _, s := range c.node.shards {
			g.Go(func() error { return s.digest(ctx) })
		}
		if err := g.Wait(); err != nil {
			return err
		}
	case slices.Contains([]string{"ping", "echo", "readonly", "readwrite", "select", "config"}, name):
		return arityError(name)
	default:
		return fmt.Errorf("ERR unknown command '%.128s'", name)
	}
	return redcon.SimpleString("OK")
}
