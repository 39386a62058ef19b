package conditions

import (
	"regexp"
	"slices"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// A leader that has lost its disk proposes again for a position that it has forgotten. The manual permits that start, so no
// replica may tell the operator to stop it.
func TestWayBackIsNoDoubleVote(t *testing.T) {
	testsize.Long(t)
	for _, a := range []*adapter{&pbftAdapter, &hotstuffAdapter, &tendermintAdapter} {
		t.Run(a.shortName(), func(t *testing.T) {
			t.Parallel()
			all := diskRow.of(a)
			lost := all[slices.IndexFunc(all, func(s scenario) bool { return s.name == "empty writer" })]
			if fault := play(t, a, scenario{run: func(g *group) {
				lost.run(g)
				if g.warnings(regexp.MustCompile("two different votes")) > 0 {
					fail("a replica reports a double vote")
				}
			}}, 0); fault != "" {
				t.Error(fault)
			}
		})
	}
}
