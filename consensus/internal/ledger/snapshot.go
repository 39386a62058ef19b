package ledger

import (
	"crypto/sha256"
	"hash"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/signed"
	"github.com/coterie-go/coterie/internal/wire"
)

// All replicas take snapshots after the same blocks, and sign their digests. A snapshot replaces the log only when f+1 replicas
// attest it. So each replica can prove its own state to a late replica, without the help of a third.

// checkpoint describes a snapshot and the state beside it.
type checkpoint struct {
	state   state
	file    consensus.Snapshot // the name is local, and is not encoded
	content Digest
	tip     Certificate // the certificate of the last block in the snapshot
	proof   Certificate // the signatures of statement by f+1 replicas; may be absent
}

func (c *checkpoint) appendAttested(b []byte) []byte {
	b = wire.AppendUvarint(c.state.append(b), uint64(c.file.Size))
	return append(wire.AppendUint64(b, c.file.Checksum), c.content[:]...)
}

func (c *checkpoint) statement() Statement {
	return Statement{Phase: attest, Height: c.state.height, Digest: sha256.Sum256(c.appendAttested(nil))}
}

func (c *checkpoint) append(b []byte) []byte {
	return c.proof.Encode(c.tip.Encode(c.appendAttested(b)))
}

func (g *Group) readCheckpoint(r *wire.Reader) checkpoint {
	c := checkpoint{
		state: g.readState(r), file: consensus.Snapshot{Size: int64(ReadNumber(r)), Checksum: r.Uint64()},
		content: readDigest(r), tip: g.ReadCertificate(r), proof: g.ReadCertificate(r),
	}
	if c.tip.Statement != (Statement{Confirm, c.state.height, c.tip.Round, c.state.digest}) {
		r.Fail("a snapshot without the certificate of its last block")
	}
	return c
}

type snapshots struct {
	base      checkpoint   // stands before the journal's blocks
	logBytes  int64        // the bytes of log since the last checkpoint block
	due       []checkpoint // the newest states for which the driver was asked
	candidate *scan        // the newest own snapshot, until it becomes the base
	skipped   int          // candidates that were replaced since the base
	votes     Tally        // the newest attestation of each replica
	dissent   signed.Dissent
	served    time.Time // when a peer last asked for a chunk of the base
	download  *download
	filling   signed.Filling
	lastID    uint64 // the id of the newest ReadChunk or WriteChunk
}

// scan hashes a snapshot chunk by chunk.
type scan struct {
	checkpoint
	sum     hash.Hash
	offset  int64
	pending uint64 // id of the ReadChunk or WriteChunk in progress, or 0
}

// add takes the next chunk, and reports whether it was the last.
func (s *scan) add(data []byte) bool {
	_, _ = s.sum.Write(data) // never fails
	s.offset += int64(len(data))
	return s.offset >= s.file.Size
}

// unattested is an event: the base has no proof, so it cannot bring a late replica up to date.
type unattested struct{ index uint64 }

// maxSkipped bounds the log. After so many candidates, a candidate waits neither for attestations nor for a peer's download.
const maxSkipped = 4

// grow adds a block to the bytes of log since the last checkpoint block.
func (r *Replica) grow(logBytes int64, b *Block) int64 {
	const overhead = 64 // the memory of an entry or a signature, beside the block's bytes
	if b.Checkpoint {
		return 0
	}
	for _, q := range b.Requests {
		logBytes += overhead * int64(len(q.commands))
	}
	return logBytes + int64(len(b.raw)+overhead*len(r.IDs))
}

// checkpointDue reports whether the child of a block must ask for a snapshot.
func (r *Replica) checkpointDue(parent Digest) bool {
	logBytes := r.snap.logBytes
	for _, b := range r.Branch(parent) {
		logBytes = r.grow(logBytes, b)
	}
	return logBytes >= int64(r.limits.SnapshotBytes)
}

func (r *Replica) askForSnapshot() {
	const remembered = 64
	s := &r.snap
	s.due = append(s.due[max(0, len(s.due)-remembered):], checkpoint{state: r.state.clone(), tip: r.tip})
	r.results.add(consensus.SnapshotDue{}, 0)
	s.filling.Checkpoint(r.Now)
}

// discard removes a file, after the state machine has got all earlier events. An earlier Installed may name the file.
func (r *Replica) discard(file consensus.Snapshot) {
	if file.Name != "" {
		r.results.add(consensus.Superseded{Name: file.Name}, 0)
	}
}

// Compact takes the snapshot that a SnapshotDue asked for. Any other snapshot is Superseded, because no peer could attest it.
func (r *Replica) Compact(now time.Time, index uint64, file consensus.Snapshot) {
	r.enter(now)
	s := &r.snap
	i := slices.IndexFunc(s.due, func(c checkpoint) bool { return c.state.index == index })
	if i < 0 {
		r.discard(file)
		return
	}
	r.dropCandidate()
	s.candidate, s.due = &scan{checkpoint: s.due[i], sum: sha256.New()}, s.due[i+1:]
	s.candidate.file = file
	s.candidate.pending = r.readChunk(file, 0)
}

func (r *Replica) dropCandidate() {
	if s := &r.snap; s.candidate != nil {
		r.discard(s.candidate.file)
		s.candidate = nil
		s.skipped++
	}
}

func (r *Replica) readChunk(file consensus.Snapshot, offset int64) (id uint64) {
	r.snap.lastID++
	r.out.Emit(consensus.ReadChunk{ID: r.snap.lastID, Name: file.Name, Offset: offset, Limit: chunkAt(file, offset)})
	return r.snap.lastID
}

func chunkAt(file consensus.Snapshot, offset int64) int {
	return int(min(chunkBytes, file.Size-offset))
}

// ChunkRead takes a chunk of the candidate, to hash it, or a chunk of the base, to send it.
func (r *Replica) ChunkRead(now time.Time, id uint64, data []byte, err error) {
	r.enter(now)
	switch c := r.snap.candidate; {
	case c == nil || c.pending != id:
		r.serveChunk(id, data, err)
	case err != nil || len(data) != chunkAt(c.file, c.offset):
		r.dropCandidate()
	case !c.add(data):
		c.pending = r.readChunk(c.file, c.offset)
	default:
		c.pending, c.content = 0, Digest(c.sum.Sum(nil))
		r.snap.votes[r.Me] = r.Vote(c.statement())
		r.compareDigests(c.state.height)
		r.tickCandidate()
	}
}

// tickCandidate sends the attestation of the candidate, until the candidate becomes the base.
func (r *Replica) tickCandidate() {
	if c := r.snap.candidate; c != nil && c.pending == 0 {
		r.send(All, r.snap.votes[r.Me].encode([]byte{format, kindAttest}))
		r.promote()
	}
}

func (r *Replica) handleAttest(from int, v Vote) {
	if signer := v.Signature.From; signer != r.Me && v.Height >= r.snap.votes[signer].Height {
		r.snap.votes[signer] = v
		r.compareDigests(v.Height)
	}
	if v.Height == r.snap.base.state.height {
		r.offer(from)
	}
	r.promote()
}

// diverged is an event: the snapshot of a replica differs from the snapshot that f+1 replicas attest at a height.
type diverged struct {
	replica coterie.NodeID
	height  uint64
}

// CompareStates fills the log up to the next snapshot, at which the replicas compare their states.
func (r *Replica) CompareStates(now time.Time) {
	r.enter(now)
	r.snap.filling.Begin()
}

// compareDigests reports each replica whose attestation differs from an attested snapshot, once for a height.
func (r *Replica) compareDigests(height uint64) {
	digests := make([][sha256.Size]byte, len(r.IDs))
	for i, v := range r.snap.votes {
		if v.Height == height {
			digests[i] = v.Digest
		}
	}
	for _, i := range r.snap.dissent.Find(r.Faulty, height, digests) {
		r.Counts.Diverged++
		r.out.Emit(diverged{r.IDs[i], height})
	}
}

// promote makes the candidate the base, if it is attested and no peer downloads the current base.
func (r *Replica) promote() {
	s, c := &r.snap, r.snap.candidate
	if c == nil || c.pending != 0 {
		return
	}
	if c.proof.Phase == 0 {
		c.proof, _ = s.votes.Certificate(c.statement(), r.Faulty+1)
	}
	if s.skipped < maxSkipped && (c.proof.Phase == 0 || r.Now.Sub(s.served) < r.Timeout) {
		return
	}
	r.Counts.Snapshots++
	if c.proof.Phase == 0 {
		r.Counts.Unattested++
		r.out.Emit(unattested{c.state.index})
	}
	s.candidate = nil
	r.log = slices.Clone(r.logAfter(s.base.state.height)) // the blocks since the old base serve replicas that are a little late
	r.rebase(c.checkpoint)
}

func (r *Replica) rebase(c checkpoint) {
	r.discard(r.snap.base.file)
	r.snap.base, r.snap.skipped, r.snap.served = c, 0, time.Time{}
	r.rewrite()
}

// restore continues from a checkpoint.
func (r *Replica) restore(c checkpoint) {
	r.state, r.tip, r.log, r.snap.logBytes, r.snap.due = c.state.clone(), c.tip, nil, 0, nil
	r.results.add(consensus.Installed{Index: c.state.index, Snapshot: c.file}, 0)
}
