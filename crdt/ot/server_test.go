package ot

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func snapshot(s *Server) []byte {
	var b bytes.Buffer
	return must(&b, must(s.Snapshot())(&b)).Bytes()
}

func restart(s *Server) *Server {
	next := new(Server)
	return must(next, next.Restore(bytes.NewReader(snapshot(s))))
}

// write applies the ops of another client.
func write(s *Server, ops ...Op) *Server {
	for _, op := range ops {
		must(s.Submit(Edit{ID: fmt.Sprint("w", s.Doc().Rev), Rev: s.Doc().Rev, Op: op}))
	}
	return s
}

// flood pushes all edits out of the history, and keeps the text.
func flood(s *Server) {
	for range 9 {
		write(s, Insert(0, strings.Repeat("x", MaxHistoryBytes/8)), Delete(0, MaxHistoryBytes/8))
	}
}

func settle(s *Server, c *Client) {
	for e, ok := c.Outgoing(); ok || c.Rev() < s.Doc().Rev; e, ok = c.Outgoing() {
		if ok {
			must(s.Submit(e))
		}
		must(c.Receive(must(s.Since(c.Rev()))...))
	}
}

// All characters are distinct. The oracle is the set of characters that somebody typed and nobody deleted.
func TestClientsConvergeOverLinksThatLoseRepeatAndReorder(t *testing.T) {
	testsize.Checks(t, 200, 50_000)
	rapid.Check(t, func(t *rapid.T) {
		d, s, clients := rapidDice(t), new(Server), []*Client{{}, {}, {}}
		var sent []Edit
		var want string
		for step := range 80 {
			switch c := clients[d(3)]; d(6) {
			case 0, 1:
				text, typed := []rune(c.Text()), string([]rune{'😀' + rune(step), '世' + rune(step)})
				pos := d(len(text) + 1)
				n := d(min(3, len(text)-pos+1))
				require.NoError(t, c.Edit(Replace(pos, n, typed)))
				for _, r := range text[pos : pos+n] {
					want = strings.ReplaceAll(want, string(r), "")
				}
				want += typed
			case 2, 3:
				if e, ok := c.Outgoing(); ok {
					sent = append(sent, e)
					must(s.Submit(sent[len(sent)-1-d(len(sent))]))
				}
			case 4:
				before, edits := *c, must(s.Since(uint64(d(int(s.Doc().Rev)+1))))
				edits = edits[:len(edits)-d(len(edits)+1)]
				change, err := c.Receive(edits...)
				if len(edits) > 0 && edits[0].Rev > before.Rev() {
					require.ErrorIs(t, err, ErrGap)
					require.Equal(t, before, *c)
				} else {
					require.Equal(t, c.Text(), must(must(change, err).Apply(before.Text())))
				}
			case 5:
				s = restart(s)
			}
		}
		for _, c := range clients {
			settle(s, c)
		}
		for _, e := range sent {
			must(s.Submit(e))
		}
		for _, c := range clients {
			settle(s, c)
			require.Equal(t, s.Doc().Text, c.Text())
		}
		require.ElementsMatch(t, []rune(want), []rune(s.Doc().Text))
	})
}

func TestClientBehindTheBoundedHistoryKeepsItsUnsentEdit(t *testing.T) {
	d := dice(rand.New(rand.NewPCG(1, 2)).IntN)
	head, tail := d.text(500), d.text(500)
	s := write(new(Server), Insert(0, head+"old"+tail))
	c := NewClient(s.Doc())
	require.NoError(t, c.Edit(Replace(500, 3, "new")))
	flood(write(s, Insert(1003, "]"), Insert(0, "[")))
	require.Equal(t, Metrics{21, len(s.Doc().Text), 15, s.historyBytes}, s.Metrics())
	require.LessOrEqual(t, s.historyBytes, MaxHistoryBytes)
	require.Len(t, must(s.Since(6)), 8, "one page")
	require.ErrorIs(t, second(s.Since(5)), ErrBehind)
	require.ErrorIs(t, second(s.Since(c.Rev())), ErrBehind)

	require.Equal(t, Draft{Base: head + "old" + tail, Text: head + "new" + tail}, must(c.Reload(s.Doc())))
	settle(s, c)
	require.Equal(t, "["+head+"new"+tail+"]", s.Doc().Text)
	require.Equal(t, s.Doc().Text, c.Text())
}

func TestEditInFlightBehindTheHistoryHasAnUnknownOutcome(t *testing.T) {
	for arrived, want := range map[bool]string{true: "unsent text sent", false: "unsent text"} {
		s := write(new(Server), Insert(0, "text"))
		c := NewClient(s.Doc())
		require.NoError(t, c.Edit(Insert(4, " sent")))
		e, _ := c.Outgoing()
		require.NoError(t, c.Edit(Insert(0, "unsent ")))
		if arrived {
			must(s.Submit(e))
		}
		flood(s)
		require.ErrorIs(t, second(s.Submit(e)), ErrBehind)
		require.ErrorIs(t, second(s.Submit(e)), coterie.ErrUnknownOutcome)
		draft, err := c.Reload(s.Doc())
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		require.Equal(t, Draft{"text", e.Op, "unsent text sent", draft.Missing}, draft)
		require.Equal(t, draft.Text, must(draft.Missing.Apply(c.Text())))
		settle(s, c)
		require.Equal(t, want, s.Doc().Text)
	}
}

func TestRestartedClientIsNotTakenForARetry(t *testing.T) {
	var s Server
	for range 2 {
		var c Client
		require.NoError(t, c.Edit(Insert(0, "a")))
		e, _ := c.Outgoing()
		must(s.Submit(e))
	}
	require.Equal(t, Doc{2, "aa"}, s.Doc())
}

func TestRejectedEditChangesNothing(t *testing.T) {
	s := write(new(Server), Insert(0, "ab"), Insert(2, "cd"))
	before := snapshot(s)
	for name, e := range map[string]Edit{
		"past the end":     {ID: "x", Rev: 2, Op: Delete(3, 2)},
		"past the old end": {ID: "x", Rev: 1, Op: Insert(3, "x")},
		"future":           {ID: "x", Rev: 3, Op: Insert(0, "x")},
		"invalid UTF-8":    {ID: "x", Rev: 1, Op: Insert(0, "\xff")},
		"no id":            {ID: "", Rev: 2, Op: Insert(0, "x")},
		"long id":          {ID: strings.Repeat("x", 65), Rev: 2, Op: Insert(0, "x")},
		"taken id, moved":  {ID: "w1", Rev: 1, Op: Insert(1, "cd")},
		"taken id":         {ID: "w1", Rev: 1, Op: Insert(2, "x")},
	} {
		require.ErrorIs(t, second(s.Submit(e)), ErrInvalid, name)
	}
	require.ErrorIs(t, second(s.Submit(Edit{ID: "x", Rev: 2, Op: Insert(0, strings.Repeat("x", MaxTextBytes-3))})), coterie.ErrTooLarge)
	require.Equal(t, before, snapshot(s))

	write(s, Insert(0, strings.Repeat("x", MaxTextBytes-4)))
	comb := parse("[" + strings.Repeat(`1,{"d":1},`, 1<<15) + `"x"]`)
	require.ErrorIs(t, second(s.Submit(Edit{ID: "x", Rev: 3, Op: comb})), coterie.ErrTooLarge)
	write(s, Delete(0, 1), Insert(0, "y"))
}

func TestClientRejectsBadInput(t *testing.T) {
	c := NewClient(Doc{1, "ab"})
	before := *c
	require.ErrorIs(t, c.Edit(Delete(2, 1)), ErrInvalid)
	require.ErrorIs(t, c.Edit(Insert(0, strings.Repeat("x", MaxTextBytes))), coterie.ErrTooLarge)
	require.ErrorIs(t, second(c.Receive(Edit{ID: "a", Rev: 1, Op: Delete(0, 1)}, Edit{ID: "b", Rev: 2, Op: Delete(1, 1)})), ErrInvalid)
	require.ErrorIs(t, second(c.Reload(Doc{2, "\xff"})), ErrInvalid)
	require.ErrorIs(t, second(NewClient(Doc{1, "\xff"}).Reload(Doc{})), ErrInvalid)
	require.Equal(t, before, *c)
	require.Equal(t, Delete(0, 1), must(c.Receive(Edit{ID: "", Rev: 1, Op: Delete(0, 1)})), "an empty ID confirms nothing")
}

func TestLargeEditFarBehindMustCatchUpFirst(t *testing.T) {
	testsize.OneGoroutine(t)
	s := write(new(Server), Insert(0, strings.Repeat("a", 300)))
	c := NewClient(s.Doc())
	for i := range 300 { // each deletion joins two insertions
		write(s, Delete(0, 1))
		require.NoError(t, c.Edit(Insert(300-i, "x")))
	}
	require.NoError(t, c.Edit(Insert(0, strings.Repeat("x", MaxTextBytes-600))))
	e, _ := c.Outgoing()
	require.ErrorIs(t, second(s.Submit(e)), coterie.ErrOverloaded)
	must(c.Receive(must(s.Since(0))...))
	settle(s, c)
	require.Len(t, s.Doc().Text, MaxTextBytes-300)
}

func TestWaitEndsWithAnEditOrWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, got := new(Server), make(chan []Edit, 2)
		for range 2 {
			go func() { got <- must(s.Wait(t.Context(), 1)) }()
		}
		for range 2 {
			synctest.Wait()
			require.Empty(t, got)
			write(s, Insert(0, "a"))
		}
		for range 2 {
			require.Equal(t, []Edit{{ID: "w1", Rev: 1, Op: Insert(0, "a"), BaseSum: sum([]byte("a"))}}, <-got)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		require.ErrorIs(t, second(s.Wait(ctx, 2)), context.Canceled)
	})
}

func TestEditsDoNotComposeBeyondTheLimit(t *testing.T) {
	s := write(new(Server), Insert(0, strings.Repeat("ab", 20_000)))
	c, places := NewClient(s.Doc()), strings.Repeat(`"A",{"d":1},1,`, 10_000)
	first, next := parse("["+places+`"!"]`), parse("[20001,"+places+`"!"]`)
	require.NoError(t, c.Edit(first))
	require.ErrorIs(t, c.Edit(next), coterie.ErrTooLarge)
	settle(s, c)
	require.NoError(t, c.Edit(next))
	settle(s, c)
	require.NotContains(t, s.Doc().Text, "a")
}

func TestReceiveCopiesNoTextForEachEdit(t *testing.T) {
	testsize.Long(t)
	testsize.OneGoroutine(t)
	const n = 2000
	c, edits := NewClient(Doc{0, strings.Repeat("ab", n)}), make([]Edit, n)
	for i := range edits {
		require.NoError(t, c.Edit(Insert(3*i+1, "-")))
		edits[i] = Edit{ID: "w", Rev: uint64(i), Op: Insert(3*i, "+")}
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	must(c.Receive(edits...))
	runtime.ReadMemStats(&after)
	require.Equal(t, strings.Repeat("+a-b", n), c.Text())
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(16_000*n))
}

// During each upload of the paste the others type on, so its sender cannot catch up first.
func TestLargePasteMayBeFarBehind(t *testing.T) {
	s := write(write(new(Server), Insert(0, "selected")), make([]Op, 300)...)
	require.NoError(t, second(s.Submit(Edit{ID: "x", Rev: 1, Op: Replace(1, 7, strings.Repeat("x", MaxTextBytes-2)).Compose(Insert(0, "x"))})))
}

func TestReloadPlacesAnEditBetweenCloseChanges(t *testing.T) {
	c := NewClient(Doc{1, "milk, tea"})
	require.NoError(t, c.Edit(Insert(6, "green ")))
	must(c.Reload(Doc{9, "bread, milk, tea, jam"}))
	require.Equal(t, "bread, milk, green tea, jam", c.Text())
}

func TestReloadReportsChangesAtOnePlace(t *testing.T) {
	for text, want := range map[string]error{
		"- mango\n- milk\n- tea\n": ErrConflict, "- mint\n- tea\n": ErrConflict, "": ErrConflict,
		"- milk\n- tea\n": nil, "- milk\n- tea bags\n": nil,
	} {
		c := NewClient(Doc{1, "- milk\n- tea\n"})
		require.NoError(t, c.Edit(Delete(0, 7)))
		require.ErrorIs(t, second(c.Reload(Doc{9, text})), want, text)
		require.EqualValues(t, 9, c.Rev())
	}
}

func TestMissingRestoresALostEditAndRepeatsNoAppliedEdit(t *testing.T) {
	for _, tt := range []struct {
		base         string
		sent, unsent Op
		server, want string
	}{
		{"Bob, ", Insert(5, "h"), Insert(6, "ello"), "Dear Bob, ", "Dear Bob, hello"},
		{"Bob, ", Insert(5, "h"), Insert(6, "ello"), "Dear Bob, h", "Dear Bob, hello"},
		{"the cat sat", Replace(4, 3, "d"), Insert(5, "og"), "the cat sat down", "the dog sat down"},
		{"helo", Insert(2, "l"), Op{}, "hello", "hello"}, // the comparison finds the insertion at 3
		{"helllo", Delete(2, 1), Op{}, "hello", "hello"},
		{"ab", Insert(1, "x"), Op{}, "1x2", "1x2"},
	} {
		c := NewClient(Doc{1, tt.base})
		require.NoError(t, c.Edit(tt.sent))
		c.Outgoing()
		require.NoError(t, c.Edit(tt.unsent))
		draft, err := c.Reload(Doc{9, tt.server})
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		require.NoError(t, c.Edit(draft.Missing))
		require.Equal(t, tt.want, c.Text())
	}
}

func TestFieldOfAnotherTypeIsInvalid(t *testing.T) {
	for _, in := range []string{`{"id":5,"rev":1,"op":[]}`, `{"id":"a","rev":-1,"op":[]}`, `{"id":"a","rev":"1","op":[]}`, `[]`} {
		require.ErrorIs(t, new(Edit).UnmarshalJSON([]byte(in)), ErrInvalid, in)
	}
}

func TestMissingRetypesNoTextOfOthers(t *testing.T) {
	rows := strings.Repeat("0,0,0,1\n", 1000)
	c := NewClient(Doc{1, rows})
	require.NoError(t, c.Edit(parse(`[800,"(",6400,")"]`)))
	c.Outgoing()
	draft, _ := c.Reload(Doc{9, "#" + rows})
	require.Equal(t, parse(`[801,"(",6400,")"]`), draft.Missing)
}

func TestUndoLeadsBackToTheText(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := rapidDice(t)
		text := d.text(d(20))
		op, after := d.op(text)
		require.Equal(t, text, must(op.undo(text).Apply(after)))
	})
}

func TestOverlappingPassagesAreNotUnique(t *testing.T) {
	require.False(t, once("tea tea tea", "tea tea"))
	require.True(t, once("tea tea jam", "tea tea"))
}
