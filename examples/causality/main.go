// Causality shows which orders each kind of clock can detect. Three simulated nodes with different wall clocks exchange
// messages. They stamp every event by wall clock, Lamport clock, vector clock and hybrid clock. A table then compares
// the order of all pairs of events under each clock with the true happened-before order. The run is also written as a
// log for ShiViz and as an HTML space-time diagram.
//
//	go run ./examples/causality [-seed 1] [-out directory]
//	go run ./examples/causality -ntp host:123    asks a real time server instead
package main

import (
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
)

const about = "Compares wall clocks, Lamport clocks, vector clocks and hybrid clocks on one simulated run, and draws the run."

func main() {
	seed := flag.Uint64("seed", 1, "the random seed of the run; not 0")
	out := flag.String("out", tempPath("coterie-causality"), "directory for the diagrams")
	server := flag.String("ntp", "", "host:port of an NTP server to ask instead")
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	flag.Parse()
	var text strings.Builder
	var err error
	if *server != "" {
		err = askNTP(&text, *server, headway)
	} else {
		err = run(&text, *seed, *out)
	}
	fmt.Print(text.String())
	if err != nil {
		fmt.Fprintln(os.Stderr, "causality:", err)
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

// event is an event at a node, stamped by every kind of clock.
type event struct {
	id     clock.Dot // which event of which node
	cause  clock.Dot // a receipt's sending; zero for others
	what   string
	wall   time.Time // the node's own wall clock, skewed
	truth  time.Time // the simulator's time, which no node knows
	scalar clock.Timestamp
	vector clock.Vector
	hybrid clock.Timestamp
}

// String names the event, as traces show it.
func (e event) String() string {
	return fmt.Sprintf("%v %s lamport=%d %v", e.id, e.what, e.scalar.Time, e.vector)
}

// node sends messages to random peers at random times and stamps every sending and every receipt. It is a
// coterie.Core.
type node struct {
	id     coterie.NodeID
	peers  []coterie.NodeID
	wall   func() time.Time
	random *rand.Rand
	out    coterie.Outbox
	next   time.Time
	left   int // sendings to come

	scalar clock.Lamport
	vector clock.Vector
	hybrid *clock.HLC
	seq    uint64
}

func newNode(id coterie.NodeID, peers []coterie.NodeID, wall func() time.Time, seed uint64, sendings int) (*node, error) {
	hybrid, err := clock.NewHLC(clock.HLCConfig{Node: id, Now: wall})
	if err != nil {
		return nil, err
	}
	return &node{id: id, peers: peers, wall: wall, random: rand.New(rand.NewPCG(seed, uint64(id[0]))), left: sendings, hybrid: hybrid}, nil
}

// stamp emits an event with the clock readings after it.
func (n *node) stamp(now time.Time, what string, cause clock.Dot, scalar uint64, hybrid clock.Timestamp) event {
	n.seq++
	n.vector.Tick(n.id)
	e := event{id: clock.Dot{Node: n.id, Seq: n.seq}, cause: cause, what: what, wall: n.wall(), truth: now,
		scalar: clock.Timestamp{Time: scalar, Node: n.id}, vector: n.vector.Clone(), hybrid: hybrid}
	n.out.Emit(e)
	return e
}

// Tick sends a message when the next sending is due.
func (n *node) Tick(now time.Time) {
	if n.next.IsZero() || now.Before(n.next) || n.left == 0 {
		n.plan(now)
		return
	}
	n.left--
	to := n.peers[n.random.IntN(len(n.peers))]
	e := n.stamp(now, "sends to "+string(to), clock.Dot{}, n.scalar.Tick(), n.hybrid.Now())
	n.out.Send(to, encode(e))
	n.plan(now)
}

// plan chooses the time of the next sending, unless one is planned.
func (n *node) plan(now time.Time) {
	if !n.next.After(now) {
		n.next = now.Add(time.Duration(1+n.random.IntN(8)) * time.Millisecond)
	}
}

// Step receives a message. Each clock merges the received time and counts the receipt as an event.
func (n *node) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	sent, err := decode(payload)
	if err != nil {
		return err
	}
	// The two clocks that can return an error come first. A rejected message then changes at most the clock
	// that accepted it.
	hybrid, err := n.hybrid.Update(sent.hybrid)
	if err != nil {
		return err
	}
	scalar, err := n.scalar.Witness(sent.scalar.Time)
	if err != nil {
		return err
	}
	n.vector.Merge(sent.vector) // stamp ticks
	n.stamp(now, "hears from "+string(from), sent.id, scalar, hybrid)
	return nil
}

// Replay returns an error, because the node saves nothing.
func (*node) Replay([]byte) error { return fmt.Errorf("a record that was never saved") }

// Ready ends a batch.
func (n *node) Ready() coterie.Ready {
	if n.left > 0 {
		n.out.Wake(n.next)
	}
	return n.out.Take()
}

// Describe returns a short description of a message.
func (*node) Describe(payload []byte) string {
	e, err := decode(payload)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%v lamport=%d %v", e.id, e.scalar.Time, e.vector)
}

// stamps is the fixed part of a message. The name of the sender and its vector follow.
type stamps struct {
	Seq, Scalar, Hybrid uint64
	NameLength          uint8
}

func encode(e event) []byte {
	b, _ := binary.Append(nil, binary.BigEndian, stamps{e.id.Seq, e.scalar.Time, e.hybrid.Time, uint8(len(e.id.Node))})
	b, _ = e.vector.AppendBinary(append(b, e.id.Node...))
	return b
}

func decode(payload []byte) (e event, err error) {
	var s stamps
	n, err := binary.Decode(payload, binary.BigEndian, &s)
	end := n + int(s.NameLength)
	if err != nil || end > len(payload) {
		return e, io.ErrUnexpectedEOF
	}
	e.id = clock.Dot{Node: coterie.NodeID(payload[n:end]), Seq: s.Seq}
	e.scalar = clock.Timestamp{Time: s.Scalar, Node: e.id.Node}
	e.hybrid = clock.Timestamp{Time: s.Hybrid, Node: e.id.Node}
	return e, e.vector.UnmarshalBinary(payload[end:])
}
