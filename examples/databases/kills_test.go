package main

import (
	"bytes"
	"context"
	crand "crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/twophase/sqltxn"
)

// runInstance makes transfers, and prints their outcomes, until its input closes.
func runInstance(dir, postgresURL, mysqlDSN string) {
	east, _ := sql.Open("pgx", postgresURL)
	west, _ := sql.Open("mysql", mysqlDSN)
	for _, db := range []*sql.DB{east, west} {
		db.SetMaxOpenConns(4)
		db.SetMaxIdleConns(4)
	}
	c, err := sqltxn.Open(context.Background(), sqltxn.Config{Dir: dir, Databases: map[string]*sql.DB{"east": east, "west": west}})
	if err != nil {
		log.Fatal(err)
	}
	for range 8 {
		go func() {
			for {
				id := crand.Text()
				switch err := transfer(context.Background(), c, id, rand.IntN(accounts), rand.IntN(21)-10); {
				case err == nil, errors.Is(err, txn.ErrNotVisible):
					fmt.Println("+" + id)
				case errors.Is(err, txn.ErrAborted):
					fmt.Println("-" + id)
					time.Sleep(50 * time.Millisecond) // a server may be down
				default:
					log.Fatal(err)
				}
			}
		}()
	}
	io.Copy(io.Discard, os.Stdin)
	os.Exit(0)
}

// instance is a process of runInstance.
type instance struct {
	dir     string
	cmd     *exec.Cmd
	output  []byte // of all its starts
	commits atomic.Int64
}

func (i *instance) Write(p []byte) (int, error) {
	i.output = append(i.output, p...)
	i.commits.Add(int64(bytes.Count(p, []byte("+"))))
	return len(p), nil
}

func (i *instance) start(t *testing.T) {
	i.cmd = exec.Command(os.Args[0], "instance", i.dir, servers["east"].source(), servers["west"].source())
	i.cmd.Stdout, i.cmd.Stderr = i, os.Stderr
	require.NoError(t, second(i.cmd.StdinPipe()))
	require.NoError(t, i.cmd.Start())
}

func (i *instance) kill() {
	i.cmd.Process.Kill()
	i.cmd.Wait()
}

func TestTransfersSurviveKills(t *testing.T) {
	kills := 8
	if os.Getenv("COTERIE_SOAK") != "" {
		kills = 200
	}
	w := newWorld(t)
	instances := []*instance{{dir: t.TempDir()}, {dir: t.TempDir()}}
	for _, i := range instances {
		i.start(t)
		defer i.kill()
	}
	progress := func() {
		for _, i := range instances {
			target := i.commits.Load() + 20
			w.await("further commits", func() bool { return i.commits.Load() >= target })
		}
	}
	for kill := range kills {
		progress()
		if victim := kill % 4; victim < len(instances) {
			instances[victim].kill()
			instances[victim].start(t)
		} else {
			w.restart(both[victim-len(instances)])
		}
	}
	progress()
	for _, i := range instances {
		i.kill()
		w.openConfig(sqltxn.Config{Dir: i.dir, Databases: w.direct})
	}
	w.awaitIdle()

	stored := w.transfers("east")
	require.True(t, slices.Equal(stored, w.transfers("west")), "the databases have different transfers")
	for _, i := range instances {
		for line := range strings.FieldsSeq(string(i.output)) {
			_, found := slices.BinarySearch(stored, line[1:])
			require.Equal(t, line[0] == '+', found, line)
		}
	}
	total := 0
	for _, name := range both {
		sum, _ := strconv.Atoi(w.column(name, "SELECT sum(balance) FROM accounts")[0])
		total += sum
	}
	require.Equal(t, 2*accounts*firstBalance, total)
	t.Log(kills, "kills,", len(stored), "transfers")
}
