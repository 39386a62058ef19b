// Command explore finds the bug of a lock that looks right. It visits every order of messages of three nodes, prints the
// shortest run in which two nodes hold the lock, and writes it as a diagram. Then it explores the repaired lock completely.
//
//	go run ./examples/explore
//
// Copy main.go for how a model is written.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/sim/explore"
)

const about = "Explores every run of a lock by majority vote, finds its bug, and shows that the repaired lock is right."

func main() {
	file := flag.String("diagram", tempPath("explore.html"), "where to write the diagram")
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	flag.Parse()
	if err := run(*file); err != nil {
		fmt.Fprintln(os.Stderr, "explore:", err)
		os.Exit(1)
	}
}

// tempPath returns a path in the directory for temporary files. It is in a private directory if another user has taken the name.
func tempPath(name string) string {
	dir, now := os.TempDir(), time.Now()
	if err := os.Chtimes(filepath.Join(dir, name), now, now); os.IsPermission(err) { // only the owner may set the times
		if private, err := os.MkdirTemp("", "coterie-"); err == nil {
			dir = private
		}
	}
	return filepath.Join(dir, name)
}

var nodes = []coterie.NodeID{"a", "b", "c"}

// voter is a node of a lock by majority vote: a node that has two of the three votes holds the lock. A vote is given back
// when its holder leaves.
type voter struct {
	coterie.Outbox
	id       coterie.NodeID
	repaired bool

	vote  coterie.NodeID // the node that has this node's vote
	votes int            // the votes for this node
}

func (v *voter) Replay([]byte) error  { return nil }
func (v *voter) Tick(time.Time)       {}
func (v *voter) Ready() coterie.Ready { return v.Take() }
func (v *voter) holds() bool          { return v.votes >= 2 }

func (v *voter) tell(word string) {
	for _, id := range nodes {
		if id != v.id {
			v.Send(id, []byte(word))
		}
	}
}

// Step takes a message of another node.
func (v *voter) Step(_ time.Time, from coterie.NodeID, payload []byte) error {
	switch string(payload) {
	case "ask":
		if v.vote == "" {
			v.vote = from
			v.Send(from, []byte("vote"))
		}
	case "vote":
		if v.votes > 0 {
			v.votes++
		}
	case "left":
		// The bug: the vote may belong to a node other than the node that left.
		if !v.repaired || v.vote == from {
			v.vote = ""
		}
	default:
		return errors.New("unknown message")
	}
	return nil
}

func enter(_ time.Time, core coterie.Core) bool {
	v := core.(*voter)
	if v.vote != "" {
		return false
	}
	v.vote, v.votes = v.id, 1
	v.tell("ask")
	return true
}

func leave(_ time.Time, core coterie.Core) bool {
	v := core.(*voter)
	if !v.holds() {
		return false
	}
	v.vote, v.votes = "", 0
	v.tell("left")
	return true
}

// model lets each node enter and leave once.
func model(repaired bool) explore.Model[bool] {
	m := explore.Model[bool]{
		Nodes: nodes,
		New:   func(id coterie.NodeID, _ uint64) coterie.Core { return &voter{id: id, repaired: repaired} },
		View:  func(core coterie.Core, _ bool, _ []any) bool { return core.(*voter).holds() },
		Always: func(holds []bool) error {
			if holds[0] && holds[1] || holds[0] && holds[2] || holds[1] && holds[2] {
				return errors.New("two nodes hold the lock")
			}
			return nil
		},
	}
	for _, id := range nodes {
		m.Calls = append(m.Calls, explore.Call{Node: id, Name: "enter", Do: enter}, explore.Call{Node: id, Name: "leave", Do: leave})
	}
	return m
}
