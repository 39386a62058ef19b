package metrics_test

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/consensus/epaxos"
	"github.com/coterie-go/coterie/consensus/hotstuff"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/pbft"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/consensus/tendermint"
	crdtgossip "github.com/coterie-go/coterie/crdt/gossip"
	"github.com/coterie-go/coterie/crdt/ot"
	"github.com/coterie-go/coterie/hashring/shard"
	"github.com/coterie-go/coterie/lock/leased"
	"github.com/coterie-go/coterie/membership/coordinate"
	"github.com/coterie-go/coterie/membership/registry"
	"github.com/coterie-go/coterie/membership/scuttlebutt"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/quorum/abd"
	"github.com/coterie-go/coterie/replication/backup"
	"github.com/coterie-go/coterie/replication/broadcast"
	broadcastgossip "github.com/coterie-go/coterie/replication/broadcast/gossip"
	"github.com/coterie-go/coterie/replication/cache"
	"github.com/coterie-go/coterie/replication/cache/fleet"
	"github.com/coterie-go/coterie/replication/chain"
	"github.com/coterie-go/coterie/replication/leaderless"
	"github.com/coterie-go/coterie/replication/primarybackup"
	"github.com/coterie-go/coterie/replication/sealed"
	"github.com/coterie-go/coterie/replication/stream"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/transport/metrics"
	"github.com/coterie-go/coterie/transport/resilience"
	"github.com/coterie-go/coterie/transport/rpc"
	"github.com/coterie-go/coterie/transport/rpc/access"
	"github.com/coterie-go/coterie/transport/rpc/spans"
	"github.com/coterie-go/coterie/transport/sim/live"
	"github.com/coterie-go/coterie/transport/tcp"
	"github.com/coterie-go/coterie/transport/udp"
	"github.com/coterie-go/coterie/txn/locking"
	"github.com/coterie-go/coterie/txn/mvcc"
	"github.com/coterie-go/coterie/txn/paxoscommit"
	"github.com/coterie-go/coterie/txn/percolator"
	"github.com/coterie-go/coterie/txn/saga"
	"github.com/coterie-go/coterie/txn/saga/choreo"
	"github.com/coterie-go/coterie/txn/twophase"
	"github.com/coterie-go/coterie/txn/twophase/sqltxn"
)

var update = flag.Bool("update", false, "rewrite testdata/names.txt")

// library is a Set with the snapshots of this module.
type library struct {
	set   metrics.Set
	types []string // as "import/path.Name"
}

func add[T any](l *library, name string) error {
	l.types = append(l.types, reflect.TypeFor[T]().PkgPath()+"."+reflect.TypeFor[T]().Name())
	return metrics.Add(&l.set, name, nil, zero[T])
}

func addLibrary(t *testing.T) *library {
	t.Helper()
	l := new(library)
	require.NoError(t, errors.Join(
		metrics.Runtime(&l.set),
		add[clock.HLCMetrics](l, "clock_hlc"),
		add[clock.IntervalMetrics](l, "clock_interval"),
		add[epaxos.Metrics](l, "epaxos"),
		add[hotstuff.Metrics](l, "hotstuff"),
		add[paxos.Metrics](l, "paxos"),
		add[pbft.Metrics](l, "pbft"),
		add[raft.Metrics](l, "raft"),
		add[tendermint.Metrics](l, "tendermint"),
		add[crdtgossip.Metrics](l, "crdt_gossip"),
		add[ot.Metrics](l, "crdt_ot"),
		add[shard.Metrics](l, "shard_router"),
		add[coordinate.Metrics](l, "coordinate"),
		add[registry.Metrics](l, "registry"),
		add[scuttlebutt.Metrics](l, "scuttlebutt"),
		add[swim.Metrics](l, "swim"),
		add[abd.Metrics](l, "abd"),
		add[broadcast.Metrics](l, "broadcast"),
		add[broadcastgossip.Metrics](l, "broadcast_gossip"),
		add[cache.Metrics](l, "cache"),
		add[fleet.Metrics](l, "fleet"),
		add[chain.Metrics](l, "chain"),
		add[leaderless.Metrics](l, "leaderless"),
		add[primarybackup.Metrics](l, "primarybackup"),
		add[stream.Metrics](l, "stream"),
		add[wal.Metrics](l, "wal"),
		add[sealed.Metrics](l, "sealed"),
		add[transport.MuxMetrics](l, "transport_mux"),
		add[transport.NetworkMetrics](l, "transport_network"),
		add[host.Metrics](l, "host"),
		add[metrics.ObjectiveMetrics](l, "objective"),
		add[rpc.BalanceMetrics](l, "rpc_balance"),
		add[rpc.ClientMetrics](l, "rpc_client"),
		add[rpc.ServerMetrics](l, "rpc_server"),
		add[spans.Metrics](l, "spans"),
		add[access.Metrics](l, "access"),
		add[live.CaptureMetrics](l, "live_capture"),
		add[live.Metrics](l, "live"),
		add[tcp.Metrics](l, "tcp"),
		add[udp.Metrics](l, "udp"),
		add[locking.Metrics](l, "locking"),
		add[mvcc.Metrics](l, "mvcc"),
		add[paxoscommit.Metrics](l, "paxoscommit"),
		add[percolator.Metrics](l, "percolator"),
		add[saga.Metrics](l, "saga"),
		add[sqltxn.Metrics](l, "sqltxn"),
		add[twophase.Metrics](l, "twophase"),
		add[coterie.Status](l, "status"),
		add[consensus.DriverMetrics](l, "driver"),
		add[kv.Metrics](l, "kv"),
		add[kv.Status](l, "kv_status"),
		add[kv.LeaseInfo](l, "kv_lease"),
		add[embed.Metrics](l, "embed"),
		add[mq.Metrics](l, "mq"),
		add[mq.Info](l, "mq_info"),
		add[mq.PartitionInfo](l, "mq_partition"),
		add[paxos.PeerMetrics](l, "paxos_peer"),
		add[raft.PeerMetrics](l, "raft_peer"),
		add[leased.Metrics](l, "leased"),
		add[backup.Info](l, "backup"),
		add[leaderless.Status](l, "leaderless_status"),
		add[resilience.Metrics](l, "policy"),
		add[resilience.BreakerMetrics](l, "breaker"),
		add[resilience.BulkheadMetrics](l, "bulkhead"),
		add[resilience.ConcurrencyMetrics](l, "concurrency"),
		add[resilience.LimiterMetrics](l, "limiter"),
		add[resilience.RetryMetrics](l, "retry"),
		add[resilience.ShedderMetrics](l, "shedder"),
		add[rpc.Info](l, "rpc_info"),
		add[rpc.MethodMetrics](l, "rpc_method"),
		add[rpc.TargetMetrics](l, "rpc_target"),
		add[choreo.Status](l, "choreo_status"),
		add[paxoscommit.Status](l, "paxoscommit_status"),
		add[saga.Status](l, "saga_status"),
		add[stream.OperatorMetrics](l, "operator"),
		add[stream.SourceMetrics](l, "source"),
		add[twophase.Status](l, "twophase_status"),
	))
	return l
}

// Dashboards depend on names and kinds, so a change may only add lines to the file.
func TestNamesMatchTheGoldenFile(t *testing.T) {
	var names []byte
	for _, family := range addLibrary(t).set.Gather(t.Context()) {
		names = fmt.Appendln(names, family.Name, family.Kind)
	}
	const golden = "testdata/names.txt"
	if *update {
		require.NoError(t, os.WriteFile(golden, names, 0o644))
	}
	want, err := os.ReadFile(golden)
	require.NoError(t, err)
	require.Equal(t, string(want), string(names), "after you add a metric, run this test with -update")
}

func TestEverySnapshotOfTheLibraryFitsASet(t *testing.T) {
	added, root := addLibrary(t).types, os.DirFS("../..")
	declaration := regexp.MustCompile(`(?m)^type ((?:[A-Z]\w*)?(?:Metrics|Status|Info)) struct`)
	found := 0
	require.NoError(t, fs.WalkDir(root, ".", func(file string, d fs.DirEntry, err error) error {
		if _, missing := fs.Stat(root, path.Join(file, "go.mod")); file != "." && missing == nil ||
			err == nil && slices.Contains([]string{"internal", "examples", "testdata", ".git"}, d.Name()) && d.IsDir() {
			return fs.SkipDir
		}
		if err != nil || path.Ext(file) != ".go" || strings.HasSuffix(file, "_test.go") {
			return err
		}
		source, err := fs.ReadFile(root, file)
		for _, match := range declaration.FindAllSubmatch(source, -1) {
			found++
			name := path.Join("github.com/coterie-go/coterie", path.Dir(file)) + "." + string(match[1])
			assert.True(t, slices.Contains(added, name), "addLibrary lacks %s", name)
		}
		return err
	}))
	require.Greater(t, found, len(added)/2)
}

func TestHelpTextsOfTheLibraryAreSentences(t *testing.T) {
	for _, family := range addLibrary(t).set.Gather(t.Context()) {
		assert.Regexp(t, `^[A-Z].* .*\.$`, family.Help, family.Name)
		assert.NotContains(t, family.Help, "shows the field", `give the field a tag "help"`)
	}
}
