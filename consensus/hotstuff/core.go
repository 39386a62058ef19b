package hotstuff

import (
	"cmp"
	"log/slog"
	"slices"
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

// NewCore returns the Core of one replica. The error names the wrong fields of the Config.
func NewCore(cfg Config) (*Core, error) {
	core, _, err := newCore(ledger.Config(cfg))
	return core, err
}

func newCore(cfg ledger.Config) (*Core, *ledger.Replica, error) {
	n := len(cfg.Voters)
	r := &replica{votes: make(ledger.Tally, n), wishes: make([]uint64, n), reports: make([]report, n)}
	var err error
	if r.Replica, err = ledger.NewReplica(rules, cfg, r); err != nil {
		return nil, nil, err
	}
	return &Core{r.Replica, r}, r.Replica, nil
}

// View returns the view that the replica is in.
func (c *Core) View() uint64 { return c.replica.view }

// replica is the voting of chained HotStuff. Its invariants:
//   - The ranks of its votes rise, and each vote is durable before it leaves.
//   - It votes only for a block whose certified parent ranks at least as high as the lock.
//   - It holds each block that it votes for, with all ancestors, durably.
type replica struct {
	*ledger.Replica

	// One durable record.
	view   uint64
	wish   uint64           // the highest view that it has asked for or entered
	voted  ledger.Statement // the last vote; the paper's vheight
	locked ledger.Statement // the paper's b_lock

	entered   time.Time        // when the view began here
	wishes    []uint64         // by replica
	reports   []report         // by replica, for a leader
	votes     ledger.Tally     // for a leader's last proposal
	announced ledger.Digest    // the last block whose certificate this leader has sent alone
	early     []ledger.Message // proposals that came before their parents
}

// compare orders blocks by their rank: first by view, then by height. The rank takes the place of the paper's height, which
// needs dummy blocks for failed views.
func compare(a, b ledger.Statement) int {
	return cmp.Or(cmp.Compare(a.Round, b.Round), cmp.Compare(a.Height, b.Height))
}

func leaderOf(view uint64, replicas int) int { return int(view % uint64(replicas)) }

func (r *replica) leader() int { return leaderOf(r.view, len(r.IDs)) }

var rules = ledger.Rules{Name: "hotstuff", Inflight: 4, LeaderLevel: slog.LevelInfo, Shape: wellFormed}

// wellFormed accepts these messages:
//   - a proposal: a block, the leader's vote for it, and the certificate of its parent;
//   - a certificate alone, from a leader that has nothing more to propose;
//   - a vote, or a wish for a view;
//   - a NEW-VIEW with the sender's highest certificate.
func wellFormed(m *ledger.Message, replicas int) bool {
	v, c, b := m.Vote, m.Certificate, m.Block
	switch {
	case c.Phase != 0 && c.Phase != ledger.Confirm:
		return false
	case b != nil:
		return v.Statement == b.Statement(ledger.Confirm, b.Round) && v.Signature.From == leaderOf(b.Round, replicas) &&
			c.Digest == b.Parent && c.Height+1 == b.Height && c.Round <= b.Round
	case v.Phase == 0:
		return c.Phase != 0
	case v.Phase == ledger.NewView:
		return v.Digest == c.Digest
	}
	return c.Phase == 0 && (v.Phase == ledger.Confirm || v.Phase == ledger.Wish)
}

// Handle takes one message.
func (r *replica) Handle(from int, m ledger.Message) {
	switch {
	case m.Block != nil:
		r.onReceiveProposal(from, m)
	case m.Vote.Phase == 0:
		r.onReceiveCertificate(from, m.Certificate)
	case m.Vote.Phase == ledger.Confirm:
		r.onReceiveVote(m.Vote)
	case m.Vote.Phase == ledger.Wish:
		r.onReceiveWish(m.Vote)
	default:
		r.onReceiveNewView(from, m)
	}
}

// Advance votes for early proposals that connect now, proposes, and watches the leader.
func (r *replica) Advance() time.Time {
	r.retryEarly()
	r.onBeat()
	return r.watchLeader()
}

// Position returns the view and its leader.
func (r *replica) Position() (uint64, int) { return r.view, r.leader() }

func (r *replica) save() {
	r.Save(r.locked.Append(r.voted.Append(wire.AppendUvarint(wire.AppendUvarint(nil, r.view), r.wish))))
}

// Restore reads the record of save.
func (r *replica) Restore(in *wire.Reader) {
	r.view, r.wish = ledger.ReadNumber(in), ledger.ReadNumber(in)
	r.voted, r.locked = ledger.ReadStatement(in), ledger.ReadStatement(in)
}

// Resume continues after a restart or a snapshot.
func (r *replica) Resume() {
	r.entered = r.Now
	r.SetLeader(r.leader(), r.view)
	r.enterView(r.Tip().Round)
	for _, b := range slices.Clone(r.Held()) { // a crash may have kept a certificate and lost its commit
		r.update(b.Certificate)
	}
	r.Repeat(r.Me, 0, 0)
}

// Repeat sends a peer the wish, the NEW-VIEW and the proposal that it may lack. A repeated proposal brings back a lost vote.
func (r *replica) Repeat(to int, _, view uint64) {
	if r.wish > view {
		r.sendWish(to)
	}
	if to == r.leader() && r.voted.Round < r.view {
		r.sendNewView()
	}
	if b := r.Block(r.voted.Digest); b != nil && r.collecting() && r.votes[to].Statement != r.voted {
		r.Send(to, ledger.Message{Vote: r.Vote(r.voted), Certificate: r.certificate(b.Parent), Block: b})
	}
}
