package ledger_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/ledger"
	"github.com/coterie-go/coterie/consensus/internal/ledgertest"
	"github.com/coterie-go/coterie/consensus/internal/signed"
	"github.com/coterie-go/coterie/internal/wire"
)

// follower is a Protocol that commits each certified block, and never votes.
type follower struct{ *ledger.Replica }

func (*follower) Restore(*wire.Reader)       {}
func (*follower) Resume()                    {}
func (*follower) Handle(int, ledger.Message) {}
func (*follower) Repeat(int, uint64, uint64) {}
func (*follower) Advance() time.Time         { return time.Time{} }
func (*follower) Position() (uint64, int)    { return 0, ledger.All }

func (*follower) Excludes(ledger.Statement) bool { return true }

func (f *follower) Learn(b *ledger.Block, c ledger.Certificate) {
	f.Certify(f.Hold(b), c)
	f.Commit(b)
}

// The rules permit more requests than a correct replica sends.
var rules = ledger.Rules{Name: "test", Inflight: 100, Shape: func(*ledger.Message, int) bool { return true }}

func follow(cfg ledger.Config) *ledger.Replica {
	f := new(follower)
	var err error
	if f.Replica, err = ledger.NewReplica(rules, cfg, f); err != nil {
		panic(err)
	}
	return f.Replica
}

func commit(b *ledgertest.Bench, requests []*ledger.Request) {
	block := b.NewBlock(b.Tip().Height+1, 0, b.Tip().Digest, requests)
	(&follower{b.Replica}).Learn(block, b.Certificate(block.Statement(ledger.Confirm, 0)))
	b.Settle()
}

// grow commits blocks with one command each.
func grow(b *ledgertest.Bench, blocks, size int) {
	for id := range blocks {
		b.Propose(b.Now, uint64(id+1), ledgertest.Command(strings.Repeat("x", size)))
		b.Settle()
		commit(b, b.Gather(b.Tip().Digest))
	}
}

func emitted(b *ledgertest.Bench) (entries int) {
	for _, event := range b.Events {
		if c, ok := event.(consensus.Committed); ok {
			entries += len(c.Entries)
		}
	}
	return entries
}

func TestCheckRejectsFalseCertificates(t *testing.T) {
	b := ledgertest.NewBench(t, follow)
	good := b.Certificate(ledger.Statement{Phase: ledger.Confirm, Height: 7})
	check := func(s ledger.Statement, signatures ...ledger.Signature) error {
		return b.Check(b.Now, "a", ledger.Message{Certificate: ledger.Certificate{Statement: s, Signatures: signatures}}.Encode())
	}
	s, x, y, z := good.Statement, good.Signatures[0], good.Signatures[1], good.Signatures[2]
	require.NoError(t, check(s, x, y, z))
	require.ErrorContains(t, check(s, x, y), "has 2 signatures and needs 3")
	require.ErrorContains(t, check(s, x, y, y), "repeated")
	require.ErrorContains(t, check(s, x, y, ledger.Signature{From: 4}), "signer 4")
	require.ErrorIs(t, check(ledger.Statement{Phase: ledger.Confirm, Height: 8}, x, y, z), ledger.ErrProof)
	other := ledgertest.Configs(4)[2]
	other.Group = "another chain"
	require.ErrorIs(t, check(s, x, y, follow(other).Vote(s).Signature), ledger.ErrProof)
	require.ErrorIs(t, b.Check(b.Now, "c", ledger.Message{Vote: follow(other).Vote(s)}.Encode()), ledger.ErrProof)
}

func TestCheckRejectsAlteredAndFutureRequests(t *testing.T) {
	b := ledgertest.NewBench(t, follow)
	block := func(command string) []byte {
		return ledger.Message{Block: b.NewBlock(1, 0, ledger.Digest{}, b.Requests(command))}.Encode()
	}
	require.NoError(t, b.Check(b.Now, "a", block("pay 1")))
	require.ErrorIs(t, b.Check(b.Now, "a", bytes.Replace(block("pay 1"), []byte("pay 1"), []byte("pay 9"), 1)), ledger.ErrProof)
	require.ErrorContains(t, b.Check(b.Now, "a", append([]byte{1, 2, 68, 1}, make([]byte, 67)...)), "number 0")
	future := signed.Command(ledgertest.Configs(1)[0].Key, signed.OpExecute, uint64(b.Now.Add(time.Hour).UnixNano()), nil)
	require.ErrorContains(t, b.Check(b.Now, "a", block(string(future))), "ahead")
}

func TestWrongSettingsAndForeignJournalsAreNamed(t *testing.T) {
	b, configs := ledgertest.NewBench(t, follow), ledgertest.Configs(4)
	configs[0].MaxBatchBytes, configs[3].Group = 777, "copy"
	require.ErrorContains(t, follow(configs[0]).Check(b.Now, "d", b.Sent[0].Payload), "MaxBatchBytes:777")
	require.ErrorContains(t, follow(configs[1]).Replay(b.Records[0]), "another replica or group")
	require.ErrorContains(t, follow(configs[3]).Replay(b.Records[0]), "another replica or group")
	configs[0].Keys["b"] = configs[0].Keys["a"]
	_, err := ledger.NewGroup(rules, configs[0])
	require.ErrorContains(t, err, `same key for "a" and "b"`)
}

func TestRepeatedRequestIsExecutedOnce(t *testing.T) {
	b := ledgertest.NewBench(t, follow)
	commit(b, slices.Repeat(b.Requests("x"), 2))
	commit(b, b.Requests("x"))
	require.Equal(t, 1, emitted(b))
}

func TestReplicaWithLostDiskAndOldClockMakesNewRequests(t *testing.T) {
	b := ledgertest.NewBench(t, follow)
	b.Read(b.Now, 1)
	b.Settle()
	old := b.Gather(ledger.Digest{})
	b.Records = nil
	b.Restart()
	commit(b, old)
	grow(b, 1, 1)
	require.Equal(t, 1, emitted(b))
}

func TestRequestsOfOneSenderAreBounded(t *testing.T) {
	b := ledgertest.NewBench(t, follow)
	for id := range uint64(30) {
		b.Read(b.Now, id+1)
		b.Settle()
	}
	for _, e := range b.Sent {
		require.NoError(t, b.Peers[0].Step(b.Now, "d", e.Payload))
	}
	require.Len(t, b.Peers[0].Gather(ledger.Digest{}), 8)
}

func TestResultsWaitForSlowStateMachine(t *testing.T) {
	b := ledgertest.NewBench(t, follow)
	grow(b, 16, 1<<20)
	require.Equal(t, 15, emitted(b))
	b.Applied(b.Now, 1)
	b.Settle()
	require.Equal(t, 16, emitted(b))
}

func TestLongLogIsFetchedInChunksWithoutPauses(t *testing.T) {
	b := ledgertest.NewBench(t, follow)
	grow(b, 6, 130<<10)
	late := b.Peers[2] // its first helper is d
	late.Tick(b.Now)
	for round := range 3 {
		b.Sent = nil
		for _, e := range late.Ready().Send {
			require.NoError(t, b.Step(b.Now, "c", e.Payload))
			require.NoError(t, b.Step(b.Now, "c", e.Payload))
		}
		b.Settle()
		require.Len(t, b.Sent, 1, "a repeated question gets no second reply")
		require.NoError(t, late.Step(b.Now, "d", b.Sent[0].Payload))
		require.EqualValues(t, 2*(round+1), late.Tip().Height)
	}
}

func TestConflictingCertificateIsReported(t *testing.T) {
	for name, test := range map[string]struct {
		phase              ledger.Phase
		round              uint64 // the first block is committed in round 1
		forks, doubleVotes uint64
	}{
		"committed in the same round":   {ledger.Confirm, 1, 1, 3},
		"committed in an earlier round": {ledger.Confirm, 0, 1, 0},
		"prevoted in a later round":     {ledger.Prevote, 2, 1, 0},
		"prevoted in an earlier round":  {ledger.Prevote, 0, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			b := ledgertest.NewBench(t, follow)
			ours, other := b.NewBlock(1, 0, ledger.Digest{}, b.Requests("x")), b.NewBlock(1, 0, ledger.Digest{}, b.Requests("y"))
			c := b.Certificate(ours.Statement(ledger.Confirm, 1))
			b.Deliver(ledger.Message{Certificate: c})
			(&follower{b.Replica}).Learn(ours, c)
			b.Deliver(ledger.Message{Certificate: b.Certificate(other.Statement(test.phase, test.round))})
			require.Equal(t, test.forks, b.Metrics().Diverged)
			require.Equal(t, test.doubleVotes, b.Metrics().DoubleVotes)
		})
	}
}

func TestAgeIsThatOfTheOldestCommandWithoutACommit(t *testing.T) {
	b := ledgertest.NewBench(t, follow)
	for id := range uint64(3) {
		b.Propose(b.Now, id+1, ledgertest.Command("x"))
		b.Wait(time.Second)
	}
	for depth := 3; depth > 0; depth-- {
		m := b.Metrics()
		require.Equal(t, depth, m.Depth)
		require.Equal(t, time.Duration(depth)*time.Second, m.OldestAge)
		commit(b, b.Gather(b.Tip().Digest)[:1])
	}
	require.Equal(t, ledger.Metrics{Blocks: 3}, b.Metrics())
}
