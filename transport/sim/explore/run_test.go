package explore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// verdict is a test that notes its failure.
type verdict struct {
	testing.TB
	failure string
}

func (v *verdict) Fatalf(format string, args ...any) { v.failure += fmt.Sprintf(format, args...) }

// counter is a Core that counts its timers.
type counter struct {
	coterie.Outbox
	ticks int
	due   time.Time
}

func (*counter) Replay([]byte) error                          { return nil }
func (*counter) Step(time.Time, coterie.NodeID, []byte) error { return nil }
func (c *counter) Tick(now time.Time)                         { c.ticks, c.due = c.ticks+1, now.Add(time.Second) }
func (c *counter) Ready() coterie.Ready                       { c.Wake(c.due); return c.Take() }

func counters(nodes ...coterie.NodeID) Model[bool] {
	return Model[bool]{
		Nodes: nodes, Timers: maxBudget,
		New:    func(coterie.NodeID, uint64) coterie.Core { return new(counter) },
		Calls:  []Call{{Node: nodes[0], Do: func(time.Time, coterie.Core) bool { return false }}},
		View:   func(coterie.Core, bool, []any) bool { return false },
		Always: func([]bool) error { return nil },
	}
}

func TestSearchThatADefaultLimitEndsDoesNotPass(t *testing.T) {
	plain := counters("a")
	byStates, byBytes, byDepth := plain, plain, plain
	byStates.MaxStates, byBytes.MaxBytes, byDepth.MaxDepth = 5, 5, 5
	for limit, limited := range map[string]Model[bool]{"MaxStates": byStates, "MaxBytes": byBytes} {
		v := &verdict{TB: t}
		result := Run(v, limited)
		require.False(t, result.Complete())
		require.Empty(t, v.failure, "the model has set the limit")
		byDepth.report(v, result, nil) // as if the limit were the default
		require.Contains(t, v.failure, "a default limit ended the search")
		require.Contains(t, v.failure, limit)
	}
	if testsize.Soak() {
		v := &verdict{TB: t}
		Run(v, counters("a", "b", "c", "d"))
		require.Contains(t, v.failure, "MaxStates is 20000000")
	}
}

func TestLargestBudgetDoesNotOverflow(t *testing.T) {
	require.Equal(t, maxBudget+1, Run(t, counters("a")).States)
	m := counters("a")
	m.Timers, m.Crashes = 0, maxBudget
	require.Equal(t, maxBudget+1, Run(t, m).States)
}

func TestSecondUserGetsAPrivateDiagram(t *testing.T) {
	testkit.OwnTempDir(t)
	broken := counters("a")
	broken.Always = func([]bool) error { return errors.New("broken") }
	diagram := func() string {
		v := &verdict{TB: t}
		Run(v, broken)
		_, file, _ := strings.Cut(v.failure, "diagram: ")
		file = strings.SplitAfter(file, ".html")[0] // Run goes on after the Fatalf of a verdict
		require.FileExists(t, file)
		return file
	}
	usual := diagram()
	require.Equal(t, filepath.Join(os.TempDir(), "explore-"+t.Name()+".html"), usual)
	testkit.GiveAway(t, usual)
	require.NotEqual(t, usual, diagram())
}
