package termination

import (
	"slices"

	"github.com/coterie-go/coterie"
)

// NewSafra returns a Node that passes a token around the sorted members. The token sums sent minus received work.
// The job has finished after a round with the sum 0 in which no node had received work since the previous round.
func NewSafra(cfg Config) (*Node, error) {
	return newNode(cfg, func(n *Node) algorithm {
		ring := slices.Sorted(slices.Values(cfg.Members))
		next := ring[(slices.Index(ring, cfg.ID)+1)%len(ring)]
		return &safra{Node: n, next: next, hasToken: n.isRoot(), black: n.isRoot()}
	})
}

type safra struct {
	*Node
	next     coterie.NodeID
	balance  uint64 // sent minus received, modulo 2^64
	sum      uint64 // the sum that the token carries
	black    bool   // work or a black token has arrived since the token last left
	hasToken bool
}

func (s *safra) sent(to coterie.NodeID, work []byte) {
	s.balance++
	s.send(to, kindCountedWork, 0, work)
}

func (s *safra) received(_ coterie.NodeID, kind byte, value uint64) bool {
	switch {
	case kind == kindCountedWork:
		s.balance--
	case (kind == kindWhiteToken || kind == kindBlackToken) && !s.hasToken:
		s.hasToken, s.sum = true, value
	default:
		return false
	}
	s.black = s.black || kind != kindWhiteToken
	return true
}

func (s *safra) passive() {
	if !s.hasToken {
		return
	}
	switch sum := s.sum + s.balance; {
	case s.isRoot() && !s.black && sum == 0:
		s.done = true
	case s.isRoot():
		s.send(s.next, kindWhiteToken, 0, nil)
	case s.black:
		s.send(s.next, kindBlackToken, sum, nil)
	default:
		s.send(s.next, kindWhiteToken, sum, nil)
	}
	s.hasToken, s.black = false, false
}
