package explore

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/coterie-go/coterie/internal/temppath"
	"github.com/coterie-go/coterie/transport/sim"
)

// ViolationError is a run that breaks an invariant, or in which a Core panics or rejects its own record.
type ViolationError struct {
	Err   error      // the error of the invariant, or the fault of the Core
	Steps int        // the length of the run, with the steps of the script
	Run   string     // for Replay, without the steps of the script
	Text  string     // the run for people, one line for each input and effect
	Trace *sim.Trace // the run as a trace
}

// Error returns the reason, the run and the string for Replay.
func (v *ViolationError) Error() string {
	return fmt.Sprintf("explore: after %d steps: %v\n%sreplay: explore.Replay(model, %q)", v.Steps, v.Err, v.Text, v.Run)
}

// Unwrap returns Err.
func (v *ViolationError) Unwrap() error { return v.Err }

// WriteDiagram writes the run as an HTML page, see [sim.Trace.WriteHTML].
func (v *ViolationError) WriteDiagram(file string) (err error) {
	f, err := os.Create(file)
	if err != nil {
		return fmt.Errorf("explore: write diagram: %w", err)
	}
	defer func() {
		if e := f.Close(); err == nil && e != nil {
			err = fmt.Errorf("explore: write diagram: %w", e)
		}
	}()
	return v.Trace.WriteHTML(f)
}

// TB is the part of testing.TB that Run needs.
type TB interface {
	Helper()
	Name() string
	Fatalf(format string, args ...any)
}

// Run explores a model and fails the test on an error. It writes the diagram of a violation to a file in the directory for
// temporary files, and names the file. Run also fails the test if a default limit ends the search. A model that sets
// the limit itself accepts an incomplete Result.
func Run[V comparable](t TB, model Model[V]) Result {
	t.Helper()
	result, err := Check(model)
	model.report(t, result, err)
	return result
}

// report fails the test unless the result of the model passes.
func (m *Model[V]) report(t TB, result Result, err error) {
	t.Helper()
	if v, ok := errors.AsType[*ViolationError](err); ok {
		name := strings.Map(func(r rune) rune {
			if strings.ContainsRune(`/\:*?"<>| `, r) {
				return '-'
			}
			return r
		}, t.Name())
		file, failed := temppath.Join("explore-" + name + ".html")
		if failed == nil {
			failed = v.WriteDiagram(file)
		}
		if failed != nil {
			file = failed.Error()
		}
		t.Fatalf("%v\ndiagram: %s", err, file)
	}
	if err != nil {
		t.Fatalf("%v", err)
	}
	if m.MaxStates == 0 && strings.HasPrefix(result.Limit, "MaxStates") || m.MaxBytes == 0 && strings.HasPrefix(result.Limit, "MaxBytes") {
		t.Fatalf("explore: a default limit ended the search: %v; make the model smaller, or set the limit in Model", result)
	}
}
