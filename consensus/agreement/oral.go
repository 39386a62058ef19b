package agreement

import (
	"slices"

	"github.com/coterie-go/coterie/internal/valid"
)

// OM is one general of the oral messages algorithm OM(m). Each lieutenant tells the others each value that it has heard, for m
// rounds. It then decides by majorities of majorities. It is not safe for concurrent use.
type OM struct {
	rounds
	heard map[string][]byte // by path
}

// NewOM returns one general. It needs more than 3m nodes. It rejects m > 3 and more than 16 nodes, because its messages grow
// exponentially. The error names the wrong fields.
func NewOM(cfg Config) (*OM, error) {
	const maxFaulty, maxNodes = 3, 16
	c := &OM{heard: map[string][]byte{}}
	var err error
	c.rounds, err = newRounds(cfg, 3, c)
	v := valid.New("agreement: Config.", err)
	v.Require(cfg.Faulty <= maxFaulty, "Faulty %d is over %d: the messages of OM grow exponentially; use DolevStrong",
		cfg.Faulty, maxFaulty)
	v.Require(len(cfg.Nodes) <= maxNodes, "Nodes has %d nodes, over %d for OM", len(cfg.Nodes), maxNodes)
	if err := v.Err(); err != nil {
		return nil, err
	}
	return c, nil
}

func (c *OM) take(m relayed) bool {
	_, known := c.heard[string(m.path)]
	if !known {
		c.heard[string(m.path)] = m.value
	}
	return !known
}

// sign returns nothing: an oral message has no signature.
func (c *OM) sign([]byte) []byte { return nil }

func (c *OM) choose() []byte { return c.majority([]byte{c.sender}) }

// majority returns the result of the run of OM whose commander is the last node of the path.
func (c *OM) majority(path []byte) []byte {
	direct, known := c.heard[string(path)]
	if !known {
		direct = c.cfg.Default
	}
	if len(path) > c.cfg.Faulty || c.me == c.sender {
		return direct
	}
	count := map[string]int{string(direct): 1}
	for node := range byte(len(c.nodes)) {
		if node != c.me && !slices.Contains(path, node) {
			count[string(c.majority(append(slices.Clip(path), node)))]++
		}
	}
	for value, votes := range count {
		if 2*votes > len(c.nodes)-len(path) {
			return []byte(value)
		}
	}
	return c.cfg.Default
}
