// Package consistencytest fails tests whose histories are not consistent, and shows why.
//
// Use it in tests of anything that clients call concurrently. [RunService] tests a whole service in one call. It runs the
// nodes under partitions and crashes, makes the requests, and judges the responses. Its Example is a test to copy.
//
// To run the system yourself, record the calls with a [consistency.Recorder]. Then pass the history to one of these functions:
//
//   - [RequireLinearizable] and [RequireSequential] take any model.
//   - [RequireRegisters] checks the weaker guarantees of registers, such as causal consistency.
//   - [RequireTxns] checks an isolation level.
//
// Call them outside of a bubble of [testing/synctest]. Inside, their time limit never fires.
//
// A failure prints the fewest operations that show the violation. It also writes a page with a picture of them, named after
// the test. The page goes to the test's artifact directory under go test -artifacts, else to the system's directory for
// temporary files. A history that holds costs only its check, so loops over many seeds may call these functions.
//
// # Mistakes that the Require functions cannot see
//
// Their verdicts equal the verdicts of package consistency, which judges only the recorded operations. So these pass:
//
//   - A violation that no operation observed.
//   - A history that is empty, or in which each outcome is unknown. Count the successful calls, as RunService does.
//   - A write that was applied twice, if another write of unknown outcome can explain the result. Write unique values.
//   - A committed transaction whose TxnOut.Ops lacks only some of its steps, because a transaction may skip steps.
package consistencytest

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/coterie-go/coterie/internal/temppath"
	"github.com/coterie-go/coterie/replication/consistency"
)

// Patience is the time limit of a check, after which it fails as undecided. The search for fewer operations that show a
// violation has the same limit.
const Patience = time.Minute

// TB is the part of testing.TB that the helpers need; a *rapid.T has it too.
type TB interface {
	Helper()
	Name() string
	Fatalf(format string, args ...any)
}

// RequireLinearizable fails the test unless the history is linearizable by the model, or if that cannot be decided
// within Patience.
func RequireLinearizable[S, In, Out any](t TB, h consistency.History[In, Out], m consistency.Model[S, In, Out]) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	result, err := consistency.Shrink(ctx, h, m)
	require(t, h, m, result, err)
}

// RequireSequential fails the test unless the history is sequentially consistent by the model, or if that cannot be
// decided within Patience.
func RequireSequential[S, In, Out any](t TB, h consistency.History[In, Out], m consistency.Model[S, In, Out]) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	result, err := consistency.Sequential(ctx, h, m)
	require(t, h, m, result, err)
}

// RequireRegisters fails the test unless the history of registers, which start as initial, passes the check:
// consistency.Causal, PRAM, ReadYourWrites and so on.
func RequireRegisters[V comparable](t TB, h consistency.History[consistency.Access[V], consistency.Answer[V]], initial V, check consistency.Check[V]) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	result, err := consistency.ShrinkAccesses(ctx, h, initial, check)
	require(t, h, consistency.CASRegister(initial), result, err)
}

// RequireTxns fails the test unless the history of transactions shows nothing against a level; judge is
// consistency.ListAppend or ReadWrite. It also fails if a committed transaction lists none of its steps in TxnOut.Ops.
// It cannot notice that only some steps are missing there.
func RequireTxns(t TB, h consistency.TxnHistory, level consistency.Level,
	judge func(context.Context, consistency.TxnHistory) (consistency.TxnResult, error),
) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	result, err := judge(ctx, h)
	switch {
	case err != nil:
		t.Fatalf("%v", err)
	case result.Verdict == consistency.Unknown:
		t.Fatalf("%v", result)
	case !result.Allows(level):
		result, kept, err := consistency.ShrinkTxns(ctx, h, judge)
		if err != nil {
			t.Fatalf("%v", err)
		}
		var lines strings.Builder
		for _, i := range kept {
			fmt.Fprintf(&lines, "%6d  client %-3d %v\n", i, h[i].Client, h[i].In)
		}
		t.Fatalf("not %v, but %v\n%spicture: %s", level, result, &lines, writePage(t, consistency.DrawTxns(h, result)))
	}
}

// require fails the test unless the result holds.
func require[S, In, Out any](t TB, h consistency.History[In, Out], m consistency.Model[S, In, Out], r consistency.Result, err error) {
	t.Helper()
	switch {
	case err != nil:
		t.Fatalf("%v", err)
	case r.Verdict == consistency.Unknown:
		t.Fatalf("%v", r)
	case r.Verdict == consistency.Violated:
		t.Fatalf("%s", violation(t, h, m, r))
	}
}

// violation writes the picture of a violation, and returns the text of the failure.
func violation[S, In, Out any](t TB, h consistency.History[In, Out], m consistency.Model[S, In, Out], r consistency.Result) string {
	return fmt.Sprintf("%v\n%spicture: %s", r, consistency.Lines(h, r.Ops, m), writePage(t, consistency.Draw(h, m, r)))
}

// writePage writes the picture to a file named for the test and returns its path, or why it could not. One test has
// one file, however often it fails: rapid fails a test hundreds of times while it shrinks its input.
func writePage(t TB, d consistency.Drawing) string {
	path, err := pagePath(t)
	if err == nil {
		err = writeFile(path, d)
	}
	if err != nil {
		return fmt.Sprintf("none: %v", err)
	}
	return path
}

func pagePath(t TB) (string, error) {
	name := strings.Map(func(r rune) rune {
		if strings.ContainsRune(`/\:*?"<>| `, r) {
			return '_'
		}
		return r
	}, t.Name())
	if a, ok := t.(interface{ ArtifactDir() string }); ok {
		if f := flag.Lookup("test.artifacts"); f != nil && f.Value.String() == "true" {
			return filepath.Join(a.ArtifactDir(), name+".html"), nil // without the flag the directory would be gone after the test
		}
	}
	return temppath.Join("coterie-consistency", name+".html")
}

func writeFile(path string, d consistency.Drawing) (err error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer func() {
		if closed := f.Close(); err == nil {
			err = closed
		}
	}()
	return d.WriteHTML(f)
}
