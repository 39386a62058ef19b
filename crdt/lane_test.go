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
	return reflect.ValueOf(v).FieldByName("s").Elem().FieldByName("live")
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
