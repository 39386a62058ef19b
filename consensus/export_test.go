package consensus

import "io"

// WriteState writes a snapshot of a simulated replica, with its sessions.
func WriteState(n *Inline, w io.Writer) error {
	write, err := n.run.machine.capture()
	if err != nil {
		return err
	}
	return write(w)
}

// ApplyFirst applies one command to an empty replica without an application, so a call of the application would panic.
func ApplyFirst(command []byte) ([]Outcome, error) {
	return newMachine(Config{}).Apply(Committed{Index: 1, Entries: []Entry{{ID: 1, Command: command}}})
}
