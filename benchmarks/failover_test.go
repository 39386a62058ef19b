package benchmarks

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"
)

// failoverTimeout is the election timeout of all libraries in BenchmarkFailover.
const failoverTimeout = time.Second

// failoverVariable makes a process of this test binary a node. It holds a failoverConfig as JSON.
const failoverVariable = "COTERIE_FAILOVER"

// failoverConfig describes one node of a cluster.
type failoverConfig struct {
	Impl      string
	Index     int
	Addresses []string // of all nodes

	// Only the nodes of BenchmarkTunnelFailover have a disk and TLS.
	Dir          string
	Certificates tunnelCertificates
}

// failoverNode is a node of any library. write returns an error at once if the node does not lead. close hands leadership over, if
// the library can do that, and stops the node.
type failoverNode struct {
	write   func() error
	forward func() error // writes at any node; only BenchmarkTunnelFailover has it
	close   func()
}

var failoverImpls = map[string]func(failoverConfig) (failoverNode, error){
	"coterie": failoverCoterie, "etcd": failoverEtcd, "hashicorp": failoverHashicorp,

	"coterie-tcp":        tunnelImpl(tunnelTCP).failoverNode,
	"coterie-httptunnel": tunnelImpl(tunnelHTTP).failoverNode,
	"coterie-grpctunnel": tunnelImpl(tunnelGRPC).failoverNode,
}

// BenchmarkFailover measures how long a client cannot write when the leader's process is closed or killed. Each node is a
// process of its own, and each round has a new cluster.
func BenchmarkFailover(b *testing.B) {
	for _, cause := range []string{"close", "kill"} {
		for _, impl := range []string{"coterie", "etcd", "hashicorp"} {
			b.Run(fmt.Sprintf("cause=%s/impl=%s", cause, impl), func(b *testing.B) {
				if testing.Short() {
					b.Skip("takes longer than 2 s")
				}
				pauses := make([]time.Duration, 0, b.N)
				for range b.N {
					pauses = append(pauses, failover(b, impl, cause))
				}
				slices.Sort(pauses)
				b.ReportMetric(float64(pauses[len(pauses)/2].Microseconds()), "p50-us")
				b.ReportMetric(float64(pauses[len(pauses)*99/100].Microseconds()), "p99-us")
			})
		}
	}
}

// failover starts a cluster, ends its leader, and returns the time until another node has taken a write.
func failover(b *testing.B, impl, cause string) time.Duration {
	addresses := make([]string, 3)
	for i := range addresses {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			b.Fatal(err)
		}
		addresses[i] = l.Addr().String()
		_ = l.Close()
	}
	var nodes []*failoverProcess
	for i := range addresses {
		p := startFailover(b, failoverConfig{Impl: impl, Index: i, Addresses: addresses})
		defer p.kill()
		nodes = append(nodes, p)
	}
	leader := firstWrite(b, nodes)
	for range 20 {
		leader.ask("write")
	}
	time.Sleep(failoverTimeout / 4) // every follower has heard of the leader
	rest := slices.DeleteFunc(slices.Clone(nodes), func(p *failoverProcess) bool { return p == leader })
	begin := time.Now()
	if cause == "kill" {
		leader.kill()
	} else {
		leader.tell("close")
	}
	firstWrite(b, rest)
	return time.Since(begin)
}

// firstWrite asks the nodes by turns until one has written, and returns that one.
func firstWrite(b *testing.B, nodes []*failoverProcess) *failoverProcess {
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); {
		for _, p := range nodes {
			if p.ask("write") == "ok" {
				return p
			}
		}
		time.Sleep(time.Millisecond)
	}
	b.Fatal("no leader within a minute")
	return nil
}

// failoverProcess is a node's process. It takes commands on its standard input.
type failoverProcess struct {
	cmd *exec.Cmd
	in  io.Writer
	out *bufio.Reader
}

func startFailover(b *testing.B, cfg failoverConfig) *failoverProcess {
	text, err := json.Marshal(cfg)
	if err != nil {
		b.Fatal(err)
	}
	p := &failoverProcess{cmd: exec.Command(os.Args[0], "-test.run=^TestFailoverNode$")}
	p.cmd.Env = append(os.Environ(), failoverVariable+"="+string(text))
	p.cmd.Stderr = os.Stderr
	in, err := p.cmd.StdinPipe()
	if err != nil {
		b.Fatal(err)
	}
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		b.Fatal(err)
	}
	p.in, p.out = in, bufio.NewReader(out)
	if err := p.cmd.Start(); err != nil {
		b.Fatal(err)
	}
	return p
}

func (p *failoverProcess) tell(command string) { _, _ = fmt.Fprintln(p.in, command) }

// ask returns the response to a command, "" if the process has ended.
func (p *failoverProcess) ask(command string) string {
	p.tell(command)
	response, _ := p.out.ReadString('\n')
	return strings.TrimSpace(response)
}

func (p *failoverProcess) kill() {
	_ = p.cmd.Process.Kill()
	_ = p.cmd.Wait()
}

// TestFailoverNode is not a test: it is a node of BenchmarkFailover or BenchmarkTunnelFailover, in a process that the benchmark starts.
func TestFailoverNode(t *testing.T) {
	text := os.Getenv(failoverVariable)
	if text == "" {
		t.Skip("a node of BenchmarkFailover")
	}
	var cfg failoverConfig
	if err := json.Unmarshal([]byte(text), &cfg); err != nil {
		t.Fatal(err)
	}
	node, err := failoverImpls[cfg.Impl](cfg)
	if err != nil {
		t.Fatal(err)
	}
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		if in.Text() == "close" {
			node.close()
			return
		}
		write := node.write
		if in.Text() == "forward" {
			write = node.forward
		}
		if write() == nil {
			fmt.Println("ok")
		} else {
			fmt.Println("no")
		}
	}
}
