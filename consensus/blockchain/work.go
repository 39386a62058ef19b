package blockchain

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
	"math/bits"
	"math/rand/v2"
	"time"
)

// Work is the [Rule] of proof of work. Any node may make a block whose hash is below 2^256 divided by the difficulty.
type Work struct {
	Difficulty uint64 // the difficulty of the first blocks; 1 to 2^32; ideally the sum of all Config.HashRate
	Window     int    // blocks between two adjustments of the difficulty; default 2016
}

// maxDifficulty keeps the total work of any chain that fits in memory within 64 bits.
const maxDifficulty = 1 << 32

func (w Work) prepare(cfg *Config) (sealer, error) {
	if w.Difficulty == 0 || w.Difficulty > maxDifficulty || w.Window < 0 || w.Window > 1<<16 {
		return nil, fmt.Errorf("blockchain: Config.Rule %+v needs a Difficulty of 1 to 2^32 and a Window of at most 65536", w)
	}
	w.Window = cmp.Or(w.Window, 2016)
	return &miner{Work: w, cfg: cfg, nonces: rand.NewPCG(cfg.Seed, 0)}, nil
}

type miner struct {
	Work
	cfg    *Config
	nonces *rand.PCG
	credit int // hashes that are due, times ticksPerInterval
}

func (m *miner) identity() string { return fmt.Sprintf("work %d %d", m.Difficulty, m.Window) }

// difficulty adjusts after each window, by a factor of at most 4. The window's time counts from the last block of the previous
// window. Bitcoin leaves that interval out, so miners can turn the time back between two windows: the time-warp attack.
func (m *miner) difficulty(parent *link) uint64 {
	if parent.Height == 0 {
		return m.Difficulty
	}
	if parent.Height%uint64(m.Window) != 0 {
		return parent.Difficulty
	}
	wanted := time.Duration(m.Window) * m.cfg.Interval
	took := min(max(parent.Time-parent.ancestor(m.Window).Time, wanted/4), 4*wanted)
	high, low := bits.Mul64(parent.Difficulty, uint64(wanted))
	next, _ := bits.Div64(high, low, uint64(took))
	return min(max(next, 1), maxDifficulty)
}

func meets(h Hash, difficulty uint64) bool {
	return binary.BigEndian.Uint64(h[:]) <= math.MaxUint64/difficulty
}

// seal tries the hashes of one tick. The child of a block from a fast clock gets the next possible time. If the miner waited for
// its own clock, a fast clock would earn more than its share. A parent beyond the tolerance shows that the own clock has gone
// back. The peers would drop a child of that block, so the miner rests until their branch wins.
func (m *miner) seal(b *Block, parent, _ time.Duration) bool {
	if b.Time <= 0 || parent-m.cfg.tolerance() > b.Time {
		return false
	}
	b.Time = max(b.Time, parent+1)
	header := b.header()
	m.credit += m.cfg.HashRate
	tries := m.credit / ticksPerInterval
	m.credit %= ticksPerInterval
	for range tries {
		b.Nonce = m.nonces.Uint64()
		binary.BigEndian.PutUint64(header[len(header)-8:], b.Nonce)
		if meets(sha256.Sum256(header), b.Difficulty) {
			return true
		}
	}
	return false
}

func (m *miner) verify(b Block) bool { return len(b.Signature) == 0 && meets(b.Hash(), b.Difficulty) }

// DoubleSpend returns the probability that an attacker with a share of all hash power undoes a payment. The merchant waits for a
// number of confirmations, of which the payment's own block is the first. The attacker starts with one secret block, and never
// gives up.
//
// The result is exact: the attacker's blocks have a negative binomial distribution. Nakamoto's paper takes a Poisson distribution,
// which understates the risk of many confirmations.
//
// The share must be within 0 and 1, and the confirmations within 0 and 100,000.
func DoubleSpend(share float64, confirmations int) (float64, error) {
	if math.IsNaN(share) || share < 0 || share > 1 || confirmations < 0 || confirmations > 100_000 {
		return 0, fmt.Errorf("blockchain: share %v must be within 0 and 1, and confirmations %d within 0 and 100000", share, confirmations)
	}
	if share >= 0.5 || confirmations == 0 {
		return 1, nil
	}
	// The formula equals twice the probability that the attacker finds n blocks first. This form subtracts nothing, and
	// logarithms keep its terms from underflowing.
	n := float64(confirmations)
	sum, logTerm := 0.0, n*math.Log(share)
	for m := 0.0; m < n; m++ {
		sum += math.Exp(logTerm)
		logTerm += math.Log((1 - share) * (m + n) / (m + 1))
	}
	return min(2*sum, 1), nil
}
