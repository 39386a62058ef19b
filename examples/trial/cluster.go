package trial

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
)

// Cluster is a set of node processes of this [Program], with the ids a, b, c and so on. The zero value has no nodes.
// One goroutine at a time may call its methods.
type Cluster struct {
	Dir     string // holds the directories and logs of the nodes; default a temporary directory, which Close removes
	Seed    uint64
	Prepare func([]Node) error // as in Program
	Nodes   []Node

	children  []*child
	args      []string
	port      int // the first port of -serve; 0 in a trial
	temporary bool
}

type child struct {
	*Process
	obeyed chan string
}

// Start adds nodes, which get args as further flags. The nodes of a later call also get -join. The end of ctx kills them.
func (c *Cluster) Start(ctx context.Context, count int, args ...string) (err error) {
	if c.Dir == "" {
		c.Dir, err = os.MkdirTemp("", "trial")
		c.temporary = true
	}
	first, peers := len(c.Nodes), map[coterie.NodeID]string{}
	current, _ := fs.Glob(os.DirFS(c.Dir), "?/*.pem") // Prepare must not replace the keys of an earlier run
	if c.args = append(c.args, args...); first > 0 {
		peers = maps.Clone(c.Nodes[first-1].Peers)
	}
	for i := first; i < first+count && err == nil; i++ {
		id := string(rune('a' + i))
		door, doorErr := c.address(i)
		peer, peerErr := c.address(i + 100)
		n := Node{ID: coterie.NodeID(id), Dir: filepath.Join(c.Dir, id), Listen: door, Peers: peers, Join: first > 0}
		peers[n.ID], c.Nodes, c.children = peer, append(c.Nodes, n), append(c.children, nil)
		err = errors.Join(doorErr, peerErr)
	}
	for _, n := range c.Nodes {
		if err == nil {
			err = os.MkdirAll(n.Dir, 0o700)
		}
	}
	if err == nil && len(current) == 0 && c.Prepare != nil {
		err = c.Prepare(c.Nodes)
	}
	for i := first; i < first+count && err == nil; i++ {
		err = c.Restart(ctx, i)
	}
	return err
}

func (c *Cluster) address(offset int) (string, error) {
	if c.port == 0 {
		return FreeAddress()
	}
	l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", c.port+offset))
	if err != nil {
		return "", err
	}
	return l.Addr().String(), l.Close()
}

// Restart kills a node if it runs, and starts it on its directory. It does not wait until the node serves.
func (c *Cluster) Restart(ctx context.Context, i int) (err error) {
	c.Kill(i)
	n, stderr, obeyed := c.Nodes[i], os.Stderr, make(chan string, 1)
	if c.port == 0 {
		if stderr, err = os.OpenFile(n.Dir+".log", os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, stderr.Close()) }()
	}
	var peers []string
	for _, id := range slices.Sorted(maps.Keys(n.Peers)) {
		peers = append(peers, string(id)+"="+n.Peers[id])
	}
	p, err := Start(ctx, stderr, func(line string) {
		if result, ok := strings.CutPrefix(line, "obeyed "); ok {
			obeyed <- result
		}
	}, append(c.args, "-obey", "-id", string(n.ID), "-dir", n.Dir, "-listen", n.Listen, "-peers", strings.Join(peers, ","),
		fmt.Sprint("-join=", n.Join), fmt.Sprint("-seed=", c.Seed))...)
	if err == nil {
		c.children[i] = &child{p, obeyed}
	}
	return err
}

// Kill ends nodes without a flush.
func (c *Cluster) Kill(nodes ...int) {
	for _, i := range nodes {
		if c.children[i] != nil {
			c.children[i].Kill()
		}
	}
}

// Log returns the standard error of all starts of a node.
func (c *Cluster) Log(i int) string {
	text, _ := os.ReadFile(c.Nodes[i].Dir + ".log") // a node that never started has no log
	return string(text)
}

// Close kills all nodes. The next Start begins another cluster.
func (c *Cluster) Close() {
	for i := range c.children {
		c.Kill(i)
	}
	if c.temporary {
		_ = os.RemoveAll(c.Dir) // the system clears its temporary directory too
	}
	*c = Cluster{Seed: c.Seed, Prepare: c.Prepare}
}

// Until repeats a check until it passes. After 20 s, or at [ErrBroken], it returns the error of the check.
func Until(ctx context.Context, check func() error) error {
	for end := time.Now().Add(20 * time.Second); ; time.Sleep(20 * time.Millisecond) {
		if err := check(); err == nil || errors.Is(err, ErrBroken) || ctx.Err() != nil || time.Now().After(end) {
			return err
		}
	}
}

// Status decodes the JSON with which a node answers GET /.
func Status[T any](n Node) (status T, err error) {
	response, err := (&http.Client{Timeout: 5 * time.Second}).Get("http://" + n.Listen)
	if err == nil {
		err = errors.Join(json.NewDecoder(response.Body).Decode(&status), response.Body.Close())
	}
	return status, err
}

// ServeHTTP serves the clients of a node until ctx is done.
func ServeHTTP(ctx context.Context, n Node, handler http.Handler) error {
	server := &http.Server{Addr: n.Listen, Handler: handler, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	return server.ListenAndServe()
}
