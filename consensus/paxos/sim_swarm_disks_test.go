package paxos

import (
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/sim"
)

// This file has the swarm's lost disks, and the documented bounds on them.

// machine is the swarm's knowledge of one node, across its disks.
type machine struct {
	voters   []coterie.NodeID // Config.Voters; nil for a node with Config.Join
	backup   *backup          // the newest copy of its disk; may be nil
	restored *backup          // the copy that replaced its last lost disk; nil after a wipe
	unaware  bool             // it has lost a disk, and has not saved yet that it must not vote
	excused  *Core            // the last incarnation that was unaware
	marks    uint64           // the Metrics.DiskLosses of that incarnation while it was unaware
	deceiver []greeting.Tag   // the incarnations that have run unaware on a copy

	proofs map[greeting.ID]uint64 // the newest proof of each of its disks
}

type backup struct {
	disk      sim.DiskCopy
	directory greeting.Directory
	slot      uint64 // the copy has all slots through this one
}

func (s *swarm) machine(id coterie.NodeID) *machine {
	if s.machines[id] == nil {
		s.machines[id] = &machine{proofs: map[greeting.ID]uint64{}}
		if slices.Contains(s.initialMembers, id) {
			s.machines[id].voters = s.initialMembers
		}
	}
	return s.machines[id]
}

func (m *machine) configure(cfg *Config) {
	cfg.Join = m.voters == nil
	if !cfg.Join {
		cfg.Voters = map[coterie.NodeID]string{}
		for _, id := range m.voters {
			cfg.Voters[id] = ""
		}
	}
}

// savedDirectory returns the newest durable identity of a node.
func (s *simCluster) savedDirectory(id coterie.NodeID) directory {
	for _, record := range slices.Backward(s.Records(id)) {
		var m message
		if kind(record[1]) == kindDirectory && m.decode(record, Ballot{}) == nil {
			return *m.directory
		}
	}
	return directory{}
}

// checkDisk fails the run if a node takes its healthy disk for lost.
func (s *swarm) checkDisk(c *Core) {
	id := c.state.cfg.ID
	m := s.machines[id]
	if m.repeatsProof(c) && c.state.metrics.DiskLosses > 0 && !c.state.member() {
		m.excused = c
		m.marks = c.state.metrics.DiskLosses
	}
	if !m.unaware {
		if c.state.metrics.DiskLosses > 0 && (c != m.excused || c.state.metrics.DiskLosses > m.marks) {
			s.Broken("the healthy disk of %s is marked as lost: %s", id, s.describe())
		}
		return
	}
	m.excused = c
	m.marks = c.state.metrics.DiskLosses
	if tag := c.admission.directory.Tag(); m.restored != nil && !c.admission.abstains() && !slices.Contains(m.deceiver, tag) {
		m.deceiver = append(m.deceiver, tag)
	}
	saved := s.savedDirectory(id)
	m.unaware = !saved.unsure && (m.restored != nil || saved.Starts == 0)
}

// repeatsProof notes the proof of a node, and reports whether an earlier disk had the same proof.
// A peer that knows the earlier disk cannot tell which is the newer one; see Unsure.
func (m *machine) repeatsProof(c *Core) bool {
	current, proof := c.admission.directory.Disk, c.admission.peers.Proved()
	if proof == 0 {
		return false
	}
	m.proofs[current] = proof
	for disk, earlier := range m.proofs {
		if disk != current && earlier == proof {
			return true
		}
	}
	return false
}

// copyDisk copies the disk of a node and restarts the node, because no peer recognises a copy from the last run.
func (s *swarm) copyDisk() {
	id := s.AnyID()
	m := s.machines[id]
	if f := s.savedDirectory(id); s.Up(id) && !m.unaware && f.Group != 0 {
		m.backup = &backup{disk: s.CopyDisk(id), directory: f.Directory, slot: s.nodes[id].core.state.base.slot}
		s.CrashFor(id, 0)
	}
}

// loseDisk wipes a node or restores an older copy. Often the node then reaches only the nodes that have never met it.
func (s *swarm) loseDisk() {
	id := s.AnyID()
	strangers := slices.DeleteFunc(slices.Clone(s.IDs), func(other coterie.NodeID) bool {
		return other == id || s.knownAt(other, id).Disk != 0
	})
	if !s.tolerates(id) {
		return
	}
	if s.Rand.IntN(3) > 0 {
		s.replaceDisk(id)
		return
	}
	s.split(strangers...) // they miss the last writes of the disk
	s.After(s.upTo(1), func() {
		if s.stormy() && s.tolerates(id) {
			s.replaceDisk(id)
			s.split(append(strangers, id)...)
		}
	})
}

func (s *swarm) replaceDisk(id coterie.NodeID) {
	s.losses++
	if slices.Contains(s.apart, id) && s.history.newest().has(s.apart[0]) && s.history.newest().has(s.apart[1]) {
		s.apart = nil
	}
	m := s.machines[id]
	if !s.mayRestore(id) || s.Rand.IntN(3) == 0 {
		s.wipe(id)
		return
	}
	restored := m.backup
	m.backup = nil
	m.restored = restored
	s.restartOn(id, restored.disk)
	// The witnesses may have lost their own disks, or have removed the node. The manual then demands a wipe.
	s.After(8*s.cfg.ElectionTimeout, func() {
		if m.unaware && m.restored == restored {
			s.wipe(id)
		}
	})
}

// wipe restarts a node on an empty disk: with Join, with the initial voters, or with the current members.
func (s *swarm) wipe(id coterie.NodeID) {
	m := s.machines[id]
	m.restored = nil
	m.voters = pick(s.Rand, nil, nil, s.initialMembers, s.furthest().state.memberIDs())
	// A quorum of empty initial voters cannot be told from a new cluster.
	empty := slices.DeleteFunc(slices.Clone(m.voters), func(other coterie.NodeID) bool {
		return other != id && (s.machines[other].voters == nil || s.savedDirectory(other).Group != 0)
	})
	if !slices.Contains(m.voters, id) || isQuorum(s.quorumsOf(membersOf(m.voters...)).quorums.Read(), empty) {
		m.voters = nil
	}
	s.restartOn(id, sim.DiskCopy{})
}

func (s *swarm) restartOn(id coterie.NodeID, disk sim.DiskCopy) {
	s.Crash(id)
	s.RestoreDisk(id, disk)
	s.machines[id].unaware = true
	s.Restart(id)
}

// mayRestore reports whether a peer can recognise the backup of a node. A sole member asks no peer.
func (s *swarm) mayRestore(id coterie.NodeID) bool {
	b := s.machines[id].backup
	alone := func(conf *configuration) bool { return conf.worksWith([]coterie.NodeID{id}) }
	if b == nil || slices.ContainsFunc(s.history.since(b.slot), alone) {
		return false
	}
	return slices.ContainsFunc(s.IDs, func(other coterie.NodeID) bool { return b.precedes(s.knownAt(other, id)) })
}

func (b *backup) precedes(known greeting.Directory) bool {
	return known.Disk != 0 && (known.Disk != b.directory.Disk || known.Starts > b.directory.Starts)
}

// knownAt returns the disk of a node as an observer knows it.
func (s *swarm) knownAt(observer, id coterie.NodeID) greeting.Directory {
	if c := s.nodes[observer].core; c.state.booted() {
		return c.admission.peers.Known(id)
	}
	return greeting.Directory{}
}

// deceives reports whether a message comes from an older copy that its receiver cannot recognise. No protocol survives that.
func (s *swarm) deceives(from, to coterie.NodeID, payload []byte) bool {
	_, tag := greeting.Unwrap(payload)
	m := s.machines[from]
	if !slices.Contains(m.deceiver, tag) {
		return false
	}
	known := s.knownAt(to, from)
	return known.Disk == 0 || slices.Contains(m.deceiver, known.Tag()) || !m.unaware
}

// tolerates reports whether each configuration that may still decide has its quorums without the victim and the other lost disks.
func (s *swarm) tolerates(victim coterie.NodeID) bool {
	healthy := slices.DeleteFunc(slices.Clone(s.IDs), func(id coterie.NodeID) bool { return id == victim || !s.isHealthy(id) })
	for value, last := range s.proposals {
		r := wire.NewReader([]byte(value))
		if last >= uint64(len(s.decided)) && !s.quorumsOf(readMembers(&r)).worksWith(healthy) {
			return false
		}
	}
	for _, conf := range slices.Backward(s.history) {
		if !conf.worksWith(healthy) {
			return false
		}
		knowing := slices.DeleteFunc(slices.Clone(s.IDs), func(id coterie.NodeID) bool { return s.nodes[id].emitted+1 < conf.from })
		if isQuorum(conf.accepts, knowing) {
			break // Reconfigure returns at this point, and the previous members may go
		}
	}
	return true
}

// isHealthy reports whether a node votes, also after a crash.
func (s *swarm) isHealthy(id coterie.NodeID) bool {
	f := s.savedDirectory(id)
	return !s.machines[id].unaware && !f.unsure && f.Starts > 0
}

func (s *swarm) quorumsOf(members []Member) *configuration {
	slices.SortFunc(members, compareMembers)
	conf, err := newConfiguration(0, members, s.cfg.withDefaults().Quorums)
	if err != nil {
		panic(err)
	}
	return conf
}

func (s *swarm) noteConfigurations(c *Core) {
	for _, conf := range c.state.confs {
		if conf.from > s.history.newest().from {
			s.history = append(s.history, conf)
		}
	}
	if c.state.lead != nil && c.state.lead.change != nil {
		value := string(c.state.lead.change.value)
		s.proposals[value] = max(s.proposals[value], c.state.lead.next)
	}
}
