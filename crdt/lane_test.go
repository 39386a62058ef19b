package crdt_test

import (
	"fmt"
	"reflect"
	"runtime"
	"testing"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/crdt"
)

// lanesOf looks into a value. A test inside the package would compile it, and its importers in the tests, a second time.
func lanesOf(v any) reflect.Value {
	return reflect.ValueOf(v).FieldByName("s").Elem().FieldByName("kernel").FieldByName("live")
}

func TestRegisterKeepsNoLaneOfAFormerWriter(t *testing.T) {
	var r crdt.MVRegister[int]
	for i := range 100 {
		r.Set(id(fmt.Sprint(i)), i)
	}
	require.Equal(t, 1, lanesOf(r).Len())
	require.Equal(t, []int{99}, r.Values())
}

func TestOutgrownRoomPinsNoPayload(t *testing.T) {
	var writer crdt.MVRegister[[]byte]
	r := writer.Set("a", make([]byte, 1024)) // a delta has room for one value
	kept := weak.Make(&r.Values()[0][0])
	removal := writer.Clear()
	r.Merge(writer.Set("a", nil))
	require.Len(t, r.Values(), 2)
	r.Merge(removal)
	runtime.GC()
	require.Nil(t, kept.Value())
	require.Len(t, r.Values(), 1)
}

// An insertion moves the entries of one chunk, so removals must not join full chunks.
func TestChunksStayShort(t *testing.T) {
	var set crdt.ORSet[int]
	for i := range 1000 {
		set.Add("a", i)
	}
	set.Remove(0)
	for _, chunk := range lanesOf(set).Index(0).FieldByName("chunks").Seq2() {
		require.LessOrEqual(t, chunk.Len(), 256)
	}
	set.Clear()
	require.Zero(t, lanesOf(set).Index(0).FieldByName("chunks").Slice(0, 1).Index(0).Cap(), "an empty set keeps a large chunk")
}

func TestReplacedValueLeavesNoReceivedBytes(t *testing.T) {
	var r crdt.MVRegister[older]
	require.NoError(t, r.UnmarshalBinary(bytesOf(t, new(crdt.MVRegister[string]).Set("a", `{"A":1,"B":2}`))))
	forms := reflect.ValueOf(r).FieldByName("s").Elem().FieldByName("kernel").FieldByName("forms")
	require.Equal(t, 1, forms.Len())
	r.Set("a", older{})
	require.Zero(t, forms.Len())
}
