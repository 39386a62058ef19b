package abd

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie/internal/greeting"
)

// verdictWait is how long a server waits for verdicts on its directory, until the gate is settled. Servers of release 1 give none.
const verdictWait = time.Second

// waitedForRelease1 reports whether the server goes on without verdicts, because the other servers may run release 1.
func (c *Core) waitedForRelease1() bool {
	return !c.memory.Settled && c.now.Sub(c.started) >= verdictWait
}

// pastRelease1 reports whether the directory may get its identity, which release 1 cannot read.
func (i *identity) pastRelease1() bool {
	return i.memory.Settled || i.gate.AllHave(greeting.Identities)
}

// recoveredSetting tells nodes of release 2 that this incarnation has fetched all registers. They announce their own recovery so.
func recoveredSetting(f greeting.Directory) greeting.Setting {
	return greeting.Least("recovered", uint64(f.Incarnations[0]))
}

// recoveredOnRelease2 reports whether a server of release 2 has fetched all registers in its current incarnation.
func recoveredOnRelease2(g *greeting.Handshake) bool {
	return !g.Has(greeting.Gates) && slices.Contains(g.Settings, recoveredSetting(g.Folder))
}

// repeatedByRelease2 reports whether a verdict is about a loss that has ended. Release 2 repeats its verdict once more when it
// accepts the directory. Each recovery would cause the next one.
func (c *Core) repeatedByRelease2(r *greeting.Report) bool {
	return c.recovered && !r.Greeting.Has(greeting.Gates)
}
