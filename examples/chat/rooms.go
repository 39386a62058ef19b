package main

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
)

const history, maxRooms = 10_000, 50

// logOf returns the name and the topic of a room's log. A room may contain the wildcards of topics.
func logOf(room string) string { return "room." + hex.EncodeToString([]byte(room)) }

// inRoom runs a command for one room. An error ends the connection, so that no later response passes for a receipt.
func (c *client) inRoom(ctx context.Context, command, room, text string) error {
	switch leave := c.rooms[room]; {
	case !roomName.MatchString(room):
		c.reply("403", room+" :A room is # and 1 to 30 characters")
	case command == "JOIN" && leave != nil:
	case command == "JOIN" && len(c.rooms) == maxRooms:
		c.reply("405", room+" :You are in 50 rooms")
	case command == "JOIN":
		log := mq.Log{Name: logOf(room), Topics: []string{logOf(room)}, MaxMessages: history}
		if err := c.insist(ctx, room, "JOIN", func(ctx context.Context) error { return c.broker.Declare(ctx, log) }); err != nil {
			return err
		}
		c.send(wrap(c.prefix()+"JOIN ", room))
		c.reply("353", "= "+room+" :"+c.nick)
		c.reply("366", room+" :End of names")
		reading, stop := context.WithCancel(ctx)
		var reader sync.WaitGroup
		earlier := c.mark()
		reader.Go(func() { c.follow(reading, room, earlier) })
		c.rooms[room] = func() { stop(); reader.Wait() }
	case leave == nil:
		c.reply("442", room+" :You are not in that room")
	case command == "PART":
		leave()
		delete(c.rooms, room)
		c.send(wrap(c.prefix()+"PART ", room))
	case text == "":
		c.reply("412", ":No text to send")
	default:
		c.number++
		m := mq.Message{
			Topic: logOf(room), Body: wrap(c.prefix()+command+" "+room+" :", text),
			Producer: c.producer, Number: c.number, Previous: c.number - 1, CorrelationID: c.mark(),
		}
		return c.insist(ctx, room, "message", func(ctx context.Context) error { return mq.Publish(ctx, c.broker, m) })
	}
	return nil
}

// mark names the client's last message. Its marks sort by age.
func (c *client) mark() string { return fmt.Sprintf("%s%016x", c.producer, c.number) }

// insist repeats a write until a majority has it. The sender hears of a delay.
func (c *client) insist(ctx context.Context, room, subject string, write func(context.Context) error) error {
	slow := time.AfterFunc(2*time.Second, func() {
		c.notice(room, "Your "+subject+" waits for a majority of the servers. Your later lines wait behind it.")
	})
	for {
		try, cancel := context.WithTimeout(ctx, 10*time.Second)
		err := write(try)
		if cancel(); ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, coterie.ErrUnknownOutcome) {
			if !slow.Stop() && err == nil {
				c.notice(room, "Your "+subject+" has arrived.")
			}
			return err
		}
	}
}

func (c *client) notice(room, text string) { c.send(wrap(":chat NOTICE "+room+" :", text)) }

// follow sends a room's log to the client, at the client's own pace. Without echo-message it leaves out the client's messages
// after the mark earlier, because the client shows them itself.
func (c *client) follow(ctx context.Context, room, earlier string) {
	for next := uint64(1); ctx.Err() == nil; {
		records, err := c.broker.Read(ctx, mq.Read{Log: logOf(room), From: next, Wait: time.Minute})
		if cut, ok := errors.AsType[*mq.TruncatedError](err); ok {
			c.notice(room, fmt.Sprintf("%d older messages have left the history.", cut.Oldest-next))
			next = cut.Oldest
		} else if err != nil && ctx.Err() == nil {
			time.Sleep(100 * time.Millisecond) // the same position is tried again
		}
		var lines []byte
		for _, r := range records {
			if next = r.Position + 1; c.echo.Load() || !strings.HasPrefix(r.CorrelationID, c.producer) || r.CorrelationID <= earlier {
				lines = append(lines, r.Body...)
			}
		}
		c.send(lines)
	}
}
