package configs

import (
	"context"
	"go/ast"
	"go/types"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/agreement"
	"github.com/coterie-go/coterie/consensus/blockchain"
	"github.com/coterie-go/coterie/consensus/election/bully"
	"github.com/coterie-go/coterie/consensus/election/ring"
	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/consensus/epaxos"
	"github.com/coterie-go/coterie/consensus/hotstuff"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/kv/catalog"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/pbft"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/consensus/tendermint"
	"github.com/coterie-go/coterie/consensus/vsr"
	"github.com/coterie-go/coterie/consensus/zab"
	"github.com/coterie-go/coterie/hashring/dht"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/centralized"
	"github.com/coterie-go/coterie/lock/leased"
	"github.com/coterie-go/coterie/lock/maekawa"
	"github.com/coterie-go/coterie/lock/ricart"
	"github.com/coterie-go/coterie/lock/sharded"
	"github.com/coterie-go/coterie/lock/sqllock"
	"github.com/coterie-go/coterie/lock/suzuki"
	"github.com/coterie-go/coterie/lock/tokenring"
	"github.com/coterie-go/coterie/membership/heartbeat"
	"github.com/coterie-go/coterie/membership/scuttlebutt"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/replication/broadcast"
	"github.com/coterie-go/coterie/replication/broadcast/gossip"
	"github.com/coterie-go/coterie/replication/cache"
	"github.com/coterie-go/coterie/replication/cache/fleet"
	"github.com/coterie-go/coterie/replication/chain"
	"github.com/coterie-go/coterie/replication/leaderless"
	"github.com/coterie-go/coterie/replication/primarybackup"
	"github.com/coterie-go/coterie/replication/snapshot"
	"github.com/coterie-go/coterie/replication/stream"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/txn/mvcc"
	"github.com/coterie-go/coterie/txn/paxoscommit"
	"github.com/coterie-go/coterie/txn/percolator"
	"github.com/coterie-go/coterie/txn/saga"
	"github.com/coterie-go/coterie/txn/threephase"
	"github.com/coterie-go/coterie/txn/twophase"
)

// needUnit lists the durations that decide about data or locks. The Config may have other faults too.
var needUnit = []struct {
	fields string
	row
}{
	{"Window", of(clock.HLCConfig{}, clock.NewHLC)},
	{"SessionTTL", of(consensus.Config{}, startDriver)},
	{"Round", of(agreement.Config{}, agreement.NewOM)},
	{"Interval", of(blockchain.Config{}, blockchain.NewCore)},
	{"Timeout", of(bully.Config{}, bully.NewCore)},
	{"Timeout", of(ring.Config{}, ring.NewCore)},
	{"ElectionTimeout", of(embed.Config{}, startEmbed)},
	{"Timeout", of(epaxos.Config{}, epaxos.NewCore)},
	{"Timeout", of(hotstuff.Config{}, hotstuff.NewCore)},
	{"LeaseGrace", of(kv.Config{}, kv.New)},
	{"TTL Drift", of(kv.LeaseConfig{}, new(kv.Client).KeepAlive)},
	{"TTL", of(catalog.Config{}, catalog.New)},
	{"AckWait TTL Lifetime", of(mq.Queue{Name: "q"}, mq.Queue.Validate)},
	{"MaxAge", of(mq.Log{Name: "l"}, mq.Log.Validate)},
	{"Lease", of(mq.Group{Name: "g", Log: "l"}, mq.Group.Validate)},
	{"Timeout", of(mq.Worker{Workers: 1}, work)},
	{"ElectionTimeout", of(paxos.Config{}, paxos.NewCore)},
	{"ViewTimeout", of(pbft.Config{}, pbft.NewCore)},
	{"ElectionTimeout", of(raft.Config{}, raft.NewCore)},
	{"Timeout", of(tendermint.Config{}, tendermint.NewCore)},
	{"Timeout", of(vsr.Config{}, vsr.NewCore)},
	{"Timeout", of(zab.Config{}, zab.NewCore)},
	{"Interval Refresh Timeout", of(dht.Config{}, dht.NewChord)},
	{"Retain", of(lock.FenceConfig{}, lock.NewFence)},
	{"Lost TryWait", of(centralized.Config{}, centralized.NewCore)},
	{"TTL Drift", of(leased.Config{}, leased.New)},
	{"TTL", of(lock.Options{}, acquire)},
	{"TryWait", of(maekawa.Config{}, maekawa.NewCore)},
	{"TryWait", of(ricart.Config{}, ricart.NewCore)},
	{"TTL", of(sharded.Config{}, sharded.Open)},
	{"TTL", of(sqllock.Config{}, sqllock.Open)},
	{"Lost TryWait", of(suzuki.Config{}, suzuki.NewCore)},
	{"TryWait", of(tokenring.Config{}, tokenring.NewCore)},
	{"Interval Timeout", of(heartbeat.Config{}, heartbeat.NewCore)},
	{"Interval", of(scuttlebutt.Config{}, scuttlebutt.NewCore)},
	{"ProbeInterval ProbeTimeout SyncInterval RetryInterval ForgetAfter", of(swim.Config{}, swim.NewCore)},
	{"ElectionTimeout", of(broadcast.Config{}, broadcast.NewCore)},
	{"Keep", of(gossip.Config{}, gossip.NewCore)},
	{"TTL IdleTTL StoreTimeout", of(cache.Config[string, int]{}, cache.New[string, int])},
	{"TTL Lease FallbackAfter", of(fleet.CoreConfig{}, fleet.NewCore)},
	{"TTL Lease FallbackAfter", of(fleet.Config[int]{}, fleet.Start[int])},
	{"Lease RestartWait", of(chain.Config{}, chain.NewCore)},
	{"HintTTL Grace", of(leaderless.Config{}, leaderless.NewCore)},
	{"FailoverWait", of(primarybackup.Config{}, primarybackup.NewCore)},
	{"Wait Timeout", of(snapshot.Config{}, snapshot.Wrap)},
	{"Idle Skip MaxAhead", of(stream.Window[int, int, int]{}, stream.Window[int, int, int].Open)},
	{"Idle Skip MaxAhead", of(stream.Pattern[int, int]{}, stream.Pattern[int, int].Open)},
	{"History", of(mvcc.Config{}, mvcc.Open)},
	{"PrepareTimeout WorkTimeout", of(paxoscommit.Config{}, paxoscommit.NewCore)},
	{"LockTTL ReaderTTL", of(percolator.Config{}, percolator.Open)},
	{"Timeout", of(saga.Definition{Name: "d", Steps: steps}, startSaga)},
	{"Timeout", of(saga.Step{Name: "s", Do: noWork}, startStep)},
	{"MaxDelay", of(threephase.Config{}, threephase.NewCore)},
	{"PrepareTimeout", of(twophase.Config{}, twophase.NewCore)},
}

// mayBeShort lists all other durations, by the reason.
var mayBeShort = map[string][]string{
	"it only paces messages or work": {
		"clock/clocksync.BerkeleyConfig Interval", "clock/clocksync.CristianConfig Interval", "consensus/agreement.BenOrConfig Retry",
		"consensus.ClientConfig TryTimeout", "consensus/election/ring.Config Resend", "consensus/mq.Queue Backoff MaxBackoff",
		"consensus/paxos.Config HeartbeatInterval", "consensus/paxos.SynodConfig Timeout", "consensus/paxos.FastSynodConfig Timeout",
		"consensus/pbft.ClientConfig TryTimeout", "consensus/pbft.Config StatusInterval", "consensus.NodeConfig ElectionTimeout",
		"consensus/raft.Config HeartbeatInterval QuiesceAfter", "crdt/gossip.Config Resend AntiEntropy",
		"lock/centralized.Config Resend", "lock/deadlock.Config Delay Resend", "lock/maekawa.Config Resend", "lock/ricart.Config Resend",
		"lock/suzuki.Config Resend", "lock/tokenring.Config Resend", "quorum/abd.Config Resend Hedge", "quorum.CallConfig Hedge",
		"replication/broadcast.Config Resend", "replication/broadcast/gossip.Config Interval Graft", "replication/cache.Config MaxDelay",
		"replication/chain.Config Poll Heartbeat", "replication/dgc.Config Resend",
		"replication/leaderless.Config Resend HintAfter SyncEvery", "replication/merkle.SyncConfig Resend Interval",
		"replication/primarybackup.Config Heartbeat Poll", "replication/primarybackup.Window Age", "replication/snapshot.Config Resend",
		"replication/snapshot/recovery.Config Interval CheckpointEvery", "replication/stream.Config Poll",
		"txn/paxoscommit.Config Resend", "txn/saga.Config MaxBackoff", "txn/saga.Step Backoff", "txn/saga/choreo.Config Resend",
		"txn/twophase.Config Resend InquireAfter",
	},
	"it limits a call, which then fails": {
		"clock.HLCConfig MaxOffset", "consensus.Config CloseTimeout", "consensus/kv.ClientConfig LeaderTimeout",
		"consensus/kv/etcd.Config Timeout", "consensus/mq/jetstream.Config Timeout", "quorum.Stragglers Timeout",
		"replication/cache.Config LoadTimeout", "replication/cache/fleet.Config Timeout", "replication/leaderless.Config Timeout",
		"replication/merkle.SyncConfig GiveUp", "replication/primarybackup.Config MasterWait CloseTimeout",
		"replication/primarybackup.SessionStore Patience", "txn/percolator.Config OpenTimeout", "txn/saga/choreo.Config SendTimeout",
	},
	"a short value is as safe as the default": {
		"consensus/kv/catalog.Config MaxStale", "consensus/mq.Worker Grace", "replication/cache.Config Stale NotFoundTTL",
		"replication/cache/fleet.Config Stale NotFoundTTL", "replication/cache/fleet.CoreConfig Stale NotFoundTTL",
		"replication/session.Config MaxAge", "replication/stream.Pattern Wait", "replication/stream.Window Wait Revise",
	},
	"it belongs to one message or call, and may be the rest of a deadline": {
		"consensus/mq.Message Delay TTL", "consensus/mq.Retry After", "consensus/mq.Take Wait", "consensus/mq.Read Wait",
		"replication/cache.Options TTL", "replication/stream.Read Wait",
	},
	"it describes clocks, networks or events, which may be that fast": {
		"clock/clocksync.BerkeleyConfig Timeout MaxDelay MaxSkew", "clock/clocksync.CristianConfig MaxDelay MinDelay",
		"consensus.InlineConfig WriteTime", "membership/phi.Config MinStdDev Pause First", "membership/phi.ChenConfig Interval Margin",
		"membership/phi.MonitorConfig MaxLocalPause", "quorum.Model MaxLatency", "quorum.Profile Latency",
		"replication/stream.Assign Size Slide Gap", "replication/stream.Pattern Within",
	},
	"it only steers requests": {
		"hashring/balance.Config Decay", "membership/registry.Check Interval Timeout", "membership/registry.DNSConfig Interval Timeout",
		"membership/registry.Options Drain",
	},
	"it is a result": {
		"clock/clocksync.Adjust By", "clock/clocksync.Estimate Offset Error", "clock/clocksync.Sample Offset Delay Error",
		"consensus/blockchain.Block Time", "consensus/kv.LeaseInfo TTL Left", "consensus/kv/catalog.StaleError Age",
		"consensus/mq.Backlog OldestAge", "consensus/mq.Delivery AckWait", "consensus/mq.Info OldestAge", "hashring/balance.Stats Latency",
		"quorum.Report Latency", "replication/consistency.Bar Call Return", "replication/consistency.Operation Call Return",
		"replication/consistency.Staleness Age", "replication/stream.Stamp Silent", "txn/twophase/sqltxn.Branch Age",
	},
}

func TestDurationWithoutAUnitIsRejected(t *testing.T) {
	for _, r := range needUnit {
		for field := range strings.FieldsSeq(r.fields) {
			t.Run(r.name()+"."+field, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
					defer link.Close()
					config := reflect.New(reflect.TypeOf(r.config)).Elem()
					config.Set(reflect.ValueOf(r.config))
					config.FieldByName(field).SetInt(3600)
					_, err := suppliesOf(t, "a", nodes, link).call(r.constructors[0], config)
					require.Error(t, err)
					require.Regexp(t, field+`( is| of)? 3\.6µs`, err.Error())
				})
			})
		}
	}
}

// Metrics are results, and the packages of transport hold no data and no locks.
func TestEachDurationHasADecision(t *testing.T) {
	testsize.OneGoroutine(t)
	var decided, found []string
	decide := func(owner, fields string) {
		for field := range strings.FieldsSeq(fields) {
			decided = append(decided, owner+"."+field)
		}
	}
	for _, r := range needUnit {
		decide(r.name(), r.fields)
	}
	for _, list := range mayBeShort {
		for _, line := range list {
			owner, fields, _ := strings.Cut(line, " ")
			decide(owner, fields)
		}
	}
	eachStruct(t, func(dir, name string, fields []*ast.Field) {
		if strings.HasSuffix(name, "Metrics") || strings.HasPrefix(dir, "transport") {
			return
		}
		for _, field := range fields {
			for _, id := range field.Names {
				if id.IsExported() && strings.TrimLeft(types.ExprString(field.Type), "*[]") == "time.Duration" {
					found = append(found, dir+"."+name+"."+id.Name)
				}
			}
		}
	})
	assert.ElementsMatch(t, decided, found, "check a new duration by valid.Unit and list it in needUnit, or give its reason in mayBeShort")
}

func startDriver(machine coterie.StateMachine, journal coterie.Journal, snapshots coterie.Snapshots, cfg consensus.Config) error {
	node, err := raft.Start(raft.Config{
		ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, StateMachine: machine, Journal: journal, Snapshots: snapshots, Driver: cfg,
	})
	if err == nil {
		return node.Close()
	}
	return err
}

func work(ctx context.Context, w mq.Worker) error {
	return w.Work(ctx, func(context.Context, mq.Delivery) error { return nil })
}

func acquire(ctx context.Context, o lock.Options) error {
	client := must(leased.New(leased.Config{Replica: struct{ coterie.Replica }{}})) // no request reaches the replica
	defer client.Close()
	_, err := client.Acquire(ctx, "name", o)
	return err
}

func startSaga(journal coterie.Journal, d saga.Definition) error {
	_, err := saga.Start(saga.Config{Journal: journal, Definitions: []saga.Definition{d}})
	return err
}

func startStep(journal coterie.Journal, s saga.Step) error {
	return startSaga(journal, saga.Definition{Name: "d", Steps: []saga.Step{s}})
}
