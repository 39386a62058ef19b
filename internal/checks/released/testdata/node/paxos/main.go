// Command paxos is one Paxos node with a counter. Its arguments and its dialogue are those of the command node.
//
// The node a bootstraps alone, and the other nodes join. The file "join" beside its directory gives it Config.Join too.
// The program must compile with release 7.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/paxos"
)

type counter struct{ commands int }

func (c *counter) Apply(coterie.Entry) []byte {
	c.commands++
	return fmt.Append(nil, c.commands)
}

func (c *counter) Query([]byte) ([]byte, error) { return fmt.Append(nil, c.commands), nil }

func (c *counter) Snapshot() (func(io.Writer) error, error) { return nil, errors.ErrUnsupported }

func (c *counter) Restore(io.Reader) error { return errors.ErrUnsupported }

func main() {
	if err := run(coterie.NodeID(os.Args[1]), os.Args[2], os.Args[4]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(id coterie.NodeID, dir, peers string) error {
	addresses := map[coterie.NodeID]string{}
	for peer := range strings.SplitSeq(peers, ",") {
		name, address, _ := strings.Cut(peer, "=")
		addresses[coterie.NodeID(name)] = address
	}
	cfg := paxos.Config{
		ID: id, Voters: addresses, Join: id != "a", Dir: dir, StateMachine: &counter{}, Alpha: 8,
		ElectionTimeout: 300 * time.Millisecond, Log: slog.New(slog.NewTextHandler(os.Stderr, nil)),
	}
	if id == "a" {
		_, err := os.Stat(filepath.Join(dir, "..", "join"))
		cfg.Join = err == nil
		cfg.Voters = map[coterie.NodeID]string{id: addresses[id]}
	}
	node, err := paxos.Start(cfg)
	if err != nil {
		return err
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		result, err := answer(node, addresses, strings.Fields(input.Text()))
		if err != nil {
			fmt.Printf("error %q\n", err)
			continue
		}
		fmt.Printf("%s\n", result)
	}
	return node.Close()
}

func answer(node *paxos.Node, addresses map[coterie.NodeID]string, words []string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	switch words[0] {
	case "write":
		return node.Propose(ctx, []byte("x"))
	case "members":
		var members []paxos.Member
		for _, name := range words[1:] {
			members = append(members, paxos.Member{ID: coterie.NodeID(name), Address: addresses[coterie.NodeID(name)]})
		}
		return nil, node.Reconfigure(ctx, members...)
	case "metrics":
		m, err := node.Metrics(ctx)
		return fmt.Appendf(nil, "%+v", m), err
	}
	return nil, errors.New("unknown command")
}
