package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/coterie-go/coterie/examples/trial"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/rpc"
)

func writeCertificates(nodes []trial.Node) error {
	ca, err := transport.NewThrowawayCA()
	if *directoryFlag != "" {
		err = errors.New("-folder needs -id")
	}
	for i := 0; i < len(nodes) && err == nil; i++ {
		cert, key, roots, issueErr := ca.PEM(nodes[i].ID)
		for name, text := range map[string][]byte{"cert.pem": cert, "key.pem": key, "roots.pem": roots} {
			err = cmp.Or(err, issueErr, os.WriteFile(filepath.Join(nodes[i].Dir, name), text, 0o600))
		}
	}
	return err
}

// cutOff fails all calls while the node has a fault.
func cutOff(n trial.Node) rpc.Interceptor {
	n.Faults.Transport(transport.NewNetwork(transport.NetworkConfig{}).Join(n.ID)) // Faults cuts only a node with a transport
	return func(ctx context.Context, _ rpc.Info, request any, next rpc.Next) (any, error) {
		if len(n.Faults.Active()) > 0 {
			return nil, rpc.ErrUnreachable
		}
		return next(ctx, request)
	}
}

// files has texts by their names.
type files map[string]string

// writeTo saves the files as an editor does. An empty text deletes.
func (f files) writeTo(dir string) (err error) {
	for name, text := range f {
		if name = filepath.Join(dir, name); text == "" {
			err = cmp.Or(err, os.RemoveAll(name))
		} else {
			err = cmp.Or(err, os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(dir+".new", []byte(text), 0o644), os.Rename(dir+".new", name))
		}
	}
	return err
}

// areIn names a difference between the files and a directory.
func (f files) areIn(dir string) error {
	missing := maps.Clone(f)
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if name == trashDirectory {
			return fs.SkipDir
		}
		if err != nil || !entry.Type().IsRegular() || name == private+"/marker" || name == private+"/count" {
			return err
		}
		text, err := os.ReadFile(filepath.Join(dir, name))
		if delete(missing, name); err == nil && (string(text) != f[name] || len(text) == 0) {
			err = fmt.Errorf("%s in %s is %.20q, and should be %.20q", name, dir, text, f[name])
		}
		return err
	})
	for name := range missing {
		err = cmp.Or(err, fmt.Errorf("%s is missing in %s", name, dir))
	}
	return err
}

func runTrial(ctx context.Context, c *trial.Cluster) error {
	dir := func(i int) string { return filepath.Join(c.Nodes[i].Dir, "folder") }
	want := files{"plan": "first", "old": "first", "notes/kept": "first"}
	agree := func(nodes int) (err error) {
		for i := 0; i < nodes && err == nil; i++ {
			err = trial.Until(ctx, func() error { _, err := trial.Status[status](c.Nodes[i]); return cmp.Or(err, want.areIn(dir(i))) })
		}
		return err
	}
	if err := c.Start(ctx, 3); err != nil {
		return err
	}
	if err := cmp.Or(want.writeTo(dir(0)), agree(3), c.Cut(2)); err != nil {
		return err
	}
	fmt.Println("node c is cut off; all three directories are edited")
	want = files{"plan": "by a"}
	if err := cmp.Or(want.writeTo(dir(0)), files{"old": "", "notes": ""}.writeTo(dir(1)),
		files{"plan": "by c", "notes/kept": "by c"}.writeTo(dir(2)), agree(2)); err != nil {
		return err
	}
	for caught, try := false, 0; !caught; try++ { // the transfer may end before the kill
		before := want["film"]
		want["film"] = strings.Repeat(fmt.Sprintf("%8d", try), 4<<20)
		arrived := func() bool { parts, _ := fs.Glob(os.DirFS(dir(1)), download+"*"); return len(parts) > 0 }
		err := files{"film": want["film"]}.writeTo(dir(0))
		for end := time.Now().Add(3 * time.Second); !arrived() && time.Now().Before(end); {
			time.Sleep(time.Millisecond)
		}
		c.Kill(1)
		film, _ := os.ReadFile(filepath.Join(dir(1), "film")) // it may be absent
		if caught = arrived(); string(film) != before && string(film) != want["film"] {
			err = errors.New("the kill has left a part of film")
		}
		if err := cmp.Or(err, c.Restart(ctx, 1), agree(2)); err != nil {
			return err
		}
	}
	fmt.Println("node b was killed in a transfer, and showed no half file")
	want["plan.conflict-c"], want["notes/kept"] = "by c", "by c"
	err := cmp.Or(c.Tell(2, trial.Order{}), agree(3))
	for i := 0; i < 3 && err == nil; i++ {
		var s status
		s, err = trial.Status[status](c.Nodes[i])
		fmt.Printf("node %s has %v: conflicts %d, bytes sent %d\n", c.Nodes[i].ID, slices.Sorted(maps.Keys(want)), s.Conflicts, s.Bytes)
	}
	return err
}
