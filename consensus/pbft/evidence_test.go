package pbft

import (
	"bytes"
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/signed"
	"github.com/coterie-go/coterie/internal/greeting"
)

func (b *bench) doubleVoters() (ids []coterie.NodeID) {
	for _, event := range b.events {
		if d, ok := event.(signed.DoubleVote); ok {
			ids = append(ids, d.Replica)
		}
	}
	require.Len(b.t, ids, int(b.core.Metrics().DoubleVotes))
	return ids
}

// proof returns the votes of a, b and d for a batch with the number 1.
func (b *bench) proof(k kind, view uint64, x *batch) (votes certificate) {
	for _, peer := range []int{0, 1, 3} {
		if k == kindPrepare && peer == b.core.group.primary(view) {
			votes = append(certificate{b.vote(kindPrePrepare, peer, view, 1, x.digest)}, votes...)
		} else {
			votes = append(votes, b.vote(k, peer, view, 1, x.digest))
		}
	}
	return votes
}

func TestDoubleVoteNamesItsSignerAndNotItsSender(t *testing.T) {
	for k, signer := range map[kind]int{kindPrePrepare: 0, kindPrepare: 1, kindCommit: 1} {
		b := newBench(t, "c")
		x, y := b.batchOf(1, "x"), b.batchOf(1, "y")
		b.decide(1, x, 1, 3)
		require.Empty(t, b.doubleVoters())
		v := b.vote(k, signer, 0, 1, y.digest)
		payload := payloadOf(v.append(nil))
		if k == kindPrePrepare {
			payload = b.core.prePrepare(v, y)
		}
		b.step(3, payload)
		b.step(3, payload)
		require.Equal(t, b.core.group.ids[signer:signer+1], b.doubleVoters(), k)
		require.Zero(t, b.core.Metrics().Diverged, "one faulty replica is not a fork")
	}
}

func TestConflictingCertificateIsReported(t *testing.T) {
	decide := func(b *bench, view uint64, x *batch) {
		b.step(0, appendDecided([]byte{format, byte(kindDecided)}, []decided{{x, b.proof(kindCommit, view, x)}}))
	}
	prepare := func(b *bench, view uint64, x *batch) {
		vc := viewChange{view: 9, prepared: []certificate{b.proof(kindPrepare, view, x)}}
		raw := vc.unsigned()
		b.step(0, payloadOf(append(raw, b.core.group.sign(b.signers[0].cfg.Key, raw)...)))
	}
	commit := func(b *bench, view uint64, x *batch) {
		for _, peer := range []int{0, 1, 3} {
			require.Zero(b.t, b.core.Metrics().Diverged)
			b.sendVote(kindCommit, peer, view, 1, x.digest)
		}
	}
	for name, test := range map[string]struct {
		send   func(b *bench, view uint64, x *batch)
		view   uint64 // the first batch is committed in view 1
		fork   bool
		voters []coterie.NodeID
	}{
		"committed in the same view":   {decide, 1, true, []coterie.NodeID{"a", "b", "d"}},
		"committed in an earlier view": {decide, 0, true, nil},
		"single commits":               {commit, 4, true, nil},
		"prepared in a later view":     {prepare, 4, true, nil},
		"prepared in an earlier view":  {prepare, 0, false, nil},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t, "c")
			decide(b, 1, b.batchOf(1, "x"))
			test.send(b, test.view, b.batchOf(1, "y"))
			require.Equal(t, test.fork, b.core.Metrics().Diverged == 1)
			require.Equal(t, test.voters, b.doubleVoters())
		})
	}
}

// twoFaced sends a second, different commit after each commit.
type twoFaced struct {
	coterie.Transport
	signer *Core
}

func (l twoFaced) Send(to coterie.NodeID, payload []byte) error {
	err := l.Transport.Send(to, payload)
	var m message
	if inner, _ := greeting.Unwrap(payload); err == nil && m.decode(inner) == nil && m.kind == kindCommit {
		m.vote.digest[0]++
		return l.Transport.Send(to, bytes.Replace(payload, inner, resign(l.signer, m.vote), 1))
	}
	return err
}

func TestNodeLogsDoubleVotesRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		nodes, _ := startGroup(t, func(cfg *Config) {
			switch cfg.ID {
			case "b":
				cfg.Transport = twoFaced{cfg.Transport, newBench(t, "b").core}
			case "c":
				cfg.Log = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
			}
		})
		for range 3 {
			_, err := nodes[0].Propose(t.Context(), []byte("x add"))
			require.NoError(t, err)
			synctest.Wait()
		}
		m, err := nodes[2].Metrics(t.Context())
		require.NoError(t, err)
		require.Greater(t, m.DoubleVotes, uint64(1))
		require.NoError(t, nodes[2].Close())
		require.Regexp(t, `^\S+ level=WARN .*two different votes.* replica=b position=\d+ round=0\n$`, log.String())
	})
}
