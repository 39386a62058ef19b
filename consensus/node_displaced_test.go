package consensus

import (
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
)

// dialled holds the addresses that a transport has got.
type dialled map[coterie.NodeID][]string

func (d dialled) LocatePeer(id coterie.NodeID, addresses []string, _ bool) error {
	d[id] = addresses
	return nil
}

func TestEachTransitionOfADisplacement(t *testing.T) {
	live, drill := moved{"a": "live:1", "b": "live:2"}, moved{"a": "drill:1", "b": "drill:2"}
	replay := func(logged moved, found placeMark) func(*addressBook) {
		return func(b *addressBook) {
			if b.displacement.state == unchecked {
				b.displacement.found = found
			}
			b.learn(time.Now(), logged.addresses())
		}
	}
	events := map[string]func(*addressBook){
		"original": replay(drill, placeMark{}),
		"copy":     replay(live, placeMark{Configured: live, Logged: live}),
		"resumed":  replay(moved{"a": "drill:1", "b": "live:2"}, placeMark{Configured: drill, Logged: live, Former: map[string]bool{"live:2": true}}),
		"unmarked": replay(live, placeMark{}),
		"leader":   func(b *addressBook) { time.Sleep(time.Millisecond); b.learn(time.Now(), live.addresses()) },
		"response": (*addressBook).answered,
		"close":    func(b *addressBook) { _ = b.Close() },
		"wait":     func(*addressBook) { time.Sleep(responseTime); synctest.Wait() },
		"timer":    (*addressBook).endDisplacement, // it has fired, and has waited for the mutex
	}
	// Each row has a path to a state, and the next state after each event that may follow there.
	later := []string{"leader", "response", "close", "wait", "timer"}
	for path, want := range map[string][]placeState{
		"original":             {inPlace, inPlace, inPlace, inPlace, inPlace},
		"copy":                 {probing, amongCopies, amongCopies, isolated, isolated},
		"resumed":              {probing, amongCopies, amongCopies, isolated, isolated},
		"copy leader":          {probing, amongCopies, amongCopies, inPlace, inPlace},
		"unmarked":             {probing, amongCopies, amongCopies, inPlace, inPlace},
		"copy leader wait":     {inPlace, inPlace, inPlace, inPlace, inPlace},
		"copy leader response": {amongCopies, amongCopies, amongCopies, amongCopies, amongCopies},
		"response unmarked":    {amongCopies, amongCopies, amongCopies, amongCopies, amongCopies},
	} {
		for i, last := range later {
			synctest.Test(t, func(t *testing.T) {
				book := dialled{}
				b := newAddressBook("a", book, moved{"b": drill["b"]}, slog.New(slog.DiscardHandler))
				defer b.Close()
				b.displacement.config = placement{self: "a", all: drill, peers: b.configured}
				for event := range strings.FieldsSeq(path + " " + last) {
					events[event](b)
				}
				require.Equal(t, want[i], b.displacement.state, "%s, then %s", path, last)
				if want[i] != inPlace {
					require.NotContains(t, book["b"], live["b"], "%s, then %s", path, last)
				}
			})
		}
	}
}

func TestCopyDialsOnlyItsConfig(t *testing.T) {
	logged := moved{"a": "127.0.0.1:1", "b": "127.0.0.1:2", "c": "127.0.0.1:3"}
	for name, c := range map[string]struct {
		own, listen, b string
		later          []moved
		answered       bool
		unmarked       bool // the directory has no mark
		dialsLog       bool
	}{
		"a copy":                       {own: "new:1", b: "new:2"},
		"a copy beside its original":   {own: "new:1", listen: ":11", b: "new:2"},
		"a copy of a node with Join":   {listen: ":11", b: "new:2"},
		"a copy with a leader":         {own: "new:1", b: "new:2", later: []moved{logged}, answered: true},
		"a recovered copy":             {own: "new:1", b: "new:2", later: []moved{{"a": logged["a"]}}},
		"a new node at an old address": {own: "new:1", b: "new:2", later: []moved{{"a": logged["a"]}, logged}, answered: true, dialsLog: true},
		"the first node of a move":     {own: "new:1", b: "new:2", later: []moved{logged}, dialsLog: true},
		"an unmarked old Config":       {own: "old:1", listen: ":11", b: "old:2", unmarked: true, dialsLog: true},
		"an unmarked copy":             {own: "new:11", listen: "new:11", b: "new:2", unmarked: true},
		"such a copy behind a proxy":   {own: "new:1", listen: ":11", b: "new:2", unmarked: true, answered: true},
		"only this node has moved":     {own: "new:1", b: logged["b"], dialsLog: true},
		"only the peers have moved":    {own: logged["a"], b: "new:2", dialsLog: true},
		"an old Config":                {own: "old:1", listen: logged["a"], b: "old:2", dialsLog: true},
		"an old Config and a wildcard": {own: "old:1", listen: ":1", b: "old:2", dialsLog: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			book := dialled{}
			d := newAddressBook("a", book, map[coterie.NodeID]string{"b": c.b}, slog.New(slog.DiscardHandler))
			d.displacement = displacement{config: placement{self: "a", listen: c.listen, all: moved{"a": c.own}, peers: d.configured}}
			if !c.unmarked {
				d.displacement.found = placeMark{Configured: logged, Logged: logged}
			}
			for _, members := range append([]moved{logged}, c.later...) {
				d.learn(time.Now(), members.addresses())
				time.Sleep(time.Second)
			}
			if c.answered {
				d.answered()
			}
			time.Sleep(time.Minute)
			require.NoError(t, d.Close())
			require.Contains(t, book["b"], c.b, name)
			for _, id := range []coterie.NodeID{"b", "c"} {
				require.Equal(t, c.dialsLog, slices.Contains(book[id], logged[id]), "%s: %s", name, id)
			}
		})
	}
}

func TestMarkTellsACopyFromAnOldConfig(t *testing.T) {
	type run struct {
		config, logged moved
		answered       bool
	}
	old, live, drill := moved{"a": "old:1", "b": "old:2"}, moved{"a": "live:1", "b": "live:2"}, moved{"a": "drill:1", "b": "drill:2"}
	for name, c := range map[string]struct {
		runs     []run
		dialsLog bool
	}{
		"an old Config":         {[]run{{old, live, false}, {old, live, true}}, true},
		"an edited old Config":  {[]run{{old, live, false}, {moved{"a": "old:1", "b": "old:2", "c": "new:3"}, live, true}}, true},
		"a restarted copy":      {[]run{{live, live, true}, {drill, live, false}, {drill, live, false}}, false},
		"an unmarked copy":      {[]run{{drill, live, true}, {drill, live, false}}, false},
		"a mark of another log": {[]run{{drill, drill, true}, {drill, live, false}}, false},
		"a half moved copy":     {[]run{{drill, live, true}, {drill, moved{"a": "drill:1", "b": "live:2"}, true}}, false},
	} {
		for _, dir := range []string{"", t.TempDir()} {
			synctest.Test(t, func(t *testing.T) {
				files, book, link := newMemory(), dialled{}, transport.NewNetwork(transport.NetworkConfig{}).Join("a")
				defer link.Close()
				for _, r := range c.runs {
					cfg := NodeConfig{ID: "a", Dir: dir, Peers: r.config, Driver: Config{Transport: link}, Log: slog.New(slog.DiscardHandler)}
					d, err := cfg.addressBook(book, moved{"b": r.config["b"]}, Config{Snapshots: files})
					require.NoError(t, err)
					d.learn(time.Now(), r.logged.addresses())
					d.markStart()
					if r.answered {
						d.answered()
					}
					time.Sleep(time.Minute)
					require.NoError(t, d.Close())
				}
				require.Equal(t, c.dialsLog, slices.Contains(book["b"], live["b"]), name)
			})
		}
	}
}

// A stored directory may have no mark for a Config without peers. With such a mark, the node must reach its peers just as soon.
func TestLoneConfigDialsTheLogAsWithoutAMark(t *testing.T) {
	for name, c := range map[string]struct {
		first, logged, listen string // logged is the address of the node in the log of its last run
		answered              bool   // an earlier run at the new address has heard a peer
		wait                  time.Duration
	}{
		"no first address":      {first: "", logged: "", listen: "new:1"},
		"port 0, and then NAT":  {first: "live:0", logged: "live:0", listen: ":11", wait: responseTime},
		"an address, then NAT":  {first: "live:1", logged: "live:1", listen: ":11", wait: responseTime},
		"the log has caught up": {first: "live:0", logged: "new:1", listen: "new:1", answered: true},
		"an unknown listener":   {first: "live:0", logged: "live:0", wait: responseTime},
	} {
		for _, dir := range []string{"", t.TempDir()} {
			synctest.Test(t, func(t *testing.T) {
				files, link := newMemory(), transport.NewNetwork(transport.NetworkConfig{}).Join("a")
				defer link.Close()
				run := func(own, listen, logged string, answered bool) dialled {
					book := dialled{}
					cfg := NodeConfig{ID: "a", Dir: dir, Peers: moved{"a": own}, Listen: listen, Driver: Config{Transport: link}, Log: slog.New(slog.DiscardHandler)}
					b, err := cfg.addressBook(book, nil, Config{Snapshots: files})
					require.NoError(t, err)
					defer b.Close()
					b.learn(time.Now(), moved{"a": logged, "b": "live:2"}.addresses())
					b.markStart()
					if answered {
						b.answered()
					}
					time.Sleep(c.wait)
					synctest.Wait()
					return book
				}
				run("live:1", "live:1", c.first, true)
				if c.first == "live:0" { // the mark of the time before the growth
					mark := placeMark{Configured: moved{"a": "live:1"}, Logged: moved{"a": c.first}}
					require.NoError(t, (&markFile{dir: dir, files: files}).save(mark))
				}
				if c.answered {
					run("new:1", c.listen, c.first, true)
				}
				assert.Contains(t, run("new:1", c.listen, c.logged, false)["b"], "live:2", name)
			})
		}
	}
}

func TestLoneConfigKeepsAMarkWithPeers(t *testing.T) {
	dir, logged := t.TempDir(), moved{"a": "live:0", "b": "live:2"}
	full := placeMark{Configured: moved{"a": "live:1", "b": "live:2"}, Logged: logged}
	require.NoError(t, (&markFile{dir: dir}).save(full))
	cfg := NodeConfig{ID: "a", Dir: dir, Peers: moved{"a": "live:1"}, Log: slog.New(slog.DiscardHandler)}
	b, err := cfg.addressBook(dialled{}, nil, Config{})
	require.NoError(t, err)
	b.learn(time.Now(), logged.addresses())
	b.markStart()
	require.NoError(t, b.Close())
	_, found, err := openMark(dir, nil)
	require.NoError(t, err)
	require.Equal(t, full, found)
}

func TestWhichNodesMarkTheSnapshotsOfTheCaller(t *testing.T) {
	for name, c := range map[string]struct {
		config, logged moved
		marks          bool
	}{
		"a single node":                   {moved{"a": "live:1"}, moved{"a": "live:1"}, false},
		"a single node on port 0":         {moved{"a": "live:0"}, moved{"a": "live:0"}, false},
		"a single node that has moved":    {moved{"a": "live:1"}, moved{"a": "live:0"}, true},
		"a grown node":                    {moved{"a": "live:1"}, moved{"a": "live:1", "b": "live:2"}, false},
		"a member that lists its peers":   {moved{"a": "live:1", "b": "live:2"}, moved{"a": "live:1", "b": "live:2"}, false},
		"such a member with no address":   {moved{"a": "live:1", "b": "live:2"}, moved{"a": "", "b": "live:2"}, false},
		"a cluster that has no addresses": {moved{"a": "", "b": ""}, moved{"a": "", "b": ""}, false},
	} {
		files := newMemory()
		peers := maps.Clone(c.config)
		maps.DeleteFunc(peers, func(id coterie.NodeID, address string) bool { return id == "a" || address == "" })
		cfg := NodeConfig{ID: "a", Peers: c.config, Listen: "live:1", Log: slog.New(slog.DiscardHandler)}
		b, err := cfg.addressBook(dialled{}, peers, Config{Snapshots: files})
		require.NoError(t, err)
		b.learn(time.Now(), c.logged.addresses())
		b.markStart()
		require.NoError(t, b.Close())
		content, err := readMark(files)
		require.NoError(t, err)
		require.Equal(t, c.marks, content != nil, name)
	}
}
