package embed

import (
	"bytes"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func TestElseIsStoredOnlyUnderTheSecondRules(t *testing.T) {
	for _, upgraded := range []bool{false, true} {
		d, s := newDirect(nil)
		if upgraded {
			d.apply(d.Upgrade())
		}
		bid, ctx := kv.Txn{If: []kv.Compare{kv.Present("a")}, Else: []kv.Op{kv.Get{Span: kv.Key("a")}}}, withOnce(t.Context(), "bid")
		must(s.Commit(ctx, bid, mq.Batch{}))
		must(s.KV().Put(t.Context(), "a", nil))
		require.Equal(t, !upgraded, must(s.Commit(ctx, bid, mq.Batch{})).Succeeded)
	}
}

func TestSecondRulesAreStored(t *testing.T) {
	d, _ := newDirect(nil)
	d.wanted = settings{origin: 7, onceBytes: 1000}
	d.mayBootstrap.Store(true)
	testkit.EqualGolden(t, "rules-2.golden", d.Settle())
	d.apply(d.Settle())
	testkit.EqualGolden(t, "snapshot-2.golden", snapshotOf(d.machine))
	other := must(newMachine(Config{IdempotencyBytes: 1000}))
	require.NoError(t, other.Restore(bytes.NewReader(snapshotOf(d.machine))))
	require.Equal(t, snapshotOf(d.machine), snapshotOf(other))
	require.Nil(t, other.Settle())
}

func TestUpgradedClusterGetsNoGrace(t *testing.T) {
	d, s := newDirect(nil)
	d.apply(d.Upgrade())
	must(s.KV().Grant(t.Context(), time.Minute))
	d.now = d.now.Add(time.Hour)
	d.apply(nil)
	require.Zero(t, d.keys.Metrics().Leases)
}

// The table is linear in the rate, so the quick run takes a hundredth of both figures in docs/http.md.
func TestTableForTenThousandWritesASecond(t *testing.T) {
	testsize.Long(t)
	scale := testsize.N(100, 1)
	d, s := newDirect(nil)
	d.wanted.onceBytes = int64(512 << 20 / scale)
	d.apply(d.Upgrade())
	rate, put := 10_000/scale, kv.Txn{Then: []kv.Op{kv.Put{Key: "orders/2026/0123456789", Value: []byte("paid")}}}
	write := func(i int) uint64 {
		return must(s.Commit(withOnce(t.Context(), strconv.Itoa(i)), put, mq.Batch{})).Revision
	}
	for i := range 360 * rate {
		d.now, d.log = d.now.Add(time.Second/time.Duration(rate)), nil
		write(i)
	}
	require.EqualValues(t, 60*rate+1, write(60*rate), "a response stays for five minutes")
}

func TestLargeResponsesLeaveRoomAndTheLeadersSizeApplies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.change = func(cfg *Config) { cfg.IdempotencyBytes = map[id]int64{"a": 100_000}[cfg.ID] }
		b := c.start("ab", "ab").ready("ab").nodes["b"]
		s := newSite(t, b.Handler())
		s.ok("PUT /v1/kv/large", strings.Repeat("x", 20_000))
		const txn = `{"then": [{"put": {"key": "seen"}}, {"get": {"key": "large"}}]}`
		for i := range 3 {
			s.ok("POST /v1/txn", txn, "Idempotency-Key", strconv.Itoa(i))
		}
		s.fails(429, "POST /v1/txn", txn, "Idempotency-Key", "late")
		s.gives(`{"revision": 5}`, "PUT /v1/kv/small", "", "Idempotency-Key", "small")
		require.NoError(t, b.Compare(soon(t)))
		require.Contains(t, s.ok("GET /metrics", ""), "embed_idempotency_refusals_total 1\n")
		time.Sleep(onceShortest)
		s.ok("POST /v1/txn", txn, "Idempotency-Key", "late")
	})
}

func TestLeaseOutlastsAnOutageOfANewCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("abc", "abc").ready("abc")
		keys := c.nodes["a"].KV()
		alive, dead := must(keys.Grant(soon(t), 10*time.Second)), must(keys.Grant(soon(t), 10*time.Second))
		c.stop("b", "c")
		time.Sleep(time.Minute)
		c.start("bc", "abc")
		require.NoError(t, keys.Renew(soon(t), alive))
		time.Sleep(defaultLeaseGrace)
		require.ErrorIs(t, keys.Renew(soon(t), dead), kv.ErrNoLease)
	})
}

func TestAWatchNamesItsClusterUnderTheFirstRules(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newCluster(t).start("a", "a").ready("a").nodes["a"]
		must(a.KV().Put(soon(t), "k", nil)) // the second rules precede the first write
		a.machine.origin.Store(0)
		require.NotZero(t, must(a.checkPosition(soon(t), position{}, false)).cluster)
	})
}

func TestBackupOfRelease3LeavesTheRulesOfANewCluster(t *testing.T) {
	old, s := newDirect(nil)
	must(s.KV().Grant(t.Context(), time.Minute))
	d, _ := newDirect(nil)
	d.mayBootstrap.Store(true)
	d.apply(d.Settle())
	require.NoError(t, d.Restore(bytes.NewReader(snapshotOf(old.machine))))
	require.True(t, d.upgraded())
	require.Equal(t, defaultLeaseGrace, d.keys.Metrics().LeaseGrace)
	require.Equal(t, 1, d.keys.Metrics().Leases)
}
