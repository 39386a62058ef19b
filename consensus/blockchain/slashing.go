package blockchain

import (
	"cmp"
	"crypto/ed25519"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// ErrEvidence is returned, wrapped, for a vote or for evidence that does not verify.
var ErrEvidence = errors.New("blockchain: evidence does not verify")

// Vote is a validator's vote for a checkpoint, as in the finality protocol Casper FFG. A [Core] casts no such votes.
type Vote struct {
	Validator      coterie.NodeID
	Source, Target uint64 // the epochs of the last justified checkpoint and of the new checkpoint; Source is below Target
	Block          Hash   // the new checkpoint
	Signature      [ed25519.SignatureSize]byte
}

func (v Vote) appendFields(p []byte) []byte {
	return append(wire.AppendUvarint(wire.AppendUvarint(wire.AppendString(p, v.Validator), v.Source), v.Target), v.Block[:]...)
}

func (v Vote) text(chain string) []byte {
	return v.appendFields(wire.AppendString([]byte("coterie vote 1\x00"), chain))
}

func (v Vote) record() []byte { return append(v.appendFields([]byte{format}), v.Signature[:]...) }

// Signed returns the vote with its signature for a chain. Like ed25519.Sign, it panics if the key has a wrong length.
func (v Vote) Signed(chain string, key ed25519.PrivateKey) Vote {
	copy(v.Signature[:], ed25519.Sign(key, v.text(chain)))
	return v
}

func (v Vote) verify(chain string, keys map[coterie.NodeID]ed25519.PublicKey) error {
	switch key := keys[v.Validator]; {
	case len(key) != ed25519.PublicKeySize:
		return fmt.Errorf("%w: %q is not a validator", ErrEvidence, v.Validator)
	case v.Source >= v.Target:
		return fmt.Errorf("%w: source %d is not below target %d", ErrEvidence, v.Source, v.Target)
	case !ed25519.Verify(key, v.text(chain), v.Signature[:]):
		return fmt.Errorf("%w: not the signature of %q for the chain %q", ErrEvidence, v.Validator, chain)
	}
	return nil
}

func (v Vote) surrounds(w Vote) bool { return v.Source < w.Source && w.Target < v.Target }

func (v Vote) conflicts(w Vote) bool {
	double := v.Target == w.Target && (v.Source != w.Source || v.Block != w.Block)
	return v.Validator == w.Validator && (double || v.surrounds(w) || w.surrounds(v))
}

// Evidence is two votes that no correct validator signs. Either they differ and have one target epoch (a double vote), or the
// epochs of one vote lie strictly within the epochs of the other (a surround vote).
type Evidence struct{ First, Second Vote }

// Verify returns [ErrEvidence] unless the votes conflict, and one validator has signed both for the chain.
func (e Evidence) Verify(chain string, keys map[coterie.NodeID]ed25519.PublicKey) error {
	if !e.First.conflicts(e.Second) {
		return fmt.Errorf("%w: the votes do not conflict", ErrEvidence)
	}
	return cmp.Or(e.First.verify(chain, keys), e.Second.verify(chain, keys))
}

// SlasherConfig configures a [Slasher].
type SlasherConfig struct {
	Chain    string
	Keys     map[coterie.NodeID]ed25519.PublicKey // the public keys of the validators; required
	Journal  coterie.Journal                      // keeps the votes across restarts; the Slasher does not close it; default none
	MaxVotes int                                  // kept for each validator; default 4096
}

// Slasher compares each vote with the earlier votes of its validator. It is not safe for concurrent use.
type Slasher struct {
	cfg   SlasherConfig
	votes map[coterie.NodeID][]Vote
}

// NewSlasher returns a Slasher that knows the votes of its journal.
func NewSlasher(cfg SlasherConfig) (*Slasher, error) {
	if len(cfg.Keys) == 0 || cfg.MaxVotes < 0 {
		return nil, errors.New("blockchain: SlasherConfig needs Keys, and MaxVotes must not be negative")
	}
	cfg.Keys, cfg.MaxVotes = maps.Clone(cfg.Keys), cmp.Or(cfg.MaxVotes, 4096)
	s := &Slasher{cfg, map[coterie.NodeID][]Vote{}}
	if cfg.Journal != nil {
		if err := cfg.Journal.Replay(s.replay); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func (s *Slasher) replay(record []byte) error {
	var v Vote
	if err := decode("vote", record, func(r *wire.Reader) {
		v = Vote{Validator: coterie.NodeID(r.String()), Source: r.Uvarint(), Target: r.Uvarint(), Block: readHash(r)}
		copy(v.Signature[:], r.Fixed(len(v.Signature)))
	}); err != nil {
		return err
	}
	s.votes[v.Validator] = append(s.votes[v.Validator], v)
	return v.verify(s.cfg.Chain, s.cfg.Keys)
}

// Observe returns evidence if a vote conflicts with a kept vote. Otherwise it keeps the vote durably, and returns nil. The error is
// [ErrEvidence], the journal's error, or coterie.ErrOverloaded if the validator has MaxVotes already.
func (s *Slasher) Observe(v Vote) (*Evidence, error) {
	if err := v.verify(s.cfg.Chain, s.cfg.Keys); err != nil {
		return nil, err
	}
	kept := s.votes[v.Validator]
	if i := slices.IndexFunc(kept, v.conflicts); i >= 0 {
		return &Evidence{kept[i], v}, nil
	}
	if slices.ContainsFunc(kept, func(w Vote) bool { return w.Target == v.Target }) {
		return nil, nil
	}
	if len(kept) >= s.cfg.MaxVotes {
		return nil, fmt.Errorf("blockchain: %w: %q has reached SlasherConfig.MaxVotes, %d", coterie.ErrOverloaded, v.Validator, len(kept))
	}
	if s.cfg.Journal != nil {
		if err := s.cfg.Journal.Append(v.record()); err != nil {
			return nil, fmt.Errorf("blockchain: saving a vote: %w", err)
		}
	}
	s.votes[v.Validator] = append(kept, v)
	return nil, nil
}
