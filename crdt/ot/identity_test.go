package ot

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/testkit"
)

func TestEditOfAnotherTextIsRejectedAndSurvivesAReload(t *testing.T) {
	old := write(new(Server), Insert(0, "pears\n"))
	saved := restart(old)
	doc := write(old, Insert(0, "old ")).Doc()
	const text = "Fruit\n\n* old pears\n"
	for name, s := range map[string]*Server{
		"filled again":          write(new(Server), Insert(0, text), Op{}),
		"filled, edited, saved": restart(write(new(Server), Insert(0, text), Op{}, Op{})),
		"an older snapshot":     write(saved, Replace(0, 6, text)),
	} {
		c := NewClient(doc)
		require.NoError(t, c.Edit(Replace(4, 4, "plum")))
		e, _ := c.Outgoing()
		_, err := s.Submit(e)
		require.ErrorIs(t, err, ErrBehind, name)
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome, name)
		require.Equal(t, text, s.Doc().Text, name)

		write(s, Insert(0, "# "))
		require.ErrorIs(t, second(c.Receive(must(s.Since(0))...)), ErrBehind, name)
		require.Equal(t, "old plums\n", c.Text(), name)

		draft, _ := c.Reload(s.Doc())
		require.NoError(t, c.Edit(draft.Missing))
		settle(s, c)
		require.Equal(t, "# Fruit\n\n* old plums\n", s.Doc().Text, name)
	}
}

func TestBrowserMaySendTheSumOrOmitIt(t *testing.T) {
	for field, want := range map[string]error{``: nil, `,"baseSum":907060871`: nil, `,"baseSum":1`: ErrBehind} {
		var e Edit
		require.NoError(t, json.Unmarshal([]byte(`{"id":"a","rev":1,"op":[5," world"]`+field+`}`), &e))
		require.ErrorIs(t, second(write(new(Server), Insert(0, "hello")).Submit(e)), want, field)
	}
	require.ErrorIs(t, new(Edit).UnmarshalJSON([]byte(`{"id":"a","rev":1,"op":[],"baseSum":"1"}`)), ErrInvalid)
}

func TestReplicaIgnoresSumsUntilTheUpgrade(t *testing.T) {
	s := new(Server)
	must(s.apply([]byte("\x01" + `{"id":"a","rev":0,"op":["a"],"baseSum":7}`)))
	must(s.apply([]byte("\x01" + `{"id":"b","rev":1,"op":["b"],"baseSum":"malformed"}`)))
	require.EqualValues(t, format, snapshot(s)[0])
	require.NotContains(t, string(snapshot(s)), "baseSum")

	upgrade := s.Upgrade()
	require.NoError(t, s.CheckCommand(upgrade))
	must(s.apply(upgrade))
	must(s.apply(must(encode(Edit{ID: "c", Rev: 1, Op: Insert(1, "c"), BaseSum: sum([]byte("a"))}))))
	must(s.apply(upgrade)) // a second leader may repeat the command
	testkit.EqualGolden(t, "upgrade-2.golden", upgrade)
	stored := testkit.ReadGolden(t, "snapshot-2.golden", snapshot(s))
	require.Equal(t, stored, snapshot(s))

	restored := new(Server)
	require.NoError(t, restored.Restore(bytes.NewReader(stored)))
	require.Nil(t, restored.Upgrade())
	for _, rev := range []uint64{2, 3} {
		require.ErrorIs(t, second(restored.apply(must(encode(Edit{ID: "d", Rev: rev, Op: Delete(0, 1), BaseSum: 7})))), ErrBehind)
	}
	require.Equal(t, Doc{3, "bac"}, restored.Doc())
}

func TestReplicasAreEqualAfterTheUpgradeIfOneHasDroppedSums(t *testing.T) {
	kept := write(new(Server), Insert(0, "a"))
	dropped := new(Server)
	must(dropped.apply(must(encode(must(kept.Since(0))[0]))))
	must(kept.apply(kept.Upgrade()))
	must(dropped.apply(dropped.Upgrade()))
	require.Equal(t, snapshot(kept), snapshot(dropped))
}

func TestMachineThatEmbedsAServerGetsNoUpgrade(t *testing.T) {
	s := new(Server)
	require.NotNil(t, replica.Find(s).Upgrade)
	require.Nil(t, replica.Find(struct{ *Server }{s}).Upgrade)
}

type declaredServer struct{ *Server }

func (w declaredServer) Unwrap() coterie.StateMachine { return w.Server }

func TestMachineThatUnwrapsToAServerGetsTheUpgrade(t *testing.T) {
	methods := replica.Find(declaredServer{new(Server)})
	require.Equal(t, upgradedFormat, methods.Rules)
	require.Equal(t, upgradeCommand, string(methods.Upgrade()))
}
