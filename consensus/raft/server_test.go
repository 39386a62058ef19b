package raft

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/greeting"
)

// noMistakes is the outer layer for the paper's model: there is one cluster, and no disk forgets.
type noMistakes struct{}

func (noMistakes) admitsAsLeader() bool                     { return true }
func (noMistakes) mayCampaign() bool                        { return true }
func (noMistakes) needsAllPreVotes() bool                   { return false }
func (noMistakes) mayBootstrap() bool                       { return true }
func (noMistakes) abstains(*message) bool                   { return false }
func (noMistakes) diskLoss() uint64                         { return 0 }
func (noMistakes) syncsFirstEntry() bool                    { return false }
func (noMistakes) leaseTimeout() time.Duration              { return testTimeout }
func (noMistakes) rejection() error                         { return nil }
func (noMistakes) firstMembers() *Membership                { return nil }
func (noMistakes) campaigned(uint64)                        {}
func (noMistakes) votingForSelf()                           {}
func (noMistakes) voted(*message)                           {}
func (noMistakes) rejectedPreVote(coterie.NodeID, *message) {}
func (noMistakes) followed(uint64, bool)                    {}
func (noMistakes) membersChanged()                          {}
func (noMistakes) membersCommitted()                        {}
func (noMistakes) label(kind) (modern bool, group uint64)   { return true, 0 }
func (noMistakes) envelope(b []byte) []byte {
	return append(b, make([]byte, greeting.EnvelopeBytes)...)
}

// stateOf returns the state of one of the voters a, b and c. Its log has entries of the given terms.
func stateOf(id coterie.NodeID, terms ...uint64) *state {
	cfg := Config{ID: id, Seed: 1, ElectionTimeout: testTimeout, Voters: map[coterie.NodeID]string{"a": "", "b": "", "c": ""}}
	s := newState(cfg.withDefaults(), new(directory))
	s.startClock(time.Unix(0, 0))
	s.endReplay()
	s.findSelf(true)
	for _, term := range terms {
		s.restoreTerm(term, "")
		s.appendOwn(consensus.Entry{Term: term, Command: []byte("x")})
	}
	return s
}

func serverOf(st *state) *server {
	s := new(server)
	s.assemble(st, noMistakes{}, 1, false)
	s.restore(0)
	s.becomeFollower(s.state.term, "")
	return s
}

// exchange carries the messages among the servers until none is left. The messages to other nodes are lost.
func exchange(t require.TestingT, servers ...*server) {
	for busy := true; busy; {
		busy = false
		for _, from := range servers {
			from.flush()
			for _, e := range from.state.out.Take().Send {
				i := slices.IndexFunc(servers, func(s *server) bool { return s.state.cfg.ID == e.To })
				if i < 0 {
					continue
				}
				busy = true
				var m message
				payload := e.Payload[greeting.EnvelopeBytes:]
				require.NoError(t, m.decode(payload))
				require.NoError(t, servers[i].check(from.state.cfg.ID, &m))
				if servers[i].compareTerms(from.state.cfg.ID, &m) {
					servers[i].step(from.state.cfg.ID, &m, payload)
				}
			}
		}
	}
}

// The inner layer is Raft by itself: it keeps State Machine Safety, and commits once all nodes are connected.
func TestServersAgreeWithoutTheOuterLayer(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		all := []*server{serverOf(stateOf("a")), serverOf(stateOf("b")), serverOf(stateOf("c"))}
		decided := map[uint64]uint64{} // the term of each committed index
		settle := func(reach ...*server) {
			exchange(t, reach...)
			for _, s := range all {
				for i := uint64(1); i <= s.state.committed; i++ {
					decided[i] = cmp.Or(decided[i], s.state.termAt(i))
					require.Equal(t, decided[i], s.state.termAt(i), "entry %d of %s", i, s.state.cfg.ID)
				}
			}
		}
		for range rapid.IntRange(1, 20).Draw(t, "steps") {
			first := rapid.IntRange(0, 2).Draw(t, "node")
			if all[first].lead != nil {
				all[first].propose(1, []byte("x"))
			} else {
				all[first].becomeCandidate(true)
			}
			settle(all[first], all[rapid.IntRange(0, 2).Draw(t, "peer")])
		}
		before := len(decided)
		for _, s := range slices.Concat(all, all) { // the first round equals the terms
			s.becomeCandidate(true)
			settle(all...)
		}
		require.Greater(t, len(decided), before)
	})
}
