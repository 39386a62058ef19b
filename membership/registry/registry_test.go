package registry

import (
	"context"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/membership/coordinate"
	"github.com/coterie-go/coterie/transport/rpc"
)

var orders = Query{Service: "orders"}

func instance(id string) Instance { return Instance{Service: "orders", ID: id, Addr: id + ".test:80"} }

func ids(instances []Instance) string {
	var all []string
	for _, in := range instances {
		all = append(all, in.ID)
	}
	return strings.Join(all, " ")
}

func find(t *testing.T, r Registry, q Query) []Instance {
	found, err := r.Find(t.Context(), q)
	require.NoError(t, err)
	return found
}

// pull returns a function that reads the next response of a watch.
func pull[T any](t *testing.T, watch iter.Seq2[T, error]) func() T {
	next, stop := iter.Pull2(watch)
	t.Cleanup(stop)
	return func() T {
		list, err, _ := next()
		require.NoError(t, err)
		return list
	}
}

func TestBadNamesAndAddressesAreRejected(t *testing.T) {
	for _, name := range []string{"", "/a", "a/", "a//b", "\xff", "a\x00b", strings.Repeat("é", 128)} {
		require.ErrorIs(t, CheckName(name), ErrInvalid, name)
	}
	require.NoError(t, CheckName("läden/"+strings.Repeat("x", 248)))
	for _, addr := range []string{"", ":8080", "0.0.0.0", "0.0.0.0:80", "[::]:80", "[::ffff:0.0.0.0]:80", "http://a:80"} {
		_, err := NewFixed(Instance{Service: "s", Addr: addr})
		require.ErrorContains(t, err, "a host that others can reach", addr)
	}
	for _, in := range []Instance{{Addr: "a:0"}, {Addr: "a:65536"}, {Addr: "a:1", Weight: math.NaN()}, {Addr: "a:1", Check: &Check{}}} {
		in.Service = "s"
		_, err := NewFixed(in)
		require.ErrorIs(t, err, ErrInvalid)
	}
	_, err := NewFixed(instance("a"), instance("a"))
	require.ErrorContains(t, err, "repeated")
}

func TestFindAgreesWithAScan(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	draw := func(n int) string { return strings.Repeat("x", random.IntN(n)) }
	all := make([]Instance, 300)
	for i := range all {
		all[i] = instance(fmt.Sprint(1000 + i))
		all[i].Attributes = map[string]string{draw(3): draw(2), draw(3): draw(40)}
	}
	fixed, err := NewFixed(all...)
	require.NoError(t, err)
	for range 300 {
		q, want := orders, slices.Clone(all)
		for range random.IntN(3) {
			kind, key, a, b := random.IntN(3), draw(3), draw(4), draw(4)
			q.Where = append(q.Where, []Condition{Equal(key, a), In(key, a, b), Present(key)}[kind])
			want = slices.DeleteFunc(want, func(in Instance) bool {
				v, ok := in.Attributes[key]
				return !ok || ![]bool{v == a, v == a || v == b, true}[kind]
			})
		}
		require.Equal(t, ids(want), ids(find(t, fixed, q)))
	}
}

func TestVersionRange(t *testing.T) {
	for version, want := range map[string]bool{
		"1.2": true, "v1.10.0": true, "1.2.0+abc": true, "1.1.9": false, "2": false, "2.0.0-rc1": false, "": false, "1.2.3.4": false,
	} {
		require.Equal(t, want, VersionRange("1.2", "2.0").holds(&Instance{Version: version}), version)
	}
	require.True(t, VersionRange("", "").holds(&Instance{Version: "9"}))
	for _, bad := range []Condition{VersionRange(">=1", ""), VersionRange("", "<2")} {
		_, err := tableOf().Find(t.Context(), Query{Service: "s", Where: []Condition{bad}})
		require.ErrorIs(t, err, ErrInvalid)
	}
}

func TestFindSortsByDistance(t *testing.T) {
	here, near, far := coordinate.NewTracker("here"), coordinate.NewTracker("near"), coordinate.NewTracker("far")
	for range 50 {
		far.Observe("here", time.Second, here.Note())
		here.Observe("near", time.Millisecond, near.Note())
	}
	here.Observe("far", time.Second, far.Note())
	table := tableOf(Instance{ID: "a"}, Instance{ID: "b", Node: "far"}, Instance{ID: "c", Node: "near"}, Instance{ID: "d", Node: "here"})
	found, err := table.Find(t.Context(), Query{Service: "s", Near: here})
	require.NoError(t, err)
	require.Equal(t, "d c b a", ids(found))
}

func TestASlowWatchSkipsListsButNoGoodbye(t *testing.T) {
	table := tableOf(instance("a"), instance("b"), instance("c"), instance("d"))
	next := pull(t, table.Watch(t.Context(), orders))
	require.Equal(t, "a b c d", ids(next().Instances))
	table.Apply(Update{Left: []string{"a", "d"}})
	table.Apply(Update{Lost: []string{"b"}, Put: []Instance{{ID: "c", Unhealthy: true}, instance("d")}})
	require.Equal(t, List{Instances: []Instance{instance("d")}, Left: []string{"a", "c"}}, next())
}

func TestUnhealthyInstancesAreALowerTierOfServers(t *testing.T) {
	fixed, err := NewFixed(instance("a"), instance("b"), instance("c"))
	require.NoError(t, err)
	next := pull(t, Servers(fixed, orders).Watch(t.Context()))
	require.Equal(t, rpc.Target{ID: "a", Addr: "a.test:80", Weight: 1}, next().Servers[0])
	fixed.tables["orders"].Apply(Update{Put: []Instance{{ID: "a", Unhealthy: true}}, Left: []string{"c"}})
	require.Equal(t, []coterie.NodeID{"a", "c"}, next().Left)
	fixed.tables["orders"].Apply(Update{Put: []Instance{{ID: "b", Unhealthy: true}}})
	require.Equal(t, rpc.ServerList{Unhealthy: []rpc.Target{{ID: "a"}, {ID: "b"}}, Goodbyes: true}, next())
}

func TestAClientHearsOfTheRemovalOfALostInstance(t *testing.T) {
	fixed, err := NewFixed(instance("a"), instance("b"))
	require.NoError(t, err)
	next := pull(t, Servers(fixed, orders).Watch(t.Context()))
	next()
	fixed.tables["orders"].Apply(Update{Lost: []string{"a"}})
	require.Empty(t, next().Left)
	fixed.tables["orders"].Apply(Update{Left: []string{"a"}})
	require.Equal(t, []coterie.NodeID{"a"}, next().Left)
}

func TestProbesPassAndFail(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("/ok", func(http.ResponseWriter, *http.Request) {})
	mux.Handle("/moved", http.RedirectHandler("/ok", http.StatusFound))
	web := httptest.NewServer(mux)
	defer web.Close()
	ctx, addr := t.Context(), web.Listener.Addr().String()
	require.NoError(t, TCP()(ctx, addr))
	require.Error(t, TCP()(ctx, "no port"))
	require.NoError(t, HTTP(nil, "/ok")(ctx, addr))
	require.ErrorContains(t, HTTP(nil, web.URL+"/moved")(ctx, addr), "302")

	server, err := rpc.NewServer(rpc.ServerConfig{})
	require.NoError(t, err)
	defer server.Close()
	rpc.Handle(server, "health", func(context.Context, string) (bool, error) { return true, nil })
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	go server.Serve(listener)
	for method, want := range map[string]error{"health": nil, "other": rpc.ErrUnknownMethod} {
		require.ErrorIs(t, RPC[string, bool](rpc.ClientConfig{}, method, "")(ctx, listener.Addr().String()), want)
	}
}

func sample() (Instance, []byte) {
	in := Instance{
		Service: "s", ID: "i", Addr: "h:1", Version: "2", Domain: "d", Node: "n", Weight: 1, Unhealthy: true,
		Attributes: map[string]string{"k": "v"},
	}
	b, _ := in.MarshalBinary()
	return in, (&metadata{[]record{{7, 8, string(b)}}, []uint64{9}}).encode()
}

func TestGoldenFormat(t *testing.T) {
	golden, err := os.ReadFile("testdata/metadata.hex")
	require.NoError(t, err)
	want, encoded := sample()
	require.Equal(t, string(golden), fmt.Sprintf("%x\n", encoded))
	m, err := decodeMetadata(encoded)
	require.NoError(t, err)
	var got Instance
	require.NoError(t, got.UnmarshalBinary([]byte(m.records[0].instance)))
	require.ErrorAs(t, got.UnmarshalBinary([]byte{2}), new(*coterie.FormatError))
	require.Equal(t, want, got)
	_, err = decodeMetadata([]byte{2})
	require.ErrorAs(t, err, new(*coterie.FormatError))
}
