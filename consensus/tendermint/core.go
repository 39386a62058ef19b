package tendermint

import (
	"log/slog"
	"time"

	"github.com/coterie-go/coterie/consensus/internal/ledger"
	"github.com/coterie-go/coterie/internal/wire"
)

// Core is one replica as a [consensus.Core] and a [coterie.Describer], for the simulator or a loop of your own. Its method Metrics
// returns [Metrics]. It trusts that its messages have passed a [Verifier]. It is not safe for concurrent use.
type Core struct {
	ledger.Core
	replica *replica
}

// Round returns the height that the replica is deciding, from 1, and its round at that height, from 0.
func (c *Core) Round() (height, round uint64) { return c.replica.height, c.replica.round }

// NewCore returns the Core of one replica. The error names the wrong fields of the Config.
func NewCore(cfg Config) (*Core, error) {
	core, _, err := newCore(ledger.Config(cfg))
	return core, err
}

func newCore(cfg ledger.Config) (*Core, *ledger.Replica, error) {
	r := new(replica)
	base, err := ledger.NewReplica(rules, cfg, r)
	if err != nil {
		return nil, nil, err
	}
	r.Replica, r.future, r.missed = base, make([][]ledger.Message, len(base.IDs)), make([]ledger.Statement, len(base.IDs))
	return &Core{base, r}, r.Replica, nil
}

// replica runs Algorithm 1 of the paper. Its invariants:
//   - It signs at most one prevote and one precommit in a round, and each is durable before it leaves.
//   - It precommits a block only with a polka of that round: the prevotes of a quorum. It then locks the block.
//   - While it is locked, it prevotes another block only with a polka that is no older than the lock.
//   - The valid block is no older than the lock, and the replica holds that block durably.
type replica struct {
	*ledger.Replica
	record
	roundState

	rounds []uint64           // by replica, the highest round of its votes at this height
	future [][]ledger.Message // by signer, the messages for later rounds and heights
	missed []ledger.Statement // by replica, the height and round of its missed proposal; zero once it has been seen there
}

// record is the durable state. It is saved as a whole, because a vote that outlives its lock forks the chain.
type record struct {
	height, round      uint64
	prevote, precommit ledger.Statement   // the votes of this round; they stand for the paper's step
	locked             ledger.Statement   // lockedValue and lockedRound
	valid              ledger.Certificate // validValue and validRound, as their polka
}

// roundState is reset when a round starts.
type roundState struct {
	proposal             *ledger.Block
	justified            ledger.Statement // the polka that came with the proposal
	prevotes, precommits ledger.Tally
	shared               bool // the polka of this round was sent to all

	timeoutPropose, timeoutPrevote, timeoutPrecommit time.Time // zero until they are scheduled
}

func proposerOf(height, round uint64, replicas int) int {
	return int((height - 1 + round) % uint64(replicas))
}

func (r *replica) proposer() int { return proposerOf(r.height, r.round, len(r.IDs)) }

// One request in flight makes larger requests, and so fewer signatures, than two.
var rules = ledger.Rules{Name: "tendermint", Inflight: 1, LeaderLevel: slog.LevelDebug, Shape: wellFormed}

// wellFormed accepts these messages:
//   - a prevote or a precommit, whose zero digest is the paper's nil;
//   - a valid block with its polka;
//   - a proposal: a block with the proposer's prevote. A block of an earlier round comes with its polka.
func wellFormed(m *ledger.Message, replicas int) bool {
	v, c, b := m.Vote, m.Certificate, m.Block
	if b == nil {
		return c.Phase == 0 && (v.Phase == ledger.Prevote || v.Phase == ledger.Confirm)
	}
	polka := c.Statement == b.Statement(ledger.Prevote, c.Round)
	if v.Phase == 0 {
		return polka
	}
	return v.Statement == b.Statement(ledger.Prevote, v.Round) && v.Signature.From == proposerOf(v.Height, v.Round, replicas) &&
		(polka && c.Round <= v.Round || c.Phase == 0 && b.Round == v.Round)
}

// Position returns the round. Requests go to all replicas, because each height has another proposer.
func (r *replica) Position() (uint64, int) { return r.round, ledger.All }

func (r *replica) save() {
	b := wire.AppendUvarint(wire.AppendUvarint(make([]byte, 0, 512), r.height), r.round)
	r.Save(r.valid.Encode(r.locked.Append(r.precommit.Append(r.prevote.Append(b)))))
}

// Restore reads the record of save.
func (r *replica) Restore(in *wire.Reader) {
	r.record = record{
		height: ledger.ReadNumber(in), round: ledger.ReadNumber(in),
		prevote: ledger.ReadStatement(in), precommit: ledger.ReadStatement(in),
		locked: ledger.ReadStatement(in), valid: r.ReadCertificate(in),
	}
}

// Resume begins the height after the tip, or continues it after a restart.
func (r *replica) Resume() {
	if next := r.Tip().Height + 1; r.height < next {
		r.record = record{height: next}
	}
	r.rounds = make([]uint64, len(r.IDs))
	r.openRound()
	r.repeatVotes(r.Me)
}

// Excludes reports true, because each certificate decides its block.
func (*replica) Excludes(ledger.Statement) bool { return true }

// Learn decides a block that a quorum has precommitted, in any round.
func (r *replica) Learn(b *ledger.Block, c ledger.Certificate) {
	if b.Height == r.Tip().Height+1 {
		b = r.Hold(b)
		r.Certify(b, c)
		r.Commit(b)
		r.Resume()
	}
}
