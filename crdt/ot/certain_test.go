package ot

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
)

func TestReloadReportsEachUncertainPlace(t *testing.T) {
	const list = "To do\n[ ] buy some milk\nEnd\n"
	for name, text := range map[string]string{
		"a similar line above":     "To do\n[ ] buy some rice\n[ ] buy some milk\nEnd\n",
		"a similar line in place":  "To do\n[ ] buy some rice\nEnd\n",
		"an equal line beside it":  "To do\n[ ] buy some milk\n[ ] buy some milk\nEnd\n",
		"a copy of the whole text": list + list,
	} {
		for _, inFlight := range []bool{false, true} {
			c := NewClient(Doc{1, list})
			require.NoError(t, c.Edit(Replace(7, 1, "x")))
			if inFlight {
				c.Outgoing()
				require.NoError(t, c.Edit(Insert(9, "!")))
			}
			_, err := c.Reload(Doc{9, text})
			require.ErrorIs(t, err, ErrConflict, name)
			if inFlight {
				require.ErrorIs(t, err, coterie.ErrUnknownOutcome, name)
			}
		}
	}
}

func TestNeighboursTellEqualLinesApart(t *testing.T) {
	c := NewClient(Doc{1, "Ann\n[ ] paid\nBob\n[ ] paid\n"})
	require.NoError(t, c.Edit(Replace(18, 1, "x")))
	must(c.Reload(Doc{9, "Eve\n[ ] paid\nAnn\n[ ] paid\nBob\n[ ] paid\n"}))
	require.Equal(t, "Eve\n[ ] paid\nAnn\n[ ] paid\nBob\n[x] paid\n", c.Text())
}

// Others add, delete and move lines that differ only at their ends.
func TestReloadWithoutAnErrorTicksTheRightLine(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := rapidDice(t)
		line := func(i int) string { return fmt.Sprintf("[ ] water plant %d\n", i) }
		lines := []string{line(0), line(1), line(2), line(3), line(4)}
		c := NewClient(Doc{1, strings.Join(lines, "")})
		ticked := d(len(lines))
		require.NoError(t, c.Edit(Replace(ticked*len(line(0))+1, 1, "x")))
		for range d(4) {
			changed := line(d(10))
			lines = slices.DeleteFunc(lines, func(l string) bool { return l == changed })
			if d(3) > 0 {
				lines = slices.Insert(lines, d(len(lines)+1), changed)
			}
		}
		text := strings.Join(lines, "")
		if _, err := c.Reload(Doc{9, text}); err != nil {
			require.ErrorIs(t, err, ErrConflict)
			return
		}
		require.Contains(t, lines, line(ticked))
		require.Equal(t, strings.Replace(text, line(ticked), "[x"+line(ticked)[2:], 1), c.Text())
	})
}

func TestReloadPlacesThousandsOfChanges(t *testing.T) {
	var text strings.Builder
	text.WriteString("To do\n")
	var ticks []Op
	for i := range 5000 {
		ticks = append(ticks, Replace(text.Len()+1, 1, "x"))
		fmt.Fprintf(&text, "[ ] item %d\n", i)
	}
	c := NewClient(Doc{1, text.String()})
	require.NoError(t, c.Edit(compose(ticks)))
	must(c.Reload(Doc{9, "Title\n" + text.String()}))
	require.Equal(t, "Title\n"+strings.ReplaceAll(text.String(), "[ ]", "[x]"), c.Text())
}

func TestReloadMatchesWholeLinesAtTheEndsOfAText(t *testing.T) {
	for base, text := range map[string]string{"todo\n[ ] item 1": "todo\n[ ] item 12", "1 pear [ ]\n": "21 pear [ ]\n", "Mon\n[ ] gym\nTue\n": "Tue\n[ ] gym\n"} {
		c := NewClient(Doc{1, base})
		require.NoError(t, c.Edit(Replace(strings.Index(base, "[")+1, 1, "x")))
		require.ErrorIs(t, second(c.Reload(Doc{9, text})), ErrConflict, base)
	}
}
