package greeting

// standing is the part of a greeting that a Gate adds. It travels as a limit, which nodes of release 2 pass over.
type standing struct {
	gated   bool   // the node has a Gate, and reads envelopes
	lost    bool   // it has saved that its disk does not count
	settled bool   // it knows that all members have a Gate
	proved  uint64 // the position at which its last loss ended; 0 if there was none
}

const standingName = "coterie.gate"

// The low bits of the limit. The position is in the others.
const (
	standingLost = 1 << iota
	standingSettled
	standingBits = iota
)

func (s standing) setting() Setting {
	limit := s.proved << standingBits
	if s.lost {
		limit |= standingLost
	}
	if s.settled {
		limit |= standingSettled
	}
	return Setting{Name: standingName, Limit: limit}
}

func standingOf(g *Greeting) standing {
	s, ok := find(g.Settings, standingName)
	return standing{gated: ok, lost: s.Limit&standingLost != 0, settled: s.Limit&standingSettled != 0, proved: s.Limit >> standingBits}
}
