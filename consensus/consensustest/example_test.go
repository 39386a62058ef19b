package consensustest_test

import (
	"fmt"
	"io"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/consensustest"
)

// sum adds up what it is sent. Its snapshot forgets the total.
type sum struct{ total int }

func (s *sum) Apply(e coterie.Entry) []byte {
	s.total += len(e.Command)
	return fmt.Append(nil, s.total)
}
func (s *sum) Query([]byte) ([]byte, error) { return fmt.Append(nil, s.total), nil }
func (s *sum) Snapshot() (func(io.Writer) error, error) {
	return func(io.Writer) error { return nil }, nil
}
func (s *sum) Restore(io.Reader) error { s.total = 0; return nil }

// printer stands in for the *testing.T of a test.
type printer struct{}

func (printer) Helper() {}
func (printer) Fatalf(format string, args ...any) {
	fmt.Printf(format+"\n", args...)
	panic("failed")
}

func ExampleCheck() {
	defer func() { _ = recover() }() // a *testing.T ends the test instead
	consensustest.Check(printer{}, consensustest.Config{
		New:      func() coterie.StateMachine { return new(sum) },
		Commands: [][]byte{[]byte("ab"), []byte("cde")},
	})
	// Output: consensustest: a replica that was restored from the snapshot after entry 1 returns "3" for entry 2, command "cde"; the first replica returned "5"
}
