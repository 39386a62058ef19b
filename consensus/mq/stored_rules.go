package mq

import "github.com/coterie-go/coterie/consensus"

// A log must replay by the rules under which it was written. So each set of rules stays, and a command in the log switches to the next.

// The versions of the rules of Apply. A store begins with firstRules, which releases 1 and 2 have. Under these rules each response,
// also the text of an error, must stay as it is: sessions store answers, and Byzantine groups compare them.
const (
	firstRules  = 1
	secondRules = 2 // release 3
	thirdRules  = 3 // a message is hidden at the end of its TTL, also behind a gap
)

var _ consensus.Upgrader = (*Store)(nil)

// Rules returns the number of the newest rules of Apply: see [consensus.Upgrader], and "Upgrades" in the package comment.
func (s *Store) Rules() int {
	s.supervised.Store(true)
	return thirdRules
}

// Upgrade returns the command that switches the newest rules on, or nil if they are on: see [consensus.Upgrader].
//
// In a store with the first rules, which is a new store or a store of release 1 or 2, these rules wait for the command:
//   - The calls for operators work, such as [Client.List].
//   - [Config].MaxBytes includes the indexes and the last error of a message in a queue. A full store has a reserve for pipelines.
//   - A batch that can never fit is also coterie.ErrTooLarge, and [Process] treats it as a failure.
//   - Messages that have had half of [Queue].MaxTimeouts go out a few at a time, and alone before their last timeout.
//   - One pause between two log entries brings a deletion by TTL, MaxAge or Lifetime at most 25 hours nearer.
//   - A log that is deleted and declared again continues after its old positions.
//   - A group without a position gets a [*TruncatedError] if retention removes a record that is newer than the group.
//   - The default dead-letter queue of a queue with a Lifetime is deleted once that queue has ended and no dead letter is left.
//
// One rule also waits in a store of release 3: a message is hidden at the end of its TTL, even after a pause of over 25 hours.
func (s *Store) Upgrade() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state.rules == thirdRules {
		return nil
	}
	return (&request{verb: verbThirdRules}).encode()
}

// SkipFirstRules makes a new Store begin with the rules that follow releases 1 and 2. It is for a state machine that wraps the
// Store, and whose logs have never had the first rules. Every replica must call it before its first entry, at each start. The
// rules of later releases still come through the log.
func (s *Store) SkipFirstRules() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.state.rules = secondRules
}

func (g *globals) upgraded() bool { return g.rules >= secondRules }

// knows returns an error for a verb that the current rules lack.
func (s *state) knows(v verb) error {
	if v != verbUpgrade && v != verbThirdRules && v.format() > s.rules {
		return errNotUpgraded
	}
	return nil
}

// upgrade switches rules on, together with all earlier rules.
func (s *state) upgrade(rules byte) {
	before := s.rules
	s.rules = max(before, rules)
	if before >= secondRules {
		return
	}
	s.noteExcess()
	for _, r := range s.resources {
		if g, ok := r.(*group); ok {
			g.begin()
		}
	}
}
