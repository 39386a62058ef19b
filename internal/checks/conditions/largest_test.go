package conditions

import (
	"context"
	"math"
	"path"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// lifter sets one numeric field to the largest value of its type. Users write that value for "no limit".
type lifter struct {
	field string // such as raft.Config.Driver.MaxSessions

	mu   sync.Mutex
	seen []string // the numeric fields of all Configs that have passed
}

var typeArguments = regexp.MustCompile(`\[.*`)

// lifted returns a Config with the lifter's field at its maximum. The lifter may be nil.
func lifted[C any](l *lifter, cfg C) C {
	if l != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		v := reflect.ValueOf(&cfg).Elem()
		l.visit(typeArguments.ReplaceAllString(v.Type().String(), ""), v)
	}
	return cfg
}

func (l *lifter) visit(name string, v reflect.Value) {
	if v.Kind() == reflect.Struct {
		for field, value := range v.Fields() {
			if field.IsExported() {
				l.visit(name+"."+field.Name, value)
			}
		}
	}
	if !v.CanInt() && !v.CanUint() && !v.CanFloat() {
		return
	}
	if !slices.Contains(l.seen, name) {
		l.seen = append(l.seen, name)
	}
	switch {
	case name != l.field:
	case v.CanInt():
		v.SetInt(math.MaxInt64 >> (64 - v.Type().Bits()))
	case v.CanUint():
		v.SetUint(math.MaxUint64 >> (64 - v.Type().Bits()))
	default:
		v.SetFloat(math.MaxFloat64)
	}
}

// rejection returns the error of a constructor, also if must has turned it into a panic.
func rejection(start func() error) (err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case runtime.Error:
			panic(r)
		case error:
			err = r
		default:
			panic(r)
		}
	}()
	return start()
}

// playLifted gives the last nodes of a group the field. The group must work, also after a restart.
func playLifted(t *testing.T, a *adapter, l *lifter, nodes int) (fault string) {
	changed := *a
	changed.start = func(p *process) (n *node, err error) {
		p.lifter = pick(slices.Index(p.peers, p.id) >= len(p.peers)-nodes, l)
		err = rejection(func() error { n, err = a.start(p); return err })
		return n, err
	}
	return play(t, &changed, scenario{run: (*group).ordinaryUse}, 0)
}

var spinWarning = regexp.MustCompile("Tick at a time in the past")

// ordinaryUse makes each call, lets a follower catch up, and restarts the group.
func (g *group) ordinaryUse() {
	defer func() {
		if g.warnings(spinWarning) > 0 {
			fail("a core spins")
		}
	}()
	g.sync = time.Millisecond // so that a timeout of zero expires
	ids := g.begin()
	g.otherCalls()
	at := g.process(ids[0]).node
	if r, ok := at.api.(consensus.Replica); ok && g.has&remote != 0 {
		c := must(kv.NewClient(kv.ClientConfig{Replica: r})) // it opens a session
		if err := g.call(maxWait, func(ctx context.Context) error { return second(c.Put(ctx, "session", nil)) }); err != nil {
			fail("a write in a session: %v", err)
		}
	}
	if at.wait != nil {
		if err := g.call(time.Second, at.wait); except(err, context.DeadlineExceeded) != nil {
			fail("a call does not wait: %v", err)
		}
	}
	if g.has&state != 0 {
		g.stop(ids[1])
	}
	g.load(2, pick(g.has&values != 0, 32<<10), numbered("large"))
	g.start(without(ids, g.up()...)...)
	g.intact(ids...)
	if g.has&timeouts != 0 {
		leader := g.roles()[0]
		g.isolate(leader)
		g.progress(maxWait, "failover", without(ids, leader)...)
		g.heal()
	}
	for _, n := range ids {
		g.stop(n)
	}
	g.start(ids...)
}

// withoutEffect lists the fields that a protocol rejects with any value, because it has a field of its own for them.
var withoutEffect = map[string]string{
	"hotstuff.Config":   "Driver.SnapshotBytes Driver.SnapshotEntries",
	"pbft.Config":       "Driver.SnapshotBytes Driver.SnapshotEntries",
	"tendermint.Config": "Driver.SnapshotBytes Driver.SnapshotEntries",
}

// rejectedMaxima lists the fields whose largest value release 5 has rejected. Do not add to it: a new rejection breaks programs.
var rejectedMaxima = map[string]string{
	"abd.Config":           "Faulty Form",
	"broadcast.Config":     "ElectionTimeout Order Resend",
	"cache.Config":         "Jitter MaxBytes Write",
	"centralized.Config":   "Resend",
	"chain.Config":         "Heartbeat Lease MaxCommandBytes SnapshotBytes",
	"clock.HLCConfig":      "Floor.Time Window",
	"dgc.Config":           "Method",
	"embed.Config":         "LogBytes",
	"epaxos.Config":        "MaxCommandBytes Timeout",
	"fleet.Config":         "ClockDrift Coherence HotAfter Lease",
	"gossip.Config":        "Fanout Graft Interval Keep Mode",
	"hotstuff.Config":      "Driver.MaxPending MaxBatchBytes MaxCommandBytes SnapshotBytes Timeout",
	"leaderless.Config":    "Grace HintAfter HintTTL N R Resend SyncEvery Timeout W",
	"leased.Config":        "Drift TTL",
	"locking.Config":       "Policy",
	"merkle.Config":        "Hash",
	"merkle.SyncConfig":    "GiveUp Interval Resend",
	"mvcc.Config":          "Level",
	"paxos.Config":         "Alpha ClockDrift Driver.MaxPending",
	"pbft.Config":          "CheckpointInterval Driver.MaxPending StatusInterval",
	"phi.ChenConfig":       "Window",
	"phi.Config":           "Model Threshold Window",
	"primarybackup.Config": "CloseTimeout FailoverWait Heartbeat Initial.Acks Initial.Epoch Initial.MinBackups Initial.Mode MasterWait Poll Window.Age",
	"raft.Config":          "ClockDrift Driver.MaxPending",
	"ring.Config":          "Resend",
	"rpc.ClientConfig":     "MaxMessage Options.Hedge Options.Semantics",
	"rpc.ServerConfig":     "MaxMessage",
	"scuttlebutt.Config":   "MaxPacket",
	"session.Config":       "Guarantees",
	"swim.Config":          "ForgetAfter MaxPacket ProbeInterval ProbeTimeout RetryInterval SuspicionMult SyncInterval",
	"tcp.Config":           "MaxPayload",
	"tendermint.Config":    "Driver.MaxPending MaxBatchBytes MaxCommandBytes SnapshotBytes Timeout",
	"udp.Config":           "MaxDatagram",
}

// disablingMaxima lists the fields whose largest value turns off work that the scenario needs. An interval then means "never".
// The nodes must still start, and must not spin.
var disablingMaxima = map[string]string{
	"abd.Config": "Hedge", "chain.Config": "Poll View.Epoch", "heartbeat.Config": "Interval", "scuttlebutt.Config": "Interval",
	"stream.Config": "Poll", "ring.Config": "Timeout",
	"percolator.Config": "Level", // Open rejects it, but the adapter does not wait for Open
}

// isListed looks a field up in a map from the names of Configs to their fields, with spaces between them.
func isListed(list map[string]string, field string) bool {
	config, name, _ := strings.Cut(field, "Config.")
	return slices.Contains(strings.Fields(list[config+"Config"]), name)
}

func TestLargestValueMeansNoLimit(t *testing.T) {
	testsize.Long(t)
	for _, a := range adapters {
		t.Run(a.shortName(), func(t *testing.T) {
			t.Parallel()
			fields := new(lifter)
			require.Empty(t, playLifted(t, a, fields, 1))
			for i, field := range fields.seen {
				pkg, _, _ := strings.Cut(field, ".")
				if pkg != path.Base(a.name) && pkg != "clock" { // the other package has its own adapter
					continue
				}
				t.Run(field, func(t *testing.T) {
					sample(t, a, i)
					checkLifted(t, a, field)
				})
			}
		})
	}
}

func checkLifted(t *testing.T, a *adapter, field string) {
	const one, all = 1, math.MaxInt
	counts := []int{one, all}
	switch {
	case strings.HasSuffix(field, ".Seed"): // it must differ between nodes
		counts = []int{one}
	case strings.HasSuffix(field, ".ValidateVersion"): // it must be equal on all nodes
		counts = []int{all}
	}
	for _, nodes := range counts {
		switch fault := playLifted(t, a, &lifter{field: field}, nodes); {
		case isListed(rejectedMaxima, field):
			require.Contains(t, fault, "does not start")
		case isListed(withoutEffect, field):
			require.Contains(t, fault, "has no effect")
		case isListed(disablingMaxima, field):
			require.NotRegexp(t, "does not start|spins", fault)
		default:
			require.Empty(t, fault, "on %d nodes", nodes)
		}
	}
}
