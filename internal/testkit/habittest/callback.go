package habittest

import (
	"errors"

	"pgregory.net/rapid"
)

// ErrPanic is the value of each panic of a [Callback].
var ErrPanic = errors.New("habittest: the callback panics")

// Callback has the two habits of a function that a user hands to the library: it reads the object that calls it, and it panics.
// Call Run inside that function. The zero value does nothing. A Callback is not safe for concurrent use.
type Callback struct {
	Read   func() // calls the reading methods of the object
	Panics int    // the number of panics so far

	plan []habit // for the next calls of Run
}

type habit string

const (
	returns   habit = "returns"
	callsBack habit = "calls back"
	panics    habit = "panics"
)

// Draw chooses the habits of the next few calls. Later calls do nothing.
func (c *Callback) Draw(t *rapid.T) {
	c.plan = rapid.SliceOfN(rapid.SampledFrom([]habit{returns, callsBack, panics}), 0, 3).Draw(t, "callback")
}

// Run follows the next habit.
func (c *Callback) Run() {
	if len(c.plan) == 0 {
		return
	}
	next := c.plan[0]
	c.plan = c.plan[1:]
	switch next {
	case callsBack:
		if c.Read != nil {
			c.Read()
		}
	case panics:
		c.Panics++
		panic(ErrPanic)
	case returns:
	}
}

// Do draws the habits, and makes a call of the library as a program that recovers. It reports whether the call has panicked.
// It demands that the call panics exactly if the callback has panicked.
func (c *Callback) Do(t *rapid.T, call func()) (panicked bool) {
	t.Helper()
	c.Draw(t)
	before := c.Panics
	panicked = Survive(call)
	c.plan = nil
	if want := c.Panics > before; panicked != want {
		t.Fatalf("the callback has panicked: %v, but the call has panicked: %v", want, panicked)
	}
	return panicked
}

// Survive makes a call, and reports whether it has panicked with ErrPanic. Any other panic passes.
func Survive(call func()) (panicked bool) {
	defer func() {
		value := recover()
		panicked = value == any(ErrPanic)
		if value != nil && !panicked {
			panic(value)
		}
	}()
	call()
	return false
}
