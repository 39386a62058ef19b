package signed

import (
	"bytes"
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/keyring"
	"github.com/coterie-go/coterie/internal/wire"
)

// Introduction is the statement of a server about itself. The zero value means no statement.
type Introduction struct {
	ID       coterie.NodeID
	Replicas int    // the size of the group
	Group    string // the result of NameOf; empty from release 7
}

// NameOf returns the name by which a client tells a group from other groups.
func NameOf(g *keyring.Group) string { return hex.EncodeToString(g.Domain[:8]) }

// groupMark separates the ID from the Group, which travel as one string. Release 7 rejects a further field, and only compares IDs.
const groupMark = "\x00group "

// question asks a server for its Introduction. It has the form of a request with a false signature, which no client can mean.
var question = slices.Concat(
	[]byte{opNothing}, make([]byte, clientHeader-1), bytes.Repeat([]byte{0xff}, ed25519.SignatureSize))

// The first byte of a reply.
const (
	replyResult byte = iota
	replyError
	replyIntroduction
)

func (in Introduction) encode() []byte {
	name := string(in.ID)
	if in.Group != "" {
		name += groupMark + in.Group
	}
	return wire.AppendUvarint(wire.AppendString([]byte{replyIntroduction}, name), uint64(in.Replicas))
}

// readIntroduction reads the reply to the question.
func readIntroduction(reply []byte) (in Introduction, err error) {
	r := wire.NewReader(reply)
	switch r.Byte() {
	case replyError:
		return in, nil
	case replyIntroduction:
		id, group, _ := strings.Cut(r.String(), groupMark)
		in = Introduction{coterie.NodeID(id), r.Int(keyring.MaxReplicas), group}
		return in, r.Done()
	}
	return in, errors.New("the reply is not an introduction of a replica")
}

// directory holds a client's knowledge of its servers. The client's list may lack replicas, or name one replica twice, so the
// client counts by the introductions. It is safe for concurrent use.
type directory struct {
	listed int // the number of names in the ClientConfig

	mu      sync.Mutex
	servers []server
}

type server struct {
	Introduction
	met     bool // the server has answered the question once
	current bool // no request has failed since the last response, so the same process still serves the address
}

func (r *directory) isCurrent(i int) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.servers[i].current
}

func (r *directory) noteFailure(i int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.servers[i].current = false
}

// meet takes a response to the question. A server that replies with an error keeps its last introduction.
func (r *directory) meet(i int, in Introduction) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := &r.servers[i]
	if s.met, s.current = true, true; in.ID != "" {
		s.Introduction = in
	}
}

// census returns a copy of the current knowledge.
func (r *directory) census() census {
	r.mu.Lock()
	defer r.mu.Unlock()
	return census{r.listed, slices.Clone(r.servers)}
}

// census is the content of a directory at one moment.
type census struct {
	listed  int
	servers []server
}

// size returns the size of the group, if each server that was not met states the size unmet. The list is a lower bound. A larger
// size needs more servers than a complete list has faulty replicas, so that these replicas cannot stop the client.
func (c census) size(unmet int) int {
	sizes := make([]int, c.listed)
	for i, s := range c.servers {
		if sizes[i] = s.Replicas; !s.met {
			sizes[i] = unmet
		}
	}
	slices.Sort(sizes)
	return max(c.listed, sizes[c.listed-1-keyring.FaultyOf(c.listed)])
}

// faulty returns f.
func (c census) faulty() int { return keyring.FaultyOf(c.size(0)) }

// certain reports whether no further introduction can raise f.
func (c census) certain() bool { return keyring.FaultyOf(c.size(keyring.MaxReplicas)) == c.faulty() }

// confirmed reports whether a second replica has had its say, or no server is left to ask.
func (c census) confirmed() bool {
	return c.replicas(func(i int) bool { return c.servers[i].met }) > 1 || !slices.ContainsFunc(c.servers, func(s server) bool { return !s.met })
}

// replicas counts the different replicas among some servers. A server without an introduction counts as a replica of its own.
func (c census) replicas(among func(server int) bool) (count int) {
	seen := map[coterie.NodeID]bool{}
	for i, s := range c.servers {
		if among(i) && (s.ID == "" || !seen[s.ID]) {
			seen[s.ID] = true
			count++
		}
	}
	return count
}

// isForeign reports whether a server may belong to another group, which would execute the client's request too. If the servers
// name several groups, only the group of most replicas counts, and only with f+1 of them. So faulty replicas cannot stop the client.
func (c census) isForeign(server int) bool {
	votes := func(group string) int { return c.replicas(func(i int) bool { return c.servers[i].Group == group }) }
	own := c.servers[server].Group
	for _, other := range c.servers {
		if own != "" && other.Group != "" && other.Group != own && votes(own) <= max(c.faulty(), votes(other.Group)) {
			return true
		}
	}
	return false
}

// check returns an error if the servers can never give f+1 responses of different replicas.
func (c census) check() error {
	if reached := c.replicas(func(int) bool { return true }); reached <= c.faulty() {
		return fmt.Errorf("ClientConfig leads to %d of %d replicas, and a result needs %d; list each replica once",
			reached, c.size(0), c.faulty()+1)
	}
	return nil
}
