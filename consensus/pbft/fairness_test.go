package pbft

import (
	"crypto/sha256"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus"
)

// request is one of replica 2, signed by it.
func (b *bench) request(incarnation, num uint64, text string) *request {
	const from = 2
	b.t.Helper()
	q := &request{from: from, incarnation: incarnation, num: num, commands: [][]byte{command(text)}}
	q.raw = q.appendUnsigned(nil)
	q.raw = append(q.raw, b.core.group.sign(b.signers[from].cfg.Key, q.raw)...)
	parsed, err := readRequest(q.raw)
	require.NoError(b.t, err)
	return parsed
}

// §4.5.2: "a faulty primary cannot impede progress": it may order all that others want and leave out one replica's
// requests. The timer of a request that is passed over runs on, whatever else is executed.
func TestPaper452ARequestThatIsPassedOverDeposesThePrimary(t *testing.T) {
	b := newBench(t, "b")
	b.decide(1, newBatch([]*request{b.request(1, 1, "not yet")}), 3)
	b.step(2, payloadOf(b.request(1, 2, "left out").raw))
	began := b.now
	for seq := uint64(2); b.core.view == 0 && seq <= 200; seq++ {
		b.decide(seq, b.batchOf(seq-1, "x"), 3)
		b.now = b.now.Add(20 * time.Millisecond)
		b.core.Tick(b.now)
		b.take()
		if seq%2 == 0 { // the watermarks move on
			for _, from := range []int{0, 3} {
				b.sendVote(kindCheckpoint, from, 0, seq, b.core.state.digest())
			}
		}
	}
	require.EqualValues(t, 1, b.core.view, "deposed")
	require.InDelta(t, b.core.cfg.ViewTimeout.Seconds(), b.now.Sub(began).Seconds(), 0.1)
	require.GreaterOrEqual(t, b.count(kindRequest, nil), 2, "and was told of the request more than once")
}

// A primary whose batches take long is not deposed: it is late with everything, and passes nobody over.
func TestSlowBatchesDeposeNobody(t *testing.T) {
	b := newBench(t, "b")
	b.step(2, payloadOf(b.request(1, 1, "late").raw))
	for seq := uint64(1); seq <= 4; seq++ {
		b.decide(seq, b.batchOf(seq, "x"), 3)
		b.now = b.now.Add(900 * time.Millisecond)
		b.core.Tick(b.now)
		b.take()
	}
	require.Zero(t, b.core.view)
}

// A Byzantine replica shows the primary an incarnation of which it keeps the first request to itself, and the others one that
// they can wait for. The primary orders what is shown to it whole.
func TestAnIncarnationBeginsWithItsFirstRequest(t *testing.T) {
	b := newBench(t, "a")
	b.step(2, payloadOf(b.request(9, 2, "never").raw))
	first := b.request(1, 1, "first")
	b.step(3, payloadOf(first.raw)) // passed on by one that waits for it
	ordered := b.count(kindPrePrepare, func(m *message) bool {
		return slices.ContainsFunc(m.batch.requests, func(q *request) bool { return q.from == 2 && q.incarnation == 1 })
	})
	require.Equal(t, 3, ordered)
}

// A replica that offers a snapshot and then sends other bytes is not asked again, or it could keep this one from ever
// catching up.
func TestWhoLiesOfASnapshotIsNotAskedAgain(t *testing.T) {
	b := newBench(t, "b")
	st := newState(4)
	st.seq, st.index = 4, 2
	content := []byte("the content")
	offer := st.append([]byte{format, byte(kindOffer)})
	offer = append(offer, 2)
	for _, from := range []int{2, 3} {
		v := attestation{seq: 4, state: st.digest(), size: int64(len(content)), checksum: 7, content: sha256.Sum256(content), from: from}
		v.sig = b.core.group.sign(b.signers[from].cfg.Key, v.appendUnsigned(nil))
		offer = v.append(offer)
	}
	written := func() {
		for _, e := range b.events {
			if w, ok := e.(consensus.WriteChunk); ok {
				b.core.ChunkWritten(b.now, w.ID, nil)
			}
		}
		b.events = nil
		b.take()
	}
	// The Byzantine node sends the beginning and falls silent; who goes on in its place is not blamed.
	b.step(0, offer)
	b.step(0, appendChunk(4, 0, []byte("liar")))
	written()
	b.now = b.now.Add(2 * b.core.cfg.StatusInterval)
	b.step(3, offer)
	b.step(3, appendChunk(4, 0, content[:4]))
	written()
	b.step(3, appendChunk(4, 4, content[4:7]))
	written()
	require.Zero(t, b.core.Metrics().BadChunks)

	// Then 3 falls silent, and the Byzantine node comes back to spoil the end.
	b.now = b.now.Add(2 * b.core.cfg.StatusInterval)
	b.step(0, offer)
	b.step(0, appendChunk(4, 0, []byte("the contenT")))
	require.EqualValues(t, 1, b.core.Metrics().BadChunks)
	b.sent, b.to = nil, nil
	b.step(0, offer)
	require.Zero(t, b.count(kindAskChunk, nil), "it is not believed again")
	b.step(3, offer)
	require.Equal(t, 1, b.count(kindAskChunk, nil))
	b.step(3, appendChunk(4, 0, content))
	written()
	require.EqualValues(t, 4, b.core.state.seq)
}
