package configs

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/gossip"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/replication/merkle"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/transport/sim"
)

// runTime is virtual. It covers an election and several rounds of gossip.
const runTime = 3 * time.Second

var nodes = []coterie.NodeID{"a", "b", "c", "d"}

func TestNoConstructorChangesItsConfig(t *testing.T) {
	testsize.Checks(t, 4, 200)
	unsorted := rapid.Permutation(nodes).Filter(func(order []coterie.NodeID) bool { return !slices.IsSorted(order) })
	for _, r := range rows {
		t.Run(r.name(), func(t *testing.T) {
			rapid.Check(t, func(rt *rapid.T) {
				order := unsorted.Draw(rt, "order")
				rapid.SyncTest(rt, func(rt *rapid.T) {
					for i, constructor := range r.constructors {
						require.NoError(rt, check(t, r.config, constructor, order), "constructor %d of the row", i+1)
					}
				})
			})
		})
	}
}

func TestCheckFindsEachKindOfChange(t *testing.T) {
	type config struct {
		Peers  []coterie.NodeID
		Secret []byte
		Groups [][]string
		Roles  map[string][]string
	}
	right := config{Secret: []byte("x"), Groups: [][]string{{"x"}}, Roles: map[string][]string{"r": {"x"}}}
	for message, constructor := range map[string]any{
		`Config.Peers[0] changed from "b" to "a"`:     func(c config) { slices.Sort(c.Peers) },
		`Config.Peers[4] changed from "spare" to "e"`: func(c config) any { return append(c.Peers, "e") },
		`Config.Secret[1] changed from "238" to "0"`:  func(c config) any { return append(c.Secret, 0) },
		`Config.Groups[0][0] changed from "x" to "y"`: func(c config) { c.Groups[0][0] = "y" },
		`Config.Roles[r][0] changed from "x" to ""`:   func(c config) { delete(c.Roles, "r") },
		`Config.Peers[1] changed from "a" to "b"`:     func(c config) any { return sorter{c.Peers} },
		`Config.Peers[2] changed from "d" to "c"`: func(c config) any {
			time.AfterFunc(time.Second, func() { slices.Sort(c.Peers) })
			return io.NopCloser(nil)
		},
		"no such luck": func(config) error { return errors.New("no such luck") },
	} {
		synctest.Test(t, func(t *testing.T) {
			require.ErrorContains(t, check(t, right, constructor, []coterie.NodeID{"b", "a", "d", "c"}), message)
		})
	}
	require.ErrorContains(t, check(t, config{}, func(config) {}, nodes), "Config.Secret is empty")
}

// sorter is a Core that sorts its peers in each Tick.
type sorter struct{ peers []coterie.NodeID }

func (s sorter) Tick(time.Time)                             { slices.Sort(s.peers) }
func (sorter) Replay([]byte) error                          { return nil }
func (sorter) Step(time.Time, coterie.NodeID, []byte) error { return nil }
func (sorter) Ready() coterie.Ready                         { return coterie.Ready{} }

// check calls a constructor for each node, runs the results together, and returns an error if a Config has changed.
// It needs a bubble of synctest.
func check(t *testing.T, template, constructor any, order []coterie.NodeID) error {
	network := transport.NewNetwork(transport.NetworkConfig{})
	var configs []reflect.Value
	var before []contents
	var failures []error
	made := map[coterie.NodeID]any{}
	for _, id := range nodes {
		link := network.Join(id)
		defer link.Close()
		s := suppliesOf(t, id, order, link)
		config, err := s.fill(template)
		if err != nil {
			return err
		}
		configs = append(configs, config)
		before = append(before, contentsOf(config))
		made[id], err = s.call(constructor, config)
		failures = append(failures, err)
	}
	failures = append(failures, runCores(made), runNodes(made))
	for i, config := range configs {
		if lines := changes(before[i], contentsOf(config)); len(lines) > 0 {
			failures = append(failures, fmt.Errorf("node %s: %s", nodes[i], strings.Join(lines, "; ")))
		}
	}
	return errors.Join(failures...)
}

func runCores(made map[coterie.NodeID]any) error {
	world := must(sim.New(sim.Config{Seed: 1}))
	for _, id := range nodes {
		if core, ok := made[id].(coterie.Core); ok {
			if err := world.Add(id, sim.Node{New: func(uint64) (coterie.Core, sim.App) { return core, nil }}); err != nil {
				return err
			}
		}
	}
	return world.Run(runTime)
}

func runNodes(made map[coterie.NodeID]any) (err error) {
	time.Sleep(runTime)
	synctest.Wait()
	for _, result := range made {
		if node, ok := result.(io.Closer); ok {
			err = errors.Join(err, node.Close())
		}
	}
	return err
}

// supplies has one node's value for each type that many Configs and constructors need.
type supplies map[reflect.Type]reflect.Value

func supply[T any](s supplies, value T) { s[reflect.TypeFor[T]()] = reflect.ValueOf(value) }

func suppliesOf(t *testing.T, id coterie.NodeID, order []coterie.NodeID, link coterie.Transport) supplies {
	addresses := map[coterie.NodeID]string{}
	keys := map[coterie.NodeID]ed25519.PublicKey{}
	for i, node := range order {
		addresses[node] = fmt.Sprintf("127.0.0.1:%d", i+1) // no row connects or sends to an address
		keys[node] = keyOf(node).Public().(ed25519.PublicKey)
	}
	s := supplies{}
	supply(s, t)
	supply(s, id)
	supply(s, order)
	supply(s, addresses)
	supply(s, keys)
	supply(s, keyOf(id))
	supply(s, link)
	supply(s, context.Background())
	supply(s, must(merkle.New(merkle.Config{})))
	supply(s, gossip.State(new(crdt.ORSet[string])))
	supply[coterie.Core](s, sorter{})
	supply[coterie.Journal](s, new(host.MemoryJournal))
	supply[coterie.Snapshots](s, new(host.MemorySnapshots))
	supply[coterie.StateMachine](s, must(kv.New(kv.Config{})))
	return s
}

func keyOf(id coterie.NodeID) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{id[0]}, ed25519.SeedSize))
}

// fill returns a roomy copy of a Config, with a Seed, and with the supplies in its zero fields.
func (s supplies) fill(template any) (reflect.Value, error) {
	config := roomyCopy(reflect.ValueOf(template))
	for field, value := range config.Fields() {
		supplied, known := s[field.Type]
		switch {
		case !field.IsExported() || !value.IsZero():
		case known:
			value.Set(roomyCopy(supplied))
		case field.Name == "Seed":
			value.SetUint(uint64(s[reflect.TypeFor[coterie.NodeID]()].String()[0]))
		case value.Kind() == reflect.Slice:
			return config, fmt.Errorf("Config.%s is empty; give it elements in the row", field.Name)
		}
	}
	return config, nil
}

// call gives a constructor the Config, and supplies for its other parameters. It returns the first result, or the error.
func (s supplies) call(constructor any, config reflect.Value) (any, error) {
	f := reflect.ValueOf(constructor)
	var arguments []reflect.Value
	for parameter := range f.Type().Ins() {
		if parameter == config.Type() {
			arguments = append(arguments, config)
		} else {
			arguments = append(arguments, s[parameter])
		}
	}
	results := f.Call(arguments)
	if len(results) == 0 {
		return nil, nil
	}
	if err, failed := reflect.TypeAssert[error](results[len(results)-1]); failed {
		return nil, err
	}
	return results[0].Interface(), nil
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
