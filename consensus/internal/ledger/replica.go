// Package ledger is the common part of the Byzantine protocols that agree on a chain of blocks: hotstuff and tendermint.
//
// A [Protocol] decides which block follows which. A [Replica] makes a consensus.Core of the Protocol, and does the rest:
//   - It signs the commands of its callers as requests, and keeps the requests of all replicas until they are executed.
//   - It executes committed blocks, each request once.
//   - It saves blocks, certificates and the Protocol's record.
//   - It brings late replicas up to date, by certified blocks or by a snapshot that f+1 replicas attest.
package ledger

import (
	"cmp"
	"crypto/ed25519"
	"errors"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/signed"
	"github.com/coterie-go/coterie/internal/snap"
	"github.com/coterie-go/coterie/internal/wire"
)

// Protocol is the voting of one replica. Its Replica calls it, one method at a time.
type Protocol interface {
	// Restore reads a record that Replica.Save got. Only the last record counts.
	Restore(r *wire.Reader)
	// Resume is called when the chain has changed without the Protocol: at the start, and after a snapshot was installed.
	Resume()
	// Handle takes a message that has the right Rules.Shape and valid signatures.
	Handle(from int, m Message)
	// Learn takes a certified block whose parent is the tip or a held block.
	Learn(b *Block, c Certificate)
	// Excludes takes the statement of a certificate whose block lies beside the committed blocks. It reports whether no such
	// certificate can exist while at most f replicas are faulty.
	Excludes(s Statement) bool
	// Repeat sends a peer the messages that it may lack. The peer has committed a height, and is in a round.
	Repeat(to int, height, round uint64)
	// Advance ends a batch of calls. It acts on timeouts and new requests, and returns the next deadline, or the zero time.
	Advance() time.Time
	// Position returns the current round, and the replica that gets new requests, or All.
	Position() (round uint64, collector int)
}

// All stands for all other replicas.
const All = -1

// Core holds the methods of a Replica that the users of a protocol see.
type Core interface {
	consensus.Core
	coterie.Describer
	// Metrics returns the counters, and the state of the queue at the time of the last call.
	Metrics() Metrics
	// CompareStates fills the log up to the next snapshot, at which the replicas compare their states.
	CompareStates(now time.Time)
	// TooLarge says that the transport has rejected a message of so many bytes. It reports whether the chunks for that replica
	// are shorter from now on. It is meant for host.Config.TooLarge.
	TooLarge(now time.Time, to coterie.NodeID, bytes int) (shorter bool)
}

// Replica is a consensus.Core around a Protocol. It trusts that its messages have passed Group.Check.
type Replica struct {
	*Group
	Me      int // index of this replica
	Now     time.Time
	Timeout time.Duration
	Counts  Metrics

	protocol Protocol
	key      ed25519.PrivateKey
	out      coterie.Outbox
	leader   consensus.Leader
	journal  journal
	pauses   map[longMessage]pause
	terms    *signed.Terms
	fit      snap.Fit[int]
	witness  signed.Witness
	forked   bool // a fork was reported
	probing  bool // see probe

	state   state
	tip     Certificate // the certificate of the last committed block
	log     []*Block    // the newest committed blocks
	held    []*Block    // uncommitted descendants of the tip, parents first
	results results

	own     own
	pools   []pool
	catchUp catchUp
	snap    snapshots
}

// NewReplica returns the Replica of a Protocol. The error names the wrong fields of the Config.
func NewReplica(rules Rules, cfg Config, p Protocol) (*Replica, error) {
	g, err := NewGroup(rules, cfg)
	if err := errors.Join(err, cfg.validateReplica(rules.Name)); err != nil {
		return nil, err
	}
	n, me := len(g.IDs), slices.Index(g.IDs, cfg.ID)
	r := &Replica{
		Group: g, Me: me, Timeout: cmp.Or(cfg.Timeout, time.Second), protocol: p, key: cfg.Key, pauses: map[longMessage]pause{},
		journal: journal{replayed: &replayed{blocks: map[Digest]*Block{}, commits: map[uint64]Digest{}}},
		state:   state{executed: make([]serial, n)}, pools: make([]pool, n),
		catchUp: catchUp{helper: me, peers: make([]peer, n)}, snap: snapshots{votes: make(Tally, n)},
	}
	wrap := func(announcement []byte) []byte { return chunkPayload(kindChunk, 0, 0, announcement) }
	r.terms = signed.NewTerms(g.Group, me, cfg.Key, cfg.StateMachine, &r.out, wrap)
	return r, nil
}

func (r *Replica) enter(now time.Time) {
	if now.After(r.Now) {
		r.Now = now
	}
	if r.journal.replayed != nil {
		r.boot()
	}
}

// Step takes one message.
func (r *Replica) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	p, err := r.decode(from, payload)
	if err != nil {
		return err
	}
	r.enter(now)
	if p.kind == kindChunk && p.height == 0 {
		err := r.terms.Step(r.Now, p.sender, p.data, r.tip.Height)
		return cmp.Or(err, r.terms.StepEarly(func(vote []byte) error { return r.Step(now, from, vote) }))
	}
	if r.terms.Ignores(p.sender) {
		return nil
	}
	r.catchUp.peers[p.sender].heard = r.Now
	if r.results.bytes > maxUnapplied && p.sender != r.Me {
		return nil // the state machine is far behind; the replica catches up later
	}
	r.watchCertificates(&p)
	switch p.kind {
	case kindProtocol:
		if r.terms.Counts(p.sender, payload) {
			r.watchVote(p.Vote) // not before the gate: a replica on its way back may contradict its forgotten votes
			r.protocol.Handle(p.sender, p.Message)
		}
	case kindRequest:
		r.handleRequest(p.sender, p.request)
	case kindStatus:
		r.handleStatus(&p)
	case kindBlocks:
		r.handleBlocks(&p)
	case kindAttest:
		r.handleAttest(p.sender, p.Vote)
	case kindOffer:
		r.handleOffer(p.sender, p.checkpoint)
	case kindAskChunk:
		r.handleAskChunk(&p)
	case kindChunk:
		r.handleChunk(&p)
	}
	return nil
}

// Tick repeats the messages that may have been lost.
func (r *Replica) Tick(now time.Time) {
	r.enter(now)
	if r.Now.Before(r.catchUp.statusAt) {
		return
	}
	r.catchUp.statusAt = r.Now.Add(r.Timeout / 4)
	r.flush()
	r.forgetPauses()
	r.reportStatus()
	r.relayRequests()
	r.tickCandidate()
	r.tickDownload()
}

// Ready ends a batch of calls. All commands of the batch share one request.
func (r *Replica) Ready() coterie.Ready {
	if r.journal.replayed == nil {
		r.probe()
		r.submit()
		deadline := r.protocol.Advance()
		for r.submit() { // a commit has made room for another request
			deadline = r.protocol.Advance()
		}
		r.emitResults()
		r.terms.Ready(r.Now)
		r.out.Wake(deadline)
		r.out.Wake(r.catchUp.statusAt)
	}
	return r.terms.Take()
}

// Vote signs a statement.
func (r *Replica) Vote(s Statement) Vote { return Vote{s, r.sign(s.Append(nil))} }

func (r *Replica) sign(text []byte) Signature {
	return Signature{r.Me, [ed25519.SignatureSize]byte(r.Sign(r.key, text))}
}

// Send sends a message to one replica, or to All. It leaves when the records that were saved so far are durable.
func (r *Replica) Send(to int, m Message) { r.send(to, m.Encode()) }

func (r *Replica) send(to int, payload []byte) {
	for i, id := range r.IDs {
		if (i == to || to == All && i != r.Me) && r.pace(i, payload) {
			r.out.Send(id, payload)
		}
	}
}

// TooLarge notes a message that the transport has rejected.
func (r *Replica) TooLarge(_ time.Time, to coterie.NodeID, bytes int) (shorter bool) {
	return r.fit.Refused(slices.Index(r.IDs, to), bytes)
}

// SetLeader tells the driver which replica leads.
func (r *Replica) SetLeader(leader int, term uint64) {
	if l := (consensus.Leader{ID: r.IDs[leader], Term: term}); l != r.leader {
		r.leader = l
		r.out.Emit(l)
	}
}

// Backoff returns the timeout after a number of failed rounds. Each failure adds half of Config.Timeout.
func (r *Replica) Backoff(failures uint64) time.Duration {
	return r.Timeout + time.Duration(min(failures, 1<<16))*r.Timeout/2
}
