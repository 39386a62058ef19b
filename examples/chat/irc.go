package main

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/coterie-go/coterie/consensus/mq"
)

const maxLine = 512

var (
	nickname = regexp.MustCompile("^[\\w\\[\\]\\\\`^{|}-]{1,30}$")
	roomName = regexp.MustCompile(`^#[^\x00-\x20,:]{1,30}$`)
)

// client is one connection.
type client struct {
	broker   *mq.Client
	socket   net.Conn
	writing  sync.Mutex
	echo     atomic.Bool
	producer string // with number, it lets the store drop a repeated message
	number   uint64
	nick     string
	rooms    map[string]func() // the function leaves the room
}

func converse(ctx context.Context, broker *mq.Client, socket net.Conn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = socket.Close() })
	c := &client{broker: broker, socket: socket, producer: rand.Text(), nick: "*", rooms: map[string]func(){}}
	for lines := bufio.NewReaderSize(socket, maxLine); ; {
		line, err := lines.ReadSlice('\n')
		for ; errors.Is(err, bufio.ErrBufferFull); line = nil {
			_, err = lines.ReadSlice('\n')
		}
		if err == nil && line == nil {
			c.reply("417", ":The line is over 512 bytes")
		} else if err != nil || !c.handle(ctx, parse(string(line))) {
			return
		}
	}
}

var controls = strings.NewReplacer("\r", "", "\n", "", "\x00", "")

// parse returns the command and its first two parameters.
func parse(line string) (words [3]string) {
	if line = controls.Replace(line); strings.HasPrefix(line, ":") {
		_, line, _ = strings.Cut(line, " ")
	}
	for i := range words {
		if line = strings.TrimLeft(line, " "); strings.HasPrefix(line, ":") || i == 2 {
			words[i] = strings.TrimPrefix(line, ":")
			break
		}
		words[i], line, _ = strings.Cut(line, " ")
	}
	return words
}

// send writes lines, or closes the connection if the client takes no byte for 5 s.
func (c *client) send(lines []byte) {
	c.writing.Lock()
	defer c.writing.Unlock()
	for n := 0; len(lines) > 0; lines = lines[n:] {
		_ = c.socket.SetWriteDeadline(time.Now().Add(5 * time.Second))
		var err error
		if n, err = c.socket.Write(lines); n == 0 {
			if errors.Is(err, os.ErrDeadlineExceeded) { // after another error, the last lines of a client can still be read
				_ = c.socket.Close()
			}
			return
		}
	}
}

// wrap returns a text behind a head, in as many lines as the limit demands.
func wrap(head, text string) (out []byte) {
	for n := 0; text != ""; text = text[n:] {
		n = min(len(text), maxLine-2-len(head))
		for back := 0; back < 3 && n < len(text) && !utf8.RuneStart(text[n]); back++ {
			n--
		}
		out = fmt.Append(out, head, text[:n], "\r\n")
	}
	return out
}

func (c *client) reply(code, text string) {
	c.send(wrap(":chat "+code+" "+c.nick+" ", text))
}
func (c *client) prefix() string { return ":" + c.nick + "!user@chat " }

// handle runs one command, and reports whether the connection stays open.
func (c *client) handle(ctx context.Context, words [3]string) bool {
	switch command, first, second := strings.ToUpper(words[0]), words[1], words[2]; {
	case command == "QUIT" || command == "POST": // a web page can POST lines to the loopback
		return false
	case command == "PING":
		c.send(wrap(":chat PONG chat :", cmp.Or(first, "chat")))
	case command == "CAP" && first == "LS":
		c.reply("CAP", "LS :echo-message")
	case command == "CAP" && first == "REQ" && strings.TrimSpace(second) == "echo-message":
		c.echo.Store(true)
		c.reply("CAP", "ACK :echo-message")
	case command == "CAP" && first == "REQ":
		c.reply("CAP", "NAK :"+second)
	case slices.Contains([]string{"", "CAP", "USER", "PONG", "MODE", "WHO"}, command):
	case command == "NICK" && !nickname.MatchString(first):
		c.reply("432", "* :A nickname has 1 to 30 letters or digits")
	case command == "NICK" && c.nick == "*":
		c.nick = first
		c.reply("001", ":Welcome")
		c.reply("422", ":No message of the day")
	case command == "NICK":
		c.send(wrap(c.prefix()+"NICK :", first))
		c.nick = first
	case c.nick == "*":
		c.reply("451", ":Send NICK first")
	case command == "JOIN" || command == "PART" || command == "PRIVMSG" || command == "NOTICE":
		for room := range strings.SplitSeq(strings.ToLower(first), ",") {
			if err := c.inRoom(ctx, command, room, second); err != nil {
				c.send(wrap("ERROR :", controls.Replace(err.Error())))
				return false
			}
		}
	default:
		c.reply("421", command+" :Unknown command")
	}
	return true
}
