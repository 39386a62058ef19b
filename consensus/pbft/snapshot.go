package pbft

import (
	"crypto/sha256"
	"fmt"
	"hash"
	"time"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/signed"
	"github.com/coterie-go/coterie/internal/snap"
	"github.com/coterie-go/coterie/internal/wire"
)

// A snapshot is only as trustworthy as the replica it comes from, unless others attest it. Therefore all replicas
// capture the state at the same checkpoints, and each signs the digest of its snapshot. A late replica takes a snapshot
// only if f+1 replicas attest the digest, so that at least one of them is correct. They also attest the state beside
// the snapshot: how far each replica's requests have come.

// snapshots holds a replica's own snapshot, the others' statements about their snapshots, and the incoming snapshot.
type snapshots struct {
	due          state // the state at the last SnapshotDue
	hashing      *hashing
	mine         *attestation
	attestations []attestation // the newest of each replica
	offer        []byte        // proof of this replica's snapshot; nil until f+1 replicas attest it
	offered      uint64        // the sequence number of the offered snapshot
	nextID       uint64
	reading      map[uint64]chunkAsked // chunks being read for others
	recv         *receiving
	fetched      time.Time     // when another replica last asked for a chunk of the current snapshot
	skipped      int           // the new snapshots that were dropped because of that transfer
	idle         int64         // the bytes of batches without commands since the current snapshot
	fit          snap.Fit[int] // the size of the chunks that the transport takes, by replica
	filling      signed.Filling
	dissent      signed.Dissent
}

// maxSkipped is how many new snapshots may be dropped in favour of a snapshot that another replica is fetching. Each
// dropped snapshot makes the log longer, and the other replica may be Byzantine.
const maxSkipped = 4

// hashing is the digest of the current snapshot, computed chunk by chunk.
type hashing struct {
	id     uint64
	offset int64
	sum    hash.Hash
}

type chunkAsked struct {
	to     int
	seq    uint64
	offset int64
}

// receiving is a snapshot that is coming in.
type receiving struct {
	state       state
	attestation attestation
	from        int
	snapshot    consensus.Snapshot
	offset      int64
	sum         hash.Hash
	writing     uint64 // id of the WriteChunk in progress, else 0
	size        int    // the bytes of that chunk
	moved       time.Time
}

// Compact does log compaction: it puts a snapshot in the place of the log through index. The batches since the previous
// snapshot stay in memory, for replicas that are a little late. While a later replica fetches the current snapshot, this
// snapshot stays too. Otherwise the replica would start again with each snapshot, and under load would never finish.
func (c *Core) Compact(now time.Time, index uint64, snapshot consensus.Snapshot) {
	c.enter(now)
	st, ok := c.stateAt(index)
	if ok && c.now.Sub(c.snap.fetched) < 2*c.cfg.StatusInterval && c.snap.skipped < maxSkipped {
		c.snap.skipped++
		ok = false
	}
	if !ok {
		c.out.Emit(consensus.Superseded{Name: snapshot.Name})
		return
	}
	before := c.base
	c.base = base{st, snapshot}
	start := c.state.seq - uint64(len(c.log))
	if n := before.state.seq - min(before.state.seq, start); n > 0 && before.state.seq >= start {
		c.log = append([]logged(nil), c.log[n:]...)
	}
	c.rewrite()
	c.supersede(before)
	c.beginHashing()
}

func (c *Core) supersede(b base) {
	if b.snapshot.Name != "" {
		c.out.Emit(consensus.Superseded{Name: b.snapshot.Name})
	}
}

// stateAt returns the state behind the entry of an index, which must end a batch and be newer than the base. Batches
// without entries may follow, so several states can match. The state at which a snapshot was due is the same on all
// replicas.
func (c *Core) stateAt(index uint64) (state, bool) {
	if index <= c.base.state.index || index > c.state.index {
		return state{}, false
	}
	if c.snap.due.index == index {
		return c.snap.due, true
	}
	st := c.base.state.clone()
	start := c.state.seq - uint64(len(c.log))
	if st.seq < start {
		return state{}, false
	}
	var found state
	for i := st.seq - start; i < uint64(len(c.log)) && c.log[i].index <= index; i++ {
		st.advance(c.log[i].batch)
		due := c.snapshotDue(&st)
		if st.index == index && (due || found.seq == 0) {
			found = st.clone()
		}
	}
	return found, found.seq != 0
}

// advance is run without its effects.
func (s *state) advance(b *batch) {
	s.seq++
	s.chain = chainOf(s.chain, b.digest)
	for _, q := range b.requests {
		if admit(s.origins, q) {
			s.index += uint64(len(q.commands))
			s.since += uint64(q.bytes) + entryOverhead*uint64(len(q.commands))
		}
	}
}

// beginHashing reads the current snapshot, to attest its content.
func (c *Core) beginHashing() {
	c.snap.hashing, c.snap.mine, c.snap.offer, c.snap.offered = nil, nil, nil, 0
	c.snap.fetched, c.snap.skipped, c.snap.idle = time.Time{}, 0, 0
	if c.base.snapshot.Size > 0 {
		c.snap.hashing = &hashing{sum: sha256.New()}
		c.hashNext()
	}
}

func (c *Core) hashNext() {
	h := c.snap.hashing
	c.snap.nextID++
	h.id = c.snap.nextID
	limit := min(int64(c.cfg.SnapshotChunkBytes), c.base.snapshot.Size-h.offset)
	c.out.Emit(consensus.ReadChunk{ID: h.id, Name: c.base.snapshot.Name, Offset: h.offset, Limit: int(limit)})
}

// ChunkRead takes a chunk of this replica's snapshot, to attest it or to send it to another replica.
func (c *Core) ChunkRead(now time.Time, id uint64, data []byte, err error) {
	c.enter(now)
	if asked, ok := c.snap.reading[id]; ok {
		delete(c.snap.reading, id)
		if err == nil && len(data) > 0 {
			c.out.Send(c.group.ids[asked.to], appendChunk(asked.seq, asked.offset, data))
		} else if asked.seq == c.base.state.seq {
			c.baseUnreadable()
		}
		return
	}
	h := c.snap.hashing
	if h == nil || h.id != id {
		return
	}
	if err != nil || len(data) == 0 {
		c.snap.hashing = nil // it is not attested
		c.baseUnreadable()
		return
	}
	_, _ = h.sum.Write(data) // never fails
	h.offset += int64(len(data))
	if h.offset < c.base.snapshot.Size {
		c.hashNext()
		return
	}
	c.snap.hashing = nil
	v := attestation{
		seq: c.base.state.seq, state: c.base.state.digest(), size: c.base.snapshot.Size, checksum: c.base.snapshot.Checksum,
		content: digest(h.sum.Sum(nil)), from: c.me,
	}
	v.sig = c.group.sign(c.cfg.Key, v.appendUnsigned(nil))
	c.snap.mine = &v
	c.metrics.Vouched++
	c.broadcast(payloadOf(v.append(nil)))
	c.makeOffer()
}

// countIdle notes a batch without commands, such as a batch of reads. Only commands bring the next snapshot nearer, so the replica
// fills the log when such batches have grown too large.
func (c *Core) countIdle(b *batch) {
	c.snap.idle += int64(len(b.raw) + 2*c.group.quorum*minVote)
	if c.cfg.node && c.snap.idle >= max(int64(c.cfg.SnapshotBytes), c.base.snapshot.Size) {
		c.snap.idle = 0
		c.snap.filling.Begin()
	}
}

// baseUnreadable notes that the current snapshot is damaged or gone.
func (c *Core) baseUnreadable() {
	c.snap.fetched = time.Time{} // no replica can fetch it, so no new snapshot is dropped for it
	c.snap.filling.Repair(c.now, c.cfg.ViewTimeout)
}

func (c *Core) handleAttestation(v attestation) {
	if c.snap.attestations == nil {
		c.snap.attestations = make([]attestation, len(c.group.ids))
	}
	if c.snap.attestations[v.from].seq <= v.seq {
		v.sig = append([]byte(nil), v.sig...)
		c.snap.attestations[v.from] = v
		c.compareDigests(v.seq)
	}
	c.makeOffer()
}

// makeOffer makes the proof of this replica's snapshot when f+1 replicas attest it.
func (c *Core) makeOffer() {
	if c.snap.mine == nil || c.snap.offer != nil {
		return
	}
	var found []attestation
	for i := range c.snap.attestations {
		if v := &c.snap.attestations[i]; v.seq != 0 && v.agrees(c.snap.mine) && len(found) <= c.group.faulty {
			found = append(found, *v)
		}
	}
	if len(found) <= c.group.faulty {
		return
	}
	b := c.base.state.append([]byte{format, byte(kindOffer)})
	b = wire.AppendUvarint(b, uint64(len(found)))
	for i := range found {
		b = found[i].append(b)
	}
	c.snap.offer, c.snap.offered = b, c.base.state.seq
}

// handleOffer begins to take a snapshot. If the current sender has fallen silent, it asks again: the same sender, or
// another one from the beginning. Thus all bytes come from one known sender if they prove false.
func (c *Core) handleOffer(from int, m *message) {
	if m.state.seq <= c.state.seq || from == c.me || c.peers[from].lied {
		return
	}
	r := c.snap.recv
	if r != nil && (r.writing != 0 || c.now.Sub(r.moved) < 2*c.cfg.StatusInterval) {
		return
	}
	v := m.attestations[0]
	if r == nil || r.from != from || !r.attestation.agrees(&v) {
		c.snap.recv = &receiving{
			state: m.state.clone(), attestation: v, from: from, sum: sha256.New(),
			snapshot: consensus.Snapshot{
				Name: fmt.Sprintf("received-%016x-%08x", v.seq, c.incarnation), Size: v.size, Checksum: v.checksum,
			},
		}
	}
	c.snap.recv.moved = c.now
	c.askChunk()
}

func (c *Core) askChunk() {
	r := c.snap.recv
	b := wire.AppendUvarint([]byte{format, byte(kindAskChunk)}, r.state.seq)
	c.out.Send(c.group.ids[r.from], wire.AppendUvarint(b, uint64(r.offset)))
}

// snapshotTick repeats the question for a chunk that did not come, unless the log has brought this replica further.
func (c *Core) snapshotTick() {
	r := c.snap.recv
	switch {
	case r == nil || r.writing != 0 || c.now.Sub(r.moved) < c.cfg.StatusInterval:
	case r.state.seq <= c.state.seq:
		c.snap.recv = nil
	default:
		c.askChunk()
	}
}

// handleAskChunk reads a chunk for another replica; one at a time for each.
func (c *Core) handleAskChunk(from int, seq uint64, offset int64) {
	if seq != c.base.state.seq || offset >= c.base.snapshot.Size || from == c.me {
		return
	}
	c.snap.fetched = c.now
	for id, asked := range c.snap.reading {
		if asked.to != from {
			continue
		}
		if asked.seq == seq && asked.offset == offset {
			return
		}
		delete(c.snap.reading, id)
	}
	if c.snap.reading == nil {
		c.snap.reading = map[uint64]chunkAsked{}
	}
	c.snap.nextID++
	c.snap.reading[c.snap.nextID] = chunkAsked{from, seq, offset}
	limit := min(int64(c.snap.fit.Bytes(from, c.cfg.SnapshotChunkBytes)), c.base.snapshot.Size-offset)
	c.out.Emit(consensus.ReadChunk{ID: c.snap.nextID, Name: c.base.snapshot.Name, Offset: offset, Limit: int(limit)})
}

// handleChunk takes the next chunk. The last chunk is written, and the file made durable, only if the whole content has
// the attested digest. Otherwise the snapshot is given up, and begins again with the next replica that offers one.
func (c *Core) handleChunk(from int, seq uint64, offset int64, data []byte) {
	r := c.snap.recv
	if r == nil || r.from != from || r.state.seq != seq || r.offset != offset || r.writing != 0 || len(data) == 0 {
		return
	}
	end := offset + int64(len(data))
	if end > r.snapshot.Size {
		c.giveUpSnapshot()
		return
	}
	_, _ = r.sum.Write(data) // never fails
	if end == r.snapshot.Size && digest(r.sum.Sum(nil)) != r.attestation.content {
		c.giveUpSnapshot()
		return
	}
	c.snap.nextID++
	r.writing, r.size, r.moved = c.snap.nextID, len(data), c.now
	snapshot := r.snapshot
	c.out.Emit(consensus.WriteChunk{ID: r.writing, Snapshot: snapshot, Offset: offset, Data: data})
}

// giveUpSnapshot drops the snapshot of a Byzantine sender and takes no more snapshots from it, because it could spoil
// every one.
func (c *Core) giveUpSnapshot() {
	c.metrics.BadChunks++
	c.peers[c.snap.recv.from].lied = true
	c.snap.recv = nil
}

// ChunkWritten goes on with the snapshot that is coming in, or installs it.
func (c *Core) ChunkWritten(now time.Time, id uint64, err error) {
	c.enter(now)
	r := c.snap.recv
	if r == nil || id == 0 || r.writing != id {
		return
	}
	r.writing = 0
	if err != nil {
		c.snap.recv = nil
		return
	}
	r.offset += int64(r.size)
	if r.offset < r.snapshot.Size {
		c.askChunk()
		return
	}
	c.snap.recv = nil
	c.install(r)
}

// install puts the received snapshot in the place of the log through its index, unless this replica has come further
// meanwhile.
func (c *Core) install(r *receiving) {
	if r.state.seq <= c.state.seq {
		c.out.Emit(consensus.Superseded{Name: r.snapshot.Name})
		return
	}
	before := c.base
	c.base = base{r.state, r.snapshot}
	c.state = r.state.clone()
	c.unapplied.Clear()
	c.log = nil
	c.metrics.Installs++
	c.snap.filling.End(c.now)
	c.out.Emit(consensus.Installed{Index: c.state.index, Snapshot: r.snapshot})
	c.loseOwn()
	c.renewIncarnation()
	for from := range c.pools {
		c.settlePool(from)
	}
	c.next = max(c.next, c.state.seq+1)
	c.tellCheckpoint()
	c.dropSettled()
	c.rewrite()
	c.supersede(before)
	c.beginHashing()
	c.status.due = true
	c.execute()
}
