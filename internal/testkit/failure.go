package testkit

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// StandIn takes the place of a test for a check that is expected to fail. See [Failure].
type StandIn struct {
	name    string
	log     string
	message string
}

// Helper does nothing.
func (*StandIn) Helper() {}

// Name returns the name of the real test.
func (s *StandIn) Name() string { return s.name }

// Logf adds a line to the message of a later failure.
func (s *StandIn) Logf(format string, args ...any) { s.log += fmt.Sprintf(format, args...) + "\n" }

// Fatalf ends the check, as it ends a test.
func (s *StandIn) Fatalf(format string, args ...any) {
	s.message = s.log + fmt.Sprintf(format, args...)
	panic(s)
}

// Failure returns the message with which a check fails, or "" if the check passes. It is for test kits that take an
// interface. For a kit that takes a *testing.T, use [SuiteFailure].
func Failure(t interface{ Name() string }, check func(*StandIn)) (message string) {
	s := &StandIn{name: t.Name()}
	defer func() {
		if v := recover(); v != nil && v != s {
			panic(v)
		}
		message = s.message
	}()
	check(s)
	return ""
}

// suiteVariable names the test whose suite a child process must run.
const suiteVariable = "COTERIE_SUITE_OF"

// SuiteFailure returns the output with which a suite fails, or "" if the suite passes. If subtest is not empty, only
// that subtest of the suite runs.
//
// A failed *testing.T fails its parents, so the suite runs in a child process. The child repeats the test t up to this
// call. Each test or subtest may therefore call SuiteFailure only once.
func SuiteFailure(t *testing.T, subtest string, suite func(*testing.T)) (output string) {
	t.Helper()
	if os.Getenv(suiteVariable) == t.Name() {
		suite(t)
		t.SkipNow() // the rest of the test is for the parent; a test that has failed stays failed
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	names := strings.Split(strings.TrimSuffix(t.Name()+"/"+subtest, "/"), "/")
	for i, name := range names {
		names[i] = "^" + regexp.QuoteMeta(name) + "$"
	}
	child := exec.CommandContext(t.Context(), self, "-test.run="+strings.Join(names, "/"), "-test.failfast", "-test.timeout=5m")
	child.Dir = t.TempDir() // a failed suite leaves files, in the working directory or in the temporary one
	child.Env = append(os.Environ(), suiteVariable+"="+t.Name(), "TMPDIR="+child.Dir)
	out, err := child.CombinedOutput()
	if err == nil {
		return ""
	}
	if _, exited := errors.AsType[*exec.ExitError](err); !exited {
		t.Fatal(err)
	}
	return string(out)
}
