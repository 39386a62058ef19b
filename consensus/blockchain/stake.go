package blockchain

import (
	"cmp"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/keyring"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/wire"
)

// Stake is the [Rule] of proof of stake. It maps each holder to its stake. Time is divided into slots of Config.Interval, and a
// lottery by stake gives each slot one producer.
type Stake map[coterie.NodeID]uint64

func (s Stake) total() (total uint64, err error) {
	for _, stake := range s {
		if total += stake; total < stake {
			return 0, errors.New("blockchain: the sum of the Stake is over 64 bits")
		}
	}
	if total == 0 {
		return 0, errors.New("blockchain: the sum of the Stake is 0")
	}
	return total, nil
}

// Schedule returns the function that names the producer of each slot. No block influences it, so a producer cannot try out blocks
// to win more slots. The sum of the stakes must be within 1 and 2^64-1.
func (s Stake) Schedule(chain string) (func(slot uint64) coterie.NodeID, error) {
	total, err := s.total()
	if err != nil {
		return nil, err
	}
	holders, sum := slices.Sorted(maps.Keys(s)), uint64(0)
	ends := make([]uint64, len(holders))
	for i, id := range holders {
		sum += s[id]
		ends[i] = sum
	}
	return func(slot uint64) coterie.NodeID {
		h := sha256.Sum256(wire.AppendUint64([]byte(chain), slot))
		coin := bits.Rem64(binary.BigEndian.Uint64(h[:]), binary.BigEndian.Uint64(h[8:]), total)
		i, _ := slices.BinarySearch(ends, coin+1)
		return holders[i]
	}, nil
}

func (s Stake) prepare(cfg *Config) (sealer, error) {
	producer, err := s.Schedule(cfg.Chain)
	if err != nil {
		return nil, err
	}
	holders, rule := slices.Sorted(maps.Keys(s)), []byte("stake")
	for _, id := range holders {
		rule = wire.AppendUint64(rule, s[id])
	}
	return newSigner(cfg, rule, holders, producer)
}

// Delegated is the [Rule] of delegated proof of stake. The holders elect delegates, and the delegates take the slots by turns.
type Delegated struct {
	Stake Stake
	Votes map[coterie.NodeID]coterie.NodeID // the candidate of each holder; a holder may abstain
	Seats int                               // the most delegates; at least 1
}

// Delegates returns the candidates with the most stake behind them, the strongest first. Names break ties. It is an error if
// nobody is elected.
func (d Delegated) Delegates() ([]coterie.NodeID, error) {
	if _, err := d.Stake.total(); err != nil {
		return nil, err
	}
	support := Stake{}
	for holder, candidate := range d.Votes {
		if d.Stake[holder] > 0 {
			support[candidate] += d.Stake[holder]
		}
	}
	if d.Seats < 1 || len(support) == 0 {
		return nil, fmt.Errorf("blockchain: Delegated has %d Seats and Votes for %d candidates; both must be positive",
			d.Seats, len(support))
	}
	ranked := slices.SortedFunc(maps.Keys(support), func(a, b coterie.NodeID) int {
		return cmp.Or(cmp.Compare(support[b], support[a]), cmp.Compare(a, b))
	})
	return ranked[:min(d.Seats, len(ranked))], nil
}

func (d Delegated) prepare(cfg *Config) (sealer, error) {
	delegates, err := d.Delegates()
	if err != nil {
		return nil, err
	}
	byTurns := func(slot uint64) coterie.NodeID { return delegates[slot%uint64(len(delegates))] }
	return newSigner(cfg, []byte("delegated"), delegates, byTurns)
}

// signer seals a block by the signature of its slot's producer. A block's time is the start of its slot.
type signer struct {
	cfg      *Config
	rule     []byte
	producer func(slot uint64) coterie.NodeID
}

func newSigner(cfg *Config, rule []byte, producers []coterie.NodeID, producer func(uint64) coterie.NodeID) (sealer, error) {
	v := valid.New("blockchain: Config.")
	for _, id := range producers {
		v.Refuse(len(cfg.Keys[id]) != ed25519.PublicKeySize, "Keys has no public key for %q", id)
		if id == cfg.ID {
			keyring.ValidateKey(id, cfg.Key, cfg.Keys, v.Fail)
		}
		rule = append(wire.AppendString(rule, id), cfg.Keys[id]...)
	}
	return &signer{cfg, rule, producer}, v.Err()
}

func (s *signer) identity() string { return string(s.rule) }

func (s *signer) difficulty(*link) uint64 { return 1 }

func (s *signer) ownsSlot(b Block) bool {
	return b.Time%s.cfg.Interval == 0 && s.producer(uint64(b.Time/s.cfg.Interval)) == b.Producer
}

func blockText(b Block) []byte { return []byte("coterie block 1\x00" + b.Hash().String()) }

func (s *signer) seal(b *Block, parent, produced time.Duration) bool {
	if b.Time = b.Time.Truncate(s.cfg.Interval); b.Time <= max(parent, produced) || !s.ownsSlot(*b) {
		return false
	}
	b.Signature = ed25519.Sign(s.cfg.Key, blockText(*b))
	return true
}

func (s *signer) verify(b Block) bool {
	return s.ownsSlot(b) && ed25519.Verify(s.cfg.Keys[b.Producer], blockText(b), b.Signature)
}
