package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/examples/trial"
)

const trialFiles, trialBytes = 500, 32 << 10

var directories = []string{"/copies", "/coded"}

// send makes one request. A status from 300 on is an error that begins with the status.
func send(ctx context.Context, to trial.Node, method, name string, body io.Reader, header ...string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, method, "http://"+to.Listen+name, body)
	if err != nil {
		return nil, err
	}
	for pair := range slices.Chunk(header, 2) {
		request.Header.Set(pair[0], pair[1])
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	content, err := io.ReadAll(response.Body)
	if response.StatusCode >= 300 {
		err = fmt.Errorf("%d %s", response.StatusCode, bytes.TrimSpace(content))
	}
	return content, errors.Join(err, response.Body.Close())
}

func contentOf(name string, size int) []byte {
	content := make([]byte, size)
	_, _ = rand.NewChaCha8(sha256.Sum256([]byte(name))).Read(content) // never fails
	return content
}

// settle waits until a new sweep of each node sees just these nodes, and passes a test. It returns the bytes on their disks.
func settle(ctx context.Context, nodes []trial.Node, test func(status) bool) (total int64, err error) {
	since := time.Now()
	for i := 0; i < len(nodes) && err == nil; i++ {
		err = trial.Until(ctx, func() error {
			s, err := trial.Status[status](nodes[i])
			if err != nil || s.Began.Before(since) || s.Nodes != len(nodes) || !test(s) {
				return cmp.Or(err, fmt.Errorf("node %s does not settle: %+v", nodes[i].ID, s))
			}
			total += s.Bytes
			return nil
		})
	}
	return total, err
}

func tidy(s status) bool { return len(s.Missing)+s.Surplus == 0 }

// eachFile visits the files of both directories by eight clients, and prints the latencies.
func eachFile(title string, visit func(i int, name string) error) error {
	var meters [2]trial.Meter
	g, failed := errgroup.WithContext(context.Background())
	g.SetLimit(8)
	for i := 0; i < trialFiles && failed.Err() == nil; i++ {
		g.Go(func() error {
			return meters[i%2].Time(func() error { return visit(i, fmt.Sprint(directories[i%2], "/", i)) })
		})
	}
	err := g.Wait()
	fmt.Printf("%s\n  copies: %v\n  coded:  %v\n", title, &meters[0], &meters[1])
	return err
}

// survey returns the different piece files of a scheme on some nodes, the number of all these files, and their bytes.
func survey(nodes []trial.Node, scheme string) (names map[string]bool, files int, size int64) {
	names = map[string]bool{}
	for _, n := range nodes {
		pieces, _ := filepath.Glob(filepath.Join(n.Dir, "pieces", "*."+scheme+".?"))
		for _, piece := range pieces {
			if info, err := os.Stat(piece); err == nil {
				names[info.Name()], files, size = true, files+1, size+info.Size()
			}
		}
	}
	return names, files, size
}

// fill uploads the files while node b is killed, and waits until all six nodes have their pieces.
func fill(ctx context.Context, c *trial.Cluster) error {
	_, err := settle(ctx, c.Nodes, tidy)
	for i := 0; i < len(directories) && err == nil; i++ {
		_, err = send(ctx, c.Nodes[0], "MKCOL", directories[i], nil)
	}
	if err != nil {
		return err
	}
	if err := eachFile("uploads while node b is killed", func(i int, name string) error {
		if i == trialFiles*3/4 {
			c.Kill(1)
		}
		return trial.Until(ctx, func() error {
			_, err := send(ctx, c.Nodes[rand.IntN(6)], http.MethodPut, name, bytes.NewReader(contentOf(name, trialBytes)))
			return err
		})
	}); err != nil {
		return err
	}
	if err = c.Restart(ctx, 1); err == nil {
		_, err = settle(ctx, c.Nodes, tidy)
	}
	return err
}

func runTrial(ctx context.Context, c *trial.Cluster) error {
	// Only five nodes keep the names, so that the names outlive the nodes d, e and f.
	if err := cmp.Or(c.Start(ctx, 5), c.Start(ctx, 1), fill(ctx, c)); err != nil {
		return err
	}
	for i, scheme := range []string{"3", coded} {
		_, _, size := survey(c.Nodes, scheme)
		fmt.Printf("%s takes %.2f times its size on disk\n", directories[i], float64(size)/(trialFiles/2*trialBytes))
	}
	c.Kill(4, 5)
	killed := time.Now()
	if err := eachFile("reads without nodes e and f", func(i int, name string) error {
		got, err := send(ctx, c.Nodes[1+i%3], http.MethodGet, name, nil) // the cache of node a stays empty
		if err == nil && !bytes.Equal(got, contentOf(name, trialBytes)) {
			err = fmt.Errorf("%s has another content", name)
		}
		return err
	}); err != nil {
		return err
	}
	var g errgroup.Group
	for i, scheme := range []string{"3", coded} {
		g.Go(func() error {
			return trial.Until(ctx, func() error {
				time.Sleep(100 * time.Millisecond) // a survey is costly
				if names, files, _ := survey(c.Nodes[:4], scheme); files < trialFiles/2*3 || scheme == coded && len(names) < trialFiles/2*ofTotal {
					return fmt.Errorf("%s lacks pieces", directories[i])
				}
				fmt.Printf("%s has all its pieces again %.1f s after the kill\n", directories[i], time.Since(killed).Seconds())
				return nil
			})
		})
	}
	if err := cmp.Or(g.Wait(), c.Restart(ctx, 4), c.Restart(ctx, 5)); err != nil {
		return err
	}
	if _, err := settle(ctx, c.Nodes, tidy); err != nil {
		return err
	}
	c.Kill(3, 4, 5)
	for i := 1; i < trialFiles; i += 10 {
		name := fmt.Sprint("/coded/", i)
		_, err := send(ctx, c.Nodes[0], http.MethodGet, name, nil)
		if !strings.HasPrefix(fmt.Sprint(err), "503 "+name+": cache: load: too few") || !strings.Contains(c.Log(0), "file="+name+" ") {
			return errors.Join(fmt.Errorf("with three pieces, %s must give 503 and a line in the log", name), err)
		}
	}
	fmt.Println("without nodes d, e and f: coded files give 503, and the response and the log name the file")
	return nil
}
