// Package trial has the parts that the fault trials of the examples share.
//
// A [Program] runs as one node, or starts a [Cluster] of copies of itself. A trial kills, pauses, cuts off and stresses these
// processes, and a [Meter] reports the effect on clients. [Start] and [FreeAddress] serve programs with flags of their own.
//
// Use it to try a copy of an example. A real service needs none of it.
package trial

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"sync"
)

var given sync.Map // the ports that FreeAddress has tried

// FreeAddress returns a loopback address for a server that stops and starts again. No two calls return the same port.
// The port is below the ports of outgoing connections (32768 on Linux), so no connection takes it meanwhile.
func FreeAddress() (string, error) {
	for range 1000 {
		port := 10_000 + rand.IntN(22_000)
		if _, taken := given.LoadOrStore(port, true); taken {
			continue
		}
		if l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port)); err == nil {
			return l.Addr().String(), l.Close()
		}
	}
	return "", errors.New("trial: no port is free")
}

// Process is a child process that runs this program.
type Process struct {
	Pid   int
	Input io.WriteCloser  // the standard input of the child
	Done  <-chan struct{} // closed when the child has ended
	cmd   *exec.Cmd
	err   error
}

// Start runs this program again with other arguments. The end of ctx kills the child.
// One goroutine calls onLine for each line of the child's standard output.
func Start(ctx context.Context, stderr *os.File, onLine func(string), args ...string) (*Process, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd, done := exec.CommandContext(ctx, self, args...), make(chan struct{})
	cmd.Stderr = stderr
	input, inputErr := cmd.StdinPipe()
	output, outputErr := cmd.StdoutPipe()
	if err := errors.Join(inputErr, outputErr); err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &Process{Pid: cmd.Process.Pid, Input: input, Done: done, cmd: cmd}
	go func() {
		defer close(done)
		lines := bufio.NewScanner(output)
		for lines.Scan() {
			onLine(lines.Text())
		}
		p.err = errors.Join(lines.Err(), cmd.Wait())
	}()
	return p, nil
}

// Wait waits for the end of the child. It returns an error unless the exit status is 0.
func (p *Process) Wait() error {
	<-p.Done
	return p.err
}

// Kill ends the child without a flush, and waits for its end.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill() // fails only if the child has ended
	<-p.Done
}

// CanFreeze reports whether this system can stop a process. If it cannot, Freeze and Thaw do nothing.
func CanFreeze() bool { return freeze != nil }

// Freeze stops the child until [Process.Thaw].
func (p *Process) Freeze() error { return p.signal(freeze) }

// Thaw lets a frozen child continue.
func (p *Process) Thaw() error { return p.signal(thaw) }

func (p *Process) signal(s os.Signal) error {
	if s == nil {
		return nil
	}
	return p.cmd.Process.Signal(s)
}
