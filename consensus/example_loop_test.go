package consensus_test

import (
	"fmt"
	"io"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/transport/host"
)

// peer is a node whose loop is one's own: a Core, its journal, its snapshots, and the state machine.
type peer struct {
	id      coterie.NodeID
	core    *raft.Core
	journal host.MemoryJournal // wal.Open has one on disk
	files   *consensus.SnapshotFiles
	wake    time.Time

	state []byte // the state machine: the bytes of all commands
	index uint64 // of the last entry in state
}

func newPeer(id coterie.NodeID, voters map[coterie.NodeID]string) (*peer, error) {
	// The fixed seed makes the output repeatable. A real node needs a random one at each start.
	core, err := raft.NewCore(raft.Config{ID: id, Voters: voters, Seed: uint64(id[0]), TrailingEntries: -1})
	if err != nil {
		return nil, err
	}
	p := &peer{id: id, core: core, files: consensus.NewSnapshotFiles(id, new(host.MemorySnapshots))}
	return p, p.journal.Replay(core.Replay) // empty here: after a restart it has what the Core saved
}

// round performs what the core asks for, in the order that coterie.Ready demands, and returns the messages.
func (p *peer) round(now time.Time) (sent []coterie.Envelope, err error) {
	if !now.Before(p.wake) { // the first time too
		p.core.Tick(now)
	}
	ready := p.core.Ready()
	if err := p.journal.Append(ready.Save...); err != nil {
		return nil, err
	}
	if ready.Keep > 0 {
		if err := p.journal.Keep(ready.Keep); err != nil {
			return nil, err
		}
	}
	sent = append(sent, ready.Send...) // those that are Early could leave before Append; the Core uses the slice again
	p.wake = ready.Wake
	if p.wake.IsZero() {
		p.wake = now.Add(time.Hour)
	}
	for _, event := range ready.Events {
		if err := p.handle(now, event); err != nil {
			return nil, err
		}
	}
	return sent, nil
}

func (p *peer) handle(now time.Time, event any) error {
	switch e := event.(type) {
	case consensus.Committed:
		for i, entry := range e.Entries {
			p.index = e.Index + uint64(i)
			if !entry.Internal {
				p.state = append(p.state, entry.Command...)
			}
		}
		p.core.Applied(now, p.index)
		return p.snapshot(now)
	case consensus.Installed:
		p.index = e.Index
		fmt.Printf("%s: restored from a snapshot\n", p.id)
		return p.files.Load(e, func(r io.Reader) (err error) { p.state, err = io.ReadAll(r); return err })
	}
	answer, err := p.files.Handle(event) // chunks of snapshots
	if answer != nil {
		answer(now, p.core)
	}
	return err
}

// snapshot writes one after each ten entries, so that the log stays short.
func (p *peer) snapshot(now time.Time) error {
	if p.index%10 != 0 {
		return nil
	}
	snapshot, err := p.files.Save(p.index, func(w io.Writer) error { _, err := w.Write(p.state); return err })
	if err == nil {
		p.core.Compact(now, p.index, snapshot)
	}
	return err
}

// A loop of one's own: three Cores, their journals, messages and snapshots, in virtual time. Use a Driver unless the loop
// must be yours. The third node is cut off until the others have forgotten the log that it lacks.
func Example_loop() {
	voters := map[coterie.NodeID]string{"a": "", "b": "", "c": ""}
	peers := map[coterie.NodeID]*peer{}
	for id := range voters {
		p, err := newPeer(id, voters)
		if err != nil {
			fmt.Println(err)
			return
		}
		defer p.files.Close()
		peers[id] = p
	}
	now := time.Unix(0, 0)
	for step := range 2000 {
		now = now.Add(10 * time.Millisecond)
		cut := step >= 500 && step < 1800 // the bootstrap needs all nodes
		if p := peers["a"]; step%20 == 0 && cut {
			p.core.Propose(now, uint64(step+1), []byte("x")) // Rejected where another node leads
		} else if p := peers["b"]; step%20 == 1 && cut {
			p.core.Propose(now, uint64(step+1), []byte("x"))
		}
		for _, id := range []coterie.NodeID{"a", "b", "c"} {
			sent, err := peers[id].round(now)
			if err != nil {
				fmt.Println(err)
				return
			}
			for _, m := range sent {
				if m.To != id && cut && (id == "c" || m.To == "c") {
					continue
				}
				if err := peers[m.To].core.Step(now, id, m.Payload); err != nil {
					fmt.Println(err)
				}
			}
		}
	}
	fmt.Println(string(peers["a"].state) == string(peers["c"].state), len(peers["c"].state) > 20)
	// Output:
	// c: restored from a snapshot
	// true true
}
