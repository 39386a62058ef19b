package consensus_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
)

const (
	resetRules  = 2 // these rules add the command "reset"
	newestRules = resetRules
)

// counter is the second version of a state machine. The first version had only the command "add".
type counter struct {
	Count   int
	RulesOn byte // part of the state, so that a snapshot keeps the switch; 0 before the first switch
}

func (c *counter) Rules() int { return newestRules }

func (c *counter) Upgrade() []byte {
	if c.RulesOn == newestRules {
		return nil
	}
	return fmt.Appendf(nil, "rules %d", newestRules)
}

// CheckCommand keeps clients from sending the switch. Raft does not check the command of Upgrade.
func (c *counter) CheckCommand(command []byte) error {
	if bytes.HasPrefix(command, []byte("rules")) {
		return errors.New("counter: only the cluster switches rules on")
	}
	return nil
}

func (c *counter) Apply(e coterie.Entry) []byte {
	command := string(e.Command)
	var rules byte
	if _, err := fmt.Sscanf(command, "rules %d", &rules); err == nil {
		if rules > newestRules {
			panic(&coterie.FormatError{What: "counter command", Got: rules, Max: newestRules}) // stops only this replica
		}
		c.RulesOn = max(c.RulesOn, rules)
		return nil
	}
	switch {
	case command == "add":
		c.Count++
	case command == "reset" && c.RulesOn >= resetRules:
		c.Count = 0
	default: // before the switch, "reset" has the same result as in the first version
		return []byte("unknown command")
	}
	return fmt.Append(nil, c.Count)
}

func (c *counter) Query(query []byte) ([]byte, error) {
	if string(query) == "can reset" {
		return fmt.Append(nil, c.RulesOn >= resetRules), nil
	}
	return fmt.Append(nil, c.Count), nil
}

func (c *counter) Snapshot() (func(io.Writer) error, error) {
	frozen := *c
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(frozen) }, nil
}

func (c *counter) Restore(r io.Reader) error {
	*c = counter{}
	if err := json.NewDecoder(r).Decode(c); err != nil {
		return err
	}
	if c.RulesOn > newestRules {
		return &coterie.FormatError{What: "counter snapshot", Got: c.RulesOn, Max: newestRules}
	}
	return nil
}

// A new version of a state machine adds a command. The cluster switches it on when all members run that version.
func ExampleUpgrader() {
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		log.Panic(err)
	}
	defer os.RemoveAll(dir)
	node, err := raft.Start(raft.Config{
		ID: "a", Voters: map[coterie.NodeID]string{"a": "127.0.0.1:0"}, Dir: dir, StateMachine: new(counter),
	})
	if err != nil {
		log.Panic(err)
	}
	defer node.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	proposer := consensus.NewProposer(node)

	for range time.Tick(10 * time.Millisecond) { // a service would hide the new feature meanwhile
		on, err := proposer.Read(ctx, []byte("can reset"))
		if err != nil {
			log.Panic(err)
		}
		if string(on) == "true" {
			break
		}
	}
	for _, command := range []string{"add", "reset"} {
		count, err := proposer.Propose(ctx, []byte(command))
		fmt.Println(command, string(count), err)
	}
	// Output:
	// add 1 <nil>
	// reset 0 <nil>
}
