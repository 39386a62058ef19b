package paxos

import (
	"fmt"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/wire"
)

// memberSettings holds the settings that the members compare in their greetings, and the limits that follow from them.
// No limit is larger than this node's own setting.
type memberSettings struct {
	own           []greeting.Setting // fields that must be equal, limits of which the least counts, and the state machine's settings
	rules         replica.Upgrade    // the versions of the state machine's rules
	ownMaxCommand int                // this node's Config.MaxCommandBytes
	maxCommand    int                // the least Config.MaxCommandBytes of the members
	leaseTime     time.Duration      // the least Config.ElectionTimeout of the members; 0 until each member has reported it
}

func newMemberSettings(cfg *Config) memberSettings {
	own := []greeting.Setting{
		greeting.Equal("Alpha", cfg.Alpha), greeting.Least("ElectionTimeout", cfg.ElectionTimeout),
		greeting.Least("MaxCommandBytes", cfg.MaxCommandBytes),
	}
	if cfg.driven {
		own = append(own, replica.Current)
	}
	return memberSettings{
		own: append(own, replica.Shared(cfg.StateMachine)...), rules: replica.RulesOf(cfg.StateMachine),
		ownMaxCommand: cfg.MaxCommandBytes, maxCommand: cfg.MaxCommandBytes,
	}
}

// measure finds the least limits of all members.
func (s *memberSettings) measure(peers *greeting.Gate, members []coterie.NodeID) {
	s.maxCommand = s.ownMaxCommand
	s.leaseTime = 0
	if least := peers.Least("MaxCommandBytes"); least > 0 {
		s.maxCommand = int(least)
	}
	for _, id := range members {
		// The true member may have a shorter time-out, and could elect another leader while the lease lasts.
		// Reads from that lease would be stale.
		if peers.Refusal(id) != nil {
			return // another node has answered under its name
		}
	}
	// A member that has sent no handshake may have a shorter time-out. It could elect another leader while the lease lasts.
	// Reads from that lease would be stale.
	if peers.All(greeting.Version) {
		s.leaseTime = time.Duration(peers.Least("ElectionTimeout"))
	}
}

// tooLarge reports whether some member would refuse the command.
func (s *memberSettings) tooLarge(command []byte) bool {
	return len(command) > s.maxCommand && consensus.CommandBytes(command) > s.maxCommand
}

func (s *memberSettings) errTooLarge(command []byte) error {
	return fmt.Errorf("%w: %d bytes, Config.MaxCommandBytes is %d", ErrTooLarge, consensus.CommandBytes(command), s.maxCommand)
}

// checkAlpha compares a stored Alpha with the Config. 0 is none.
//
// Suppose that slot 5 holds new members, and a node restarts with Alpha 8 in the place of 4. It lets the old members decide on
// slot 9, while the other nodes let the new members decide. The slot could get two values.
func (cfg Config) checkAlpha(stored uint64) error {
	if stored != 0 && stored != uint64(cfg.Alpha) {
		return fmt.Errorf("paxos: Config.Alpha is %d, but %d in this cluster: restore the previous value", cfg.Alpha, stored)
	}
	return nil
}

// quorumPrint identifies the quorums that Config.Quorums gives for some members.
type quorumPrint struct {
	members []Member
	sum     uint64
}

// print returns a checksum of the sets that are quorums. Two ways to write one system have the same print.
func (c *configuration) print() quorumPrint {
	if c.sum != 0 || len(c.members) == 0 {
		return quorumPrint{c.members, c.sum}
	}
	ids := make([]coterie.NodeID, len(c.members))
	for i, m := range c.members {
		ids[i] = m.ID
	}
	c.sum = greeting.QuorumChecksum(c.quorums.Read(), c.quorums.Write(), ids)
	return quorumPrint{c.members, c.sum}
}

// setting is named after the members, so that only nodes with the same members compare it.
func (p quorumPrint) setting() greeting.Setting {
	var names []byte
	for _, m := range p.members {
		names = wire.AppendString(names, m.ID)
	}
	return greeting.Equal(fmt.Sprintf("the checksum of Quorums for %d members (%x)", len(p.members), xxhash.Sum64(names)), p.sum)
}

// checkQuorums compares a stored print with the Config.
//
// Suppose that two of five nodes choose x, and the cluster restarts with majorities. The other three complete phase 1 without x.
func (cfg Config) checkQuorums(stored quorumPrint) error {
	conf, err := newConfiguration(0, stored.members, cfg.Quorums)
	if err != nil {
		return fmt.Errorf("paxos: Config.Quorums for the members %v: %w", stored.members, err)
	}
	if conf.print().sum != stored.sum {
		return fmt.Errorf("paxos: Config.Quorums has changed for the members %v, which could lose chosen values: "+
			"restore the previous quorums for these members", stored.members)
	}
	return nil
}
