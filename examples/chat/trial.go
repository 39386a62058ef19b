package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"regexp"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/examples/trial"
)

const talkers, turns = 100, 10

// talker is a client that says "NUMBER TURN re POSITION", where POSITION counts the messages that it has seen.
type talker struct {
	number   int
	servers  []trial.Node
	socket   net.Conn
	lines    *bufio.Scanner
	log      []string
	position int // in log, of the current connection
	heard    map[string]bool
}

// await reads until the message with an id has come. It first says the text, if any, and says it again after a reconnect.
func (t *talker) await(ctx context.Context, id, text string) error {
	return trial.Until(ctx, func() (err error) {
		if t.socket == nil {
			if t.socket, err = net.Dial("tcp", t.servers[rand.IntN(len(t.servers))].Listen); err != nil {
				return err
			}
			t.lines, t.position = bufio.NewScanner(t.socket), 0
			_, _ = fmt.Fprintf(t.socket, "CAP REQ :echo-message\r\nNICK n%d\r\nJOIN #all\r\n", t.number) // the read reports a failure
		}
		if _ = t.socket.SetDeadline(time.Now().Add(15 * time.Second)); text != "" {
			_, _ = fmt.Fprintf(t.socket, "PRIVMSG #all :%s\r\n", text)
		}
		for !t.heard[id] && t.lines.Scan() {
			if words := parse(t.lines.Text()); words[0] == "PRIVMSG" {
				if err := t.hear(words[2]); err != nil {
					return err
				}
			}
		}
		if !t.heard[id] {
			t.socket, err = nil, errors.Join(fmt.Errorf("client %d has not got the message %q", t.number, id), t.socket.Close())
		}
		return err
	})
}

func (t *talker) hear(text string) error {
	if t.position == len(t.log) {
		t.log = append(t.log, text)
	}
	id, question, _ := strings.Cut(text, " re ")
	if seen, _ := strconv.Atoi(question); seen > t.position || t.log[t.position] != text {
		return fmt.Errorf("%w: client %d got %q out of order, at position %d", trial.ErrBroken, t.number, text, t.position)
	}
	t.heard[id], t.position = true, t.position+1
	return nil
}

func runTrial(ctx context.Context, c *trial.Cluster) error {
	if err := c.Start(ctx, 3); err != nil {
		return err
	}
	var meter trial.Meter
	var all [talkers]talker
	g, ctx := errgroup.WithContext(ctx)
	for i := range all {
		all[i] = talker{number: i, servers: c.Nodes, heard: map[string]bool{}}
		g.Go(func() error {
			t := &all[i]
			err := t.await(ctx, fmt.Sprint(i, 0), fmt.Sprint(i, 0)) // it waits for the first election
			for turn := 1; turn < turns && err == nil; turn++ {
				if time.Sleep(rand.N(100 * time.Millisecond)); i == 0 && turn == turns/2 {
					leaders := regexp.MustCompile(`leader=([abc])`).FindAllStringSubmatch("leader=a"+c.Log(0), -1)
					leader := leaders[len(leaders)-1][1]
					c.Kill(int(leader[0] - 'a'))
					fmt.Println("killed the leading server", leader)
				}
				id := fmt.Sprint(i, turn)
				err = meter.Time(func() error { return t.await(ctx, id, fmt.Sprint(id, " re ", len(t.log))) })
			}
			for n := 0; n < talkers*turns && err == nil; n++ {
				err = t.await(ctx, fmt.Sprint(n%talkers, n/talkers), "")
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	for _, t := range all {
		for i, text := range t.log[:min(len(t.log), len(all[0].log))] {
			if text != all[0].log[i] {
				return fmt.Errorf("at position %d client %d has %q, and client 0 has %q", i, t.number, text, all[0].log[i])
			}
		}
	}
	fmt.Printf("%v\n%d clients have all %d messages in one order; %d were sent twice\n", &meter, talkers, talkers*turns, len(all[0].log)-talkers*turns)
	return nil
}
