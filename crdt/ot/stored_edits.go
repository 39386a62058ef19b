package ot

import "encoding/json"

// upgradeCommand makes Apply check and record sums. Release 3 has ignored them, and has applied edits that the check rejects.
// So the edits before this command replay without the check.
const upgradeCommand = string(rune(upgradedFormat)) + `"upgrade"`

// RulesFor is the method Rules of consensus.Upgrader if the machine is this Server itself. Otherwise it returns 0.
// So a state machine that embeds a Server, and has no Unwrap, gets no command that it does not expect.
func (s *Server) RulesFor(machine any) int {
	if machine != any(s) {
		return 0
	}
	return upgradedFormat
}

// Upgrade returns the command that makes Apply check Edit.BaseSum, or nil after that command.
// A node proposes it by itself once all members have been up at the same time.
// A state machine that wraps a Server gets this command if its method Unwrap returns the Server; see [coterie.StateMachine].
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

// uncheckedEdit is an Edit as release 3 read it.
type uncheckedEdit Edit

// UnmarshalJSON ignores "baseSum", whatever its value.
func (e *uncheckedEdit) UnmarshalJSON(data []byte) error {
	edit, _, err := unmarshalEdit[json.RawMessage](data)
	*e = uncheckedEdit(edit)
	return err
}
