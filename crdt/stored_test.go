package crdt_test

import (
	"database/sql/driver"
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/text"
)

// A coterie.Stored takes a whole replica through JSON. It is also a column of database/sql.
func Example_stored() {
	type Order struct {
		Items coterie.Stored[crdt.ORSet[string]] `json:"items"`
	}
	var sent, received Order
	sent.Items.V.Add("phone", "milk")
	sent.Items.V.Add("phone", "tea")
	body, err := json.Marshal(sent)
	if err == nil {
		err = json.Unmarshal(body, &received)
	}
	sent.Items.V.Merge(received.Items.V.Remove("milk"))
	fmt.Println(sent.Items.V, err)
	// Output: ["tea"] <nil>
}

// comesBack takes a value through a JSON document and through the conversion of database/sql.
func comesBack[T any](t *testing.T, value any) {
	t.Helper()
	sent := coterie.Stored[T]{V: value.(T)}
	column, err := driver.DefaultParameterConverter.ConvertValue(sent)
	require.NoError(t, err)
	document, err := json.Marshal(sent)
	require.NoError(t, err)
	var fromSQL, fromJSON coterie.Stored[T]
	require.NoError(t, fromSQL.Scan(column))
	require.NoError(t, json.Unmarshal(document, &fromJSON))
	for _, got := range []coterie.Stored[T]{fromSQL, fromJSON} {
		require.Error(t, got.Scan([]byte{0xff}))
		require.Error(t, got.Scan(int64(1)))
		require.Error(t, json.Unmarshal([]byte(`[1,7]`), &got))
		require.Equal(t, fmt.Sprint(value), fmt.Sprint(got.V))
		again, err := got.Value()
		require.NoError(t, err)
		require.Equal(t, column, again)
		require.NoError(t, got.Scan(nil))
		require.Zero(t, got)
	}
}

func TestEachCRDTComesBackFromStored(t *testing.T) {
	checks := map[string]func(*testing.T, any){
		"gcounter":       comesBack[*crdt.GCounter],
		"pncounter":      comesBack[*crdt.PNCounter],
		"causalcounter":  comesBack[*crdt.CausalCounter],
		"boundedcounter": comesBack[*crdt.BoundedCounter],
		"gset":           comesBack[*crdt.GSet[string]],
		"twophaseset":    comesBack[*crdt.TwoPhaseSet[int]],
		"lwwset":         comesBack[*crdt.LWWSet[string]],
		"orset":          comesBack[*crdt.ORSet[string]],
		"rwset":          comesBack[*crdt.RWSet[string]],
		"ewflag":         comesBack[*crdt.EWFlag],
		"dwflag":         comesBack[*crdt.DWFlag],
		"lwwregister":    comesBack[*crdt.LWWRegister[string]],
		"mvregister":     comesBack[*crdt.MVRegister[string]],
		"lwwmap":         comesBack[*crdt.LWWMap[string, int]],
		"ormap":          comesBack[*crdt.ORMap[string, cart]],
		"list":           comesBack[*crdt.List[string]],
		"record":         comesBack[*crdt.Record[directory]],
		"records":        comesBack[*newList],
	}
	for name, s := range samples() {
		checks[name](t, s.full)
		checks[name](t, s.empty)
	}
	var page text.Text
	_, err := page.Insert("a", 0, "soup")
	require.NoError(t, err)
	comesBack[*text.Text](t, &page)
	comesBack[*text.Text](t, (*text.Text)(nil))
}

func TestEachClockComesBackFromStored(t *testing.T) {
	var lamport clock.Lamport
	lamport.Tick()
	var key clock.DVVSet[string]
	dot := key.Write("a", clock.Vector{}, "x")
	comesBack[*clock.Lamport](t, &lamport)
	comesBack[clock.DVVSet[string]](t, key)
	comesBack[clock.Dot](t, dot)
	comesBack[clock.Vector](t, key.Context().Ticked("\xff"))
	comesBack[clock.DotSet](t, clock.DotSetOf(key.Context()))
	comesBack[clock.Timestamp](t, clock.Timestamp{Time: 1<<60 + 1, Node: "a"})
	comesBack[clock.WideTimestamp](t, clock.WideTimestamp{Logical: 1, Node: "a"})
	comesBack[clock.Interval](t, clock.Interval{Latest: time.Unix(5, 6).UTC()})
	comesBack[clock.ID](t, clock.ID(1<<60+1))
}

func TestStoredRefusesToWriteAValueThatCannotComeBack(t *testing.T) {
	hlc, err := clock.NewHLC(clock.HLCConfig{Node: "a"})
	require.NoError(t, err)
	type embedding struct {
		crdt.GCounter
		Owner string
	}
	type row struct {
		clock.Timestamp
		Name string
	}
	type hidden struct{ version clock.Vector }
	var key clock.DVVSet[string]
	key.Write("a", clock.Vector{}, "\xff")
	for _, v := range []driver.Valuer{
		coterie.Stored[*clock.HLC]{V: hlc}, coterie.Stored[[]cart]{V: make([]cart, 1)}, coterie.Stored[any]{V: cart{}},
		coterie.Stored[embedding]{V: embedding{Owner: "ann"}}, coterie.Stored[clock.DVVSet[string]]{V: key},
		coterie.Stored[row]{V: row{Name: "ann"}}, coterie.Stored[hidden]{V: hidden{version: key.Context()}},
		coterie.Stored[struct{ *crdt.GCounter }]{},
	} {
		_, err := v.Value()
		require.ErrorIs(t, err, errors.ErrUnsupported)
	}
}
