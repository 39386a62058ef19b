package consistency_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/replication/consistency"
)

func readLine[In, Out any](line string) error {
	_, err := consistency.ReadJSON[In, Out](strings.NewReader(`{"format":"coterie history","version":1}` + "\n" + line))
	return err
}

func TestLineWithOtherNamesForItsKeysIsRejected(t *testing.T) {
	for line, want := range map[string]string{
		`{"call":1,"return":2,"in":{},"out":{}}`:                             `without "client"`,
		`{"client":0,"start":1,"end":2,"in":{},"out":{}}`:                    `without "call" (json: unknown field "start")`,
		`{"client":0,"call":null,"in":{},"out":{}}`:                          `without "call"`,
		`{"client":0,"call":1,"return":2,"input":{},"out":{}}`:               `without "in"`,
		`{"client":0,"call":1,"return":2,"in":null,"out":{}}`:                `without "in"`,
		`{"client":0,"call":1,"return":2,"in":{},"out":null,"result":"1"}`:   `without "out"`,
		`{"client":0,"call":0,"end":2,"in":{},"out":{}}`:                     `without "return"`,
		`{"client":0,"call":1,"return":2,"in":{},"output":{}}`:               `without "out"`,
		`{"client":0,"call":1,"return":2,"in":{"kind":1,"val":"x"}}`:         `"in": json: unknown field "val"`,
		`{"client":0,"call":1,"return":2,"in":{},"out":{"result":"x"}}`:      `"out": json: unknown field "result"`,
		`{"client":0,"call":1,"return":2,"in":{}} {"client":1}`:              `after top-level value`,
		`{"client":0,"call":1,"return":2,"in":{},"out":{},"node":"a"}`:       ``,
		`{"client":0,"call":1,"unknown":true,"in":{},"error":"a timeout"}`:   ``,
		`{"client":0,"call":1,"return":2,"in":{"kind":1,"value":"written"}}`: ``,
	} {
		err := readLine[consistency.Access[string], consistency.Answer[string]](line)
		if want == "" {
			require.NoError(t, err, line)
			continue
		}
		require.ErrorIs(t, err, consistency.ErrHistory, line)
		require.ErrorContains(t, err, want, line)
	}
}

func TestTypeOfTheCallerMayLackAKey(t *testing.T) {
	type in struct{ N int }
	require.NoError(t, readLine[in, struct{}](`{"client":0,"call":0,"in":{"N":1,"Old":2},"out":{"Old":2}}`))
	require.ErrorContains(t, readLine[in, struct{}](`{"client":0,"call":0,"in":{"Number":1}}`), `"Number"`)
}

// WriteJSON leaves out a return at time 0, and writes null for a nil slice.
func TestZerosComeBack(t *testing.T) {
	h := consistency.History[[]int, *int]{{}, {Client: 1, Unknown: true}}
	var file bytes.Buffer
	require.NoError(t, consistency.WriteJSON(&file, h))
	read, err := consistency.ReadJSON[[]int, *int](&file)
	require.NoError(t, err)
	require.Equal(t, h, read)
}

// labelled writes a key that it does not read.
type labelled struct{ N int }

func (l labelled) MarshalJSON() ([]byte, error) {
	return fmt.Appendf(nil, `{"N":%d,"kind":"count"}`, l.N), nil
}

func TestZeroValueWithItsOwnFurtherKeyOpens(t *testing.T) {
	written := consistency.History[labelled, labelled]{{Call: 1, Return: 2}}
	var file bytes.Buffer
	require.NoError(t, consistency.WriteJSON(&file, written))
	read, err := consistency.ReadJSON[labelled, labelled](&file)
	require.NoError(t, err)
	require.Equal(t, written, read)
	require.ErrorContains(t, readLine[labelled, labelled](`{"client":0,"call":1,"return":2,"in":{"count":7}}`), `"count"`)
}

func TestNotesAreToldFromOtherNamesByTheWholeFile(t *testing.T) {
	const whole = `{"node":"a","client":1,"call":3,"return":4,"in":1,"out":1}`
	for line, want := range map[string]string{
		`{"node":"a","client":0,"call":1,"return":2,"in":1}`:            ``,
		`{"node":"a","client":0}`:                                       ``, // the recorder leaves out zeros
		`{"node":"a","client":0,"call":1,"return":2,"in":1,"result":1}`: `without "out" (json: unknown field "result")`,
		`{"node":"a","client":0,"start":1,"return":2,"in":1,"out":1}`:   `without "call" (json: unknown field "start")`,
	} {
		for _, file := range []string{line + "\n" + whole, whole + "\n" + line} {
			if err := readLine[int, int](file); want == "" {
				require.NoError(t, err, file)
			} else {
				require.ErrorContains(t, err, want, file)
			}
		}
	}
	const write = `{"client":0,"call":1,"return":2,"in":{"kind":1,"value":7},"bytes":8}`
	require.NoError(t, readLine[consistency.Access[int], consistency.Answer[int]](write))
	require.NoError(t, readLine[any, struct{}](write))
}
