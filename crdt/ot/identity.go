package ot

import (
	"fmt"
	"hash/crc32"
)

// sum returns the identity of a text, for Edit.BaseSum. It adds 1 because 0 means no sum, and the CRC of the empty text is 0.
//
// A random identity for each Server would not do. A Server that starts from an older snapshot would keep that identity,
// and still give the same revisions to other texts.
func sum(text []byte) uint64 { return uint64(crc32.ChecksumIEEE(text)) + 1 }

// checkBase rejects an edit that was made for another text than the text with the sum base. A missing sum passes.
func (e *Edit) checkBase(base uint64) error {
	if e.BaseSum == 0 || base == 0 || e.BaseSum == base {
		return nil
	}
	return fmt.Errorf("%w: edit %s is for another text: its baseSum is %d, and revision %d has %d here; load the whole text",
		ErrBehind, e.ID, e.BaseSum, e.Rev, base)
}

// upgradeCommand makes Apply check and record sums. Release 3 ignores them, so its replicas would apply a rejected edit.
const upgradeCommand = string(rune(upgradedFormat)) + `"upgrade"`

// RulesFor is the method Rules of consensus.Upgrader if the state machine of the node is this Server itself. Otherwise it returns 0.
// So a state machine that embeds a Server gets no command that it does not expect.
func (s *Server) RulesFor(machine any) int {
	if machine != any(s) {
		return 0
	}
	return upgradedFormat
}

// Upgrade returns the command that makes Apply check Edit.BaseSum, or nil after that command.
// A node proposes it by itself once all members run this release.
// A state machine that wraps a Server s needs a method Rules that returns s.RulesFor(s), and must pass this command to Apply.
func (s *Server) Upgrade() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.upgraded {
		return nil
	}
	return []byte(upgradeCommand)
}

func (s *Server) upgrade() {
	if s.upgraded {
		return
	}
	s.upgraded = true
	// A group may start from the backup of a lone Server, which has sums. Replicas of release 3 have dropped these sums.
	for i := range s.history {
		s.history[i].BaseSum = 0
	}
}
