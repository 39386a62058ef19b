package databases

import (
	"bufio"
	"cmp"
	"context"
	crand "crypto/rand"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/twophase/sqltxn"
)

// instanceConfig reaches runInstance as JSON.
type instanceConfig struct {
	Dir, Table             string
	Pgxpool, Audit         bool
	FirstAccount, Accounts int
	Program                string // the test binary of another release; default this binary
}

// An instance prints lines with one of these events and an ID.
const (
	eventBegun     = "begun" // has the ID of the transaction; the other events have the ID of the transfer
	eventCommitted = "committed"
	eventAborted   = "aborted"
	eventUnknown   = "unknown"
	eventError     = "error" // has a line of the log
)

// runInstance makes transfers, and prints their outcomes, until its input closes.
func runInstance(config, postgresURL, mysqlDSN string) {
	var cfg instanceConfig
	if err := json.Unmarshal([]byte(config), &cfg); err != nil {
		log.Fatal(err)
	}
	east, _ := sql.Open("pgx", postgresURL)
	west, _ := sql.Open("mysql", mysqlDSN)
	pools := map[string]*sql.DB{"east": east, "west": west}
	for _, db := range pools {
		db.SetMaxOpenConns(4)
		db.SetMaxIdleConns(4)
	}
	if cfg.Pgxpool {
		pool, err := pgxpool.New(context.Background(), postgresURL+"&pool_max_conns=5")
		if err != nil {
			log.Fatal(err)
		}
		pools["east"] = stdlib.OpenDBFromPool(pool)
	}
	errorLog := slog.New(slog.NewTextHandler(errorEvents{}, &slog.HandlerOptions{Level: slog.LevelError}))
	c, err := sqltxn.Open(context.Background(), sqltxn.Config{Dir: cfg.Dir, Table: cfg.Table, Databases: pools, Audit: cfg.Audit, Log: errorLog})
	if err != nil {
		log.Fatal(err)
	}
	for caller := range 8 {
		go cfg.transferForever(c, both[caller%2])
	}
	io.Copy(io.Discard, os.Stdin)
	os.Exit(0)
}

type errorEvents struct{}

func (errorEvents) Write(line []byte) (int, error) {
	return len(line), second(fmt.Printf("%s %s", eventError, line))
}

func (cfg instanceConfig) transferForever(c *sqltxn.Coordinator, home string) {
	for {
		id := crand.Text()
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		err := c.Run(ctx, homeAt(home), insert(id, cfg.moveMoney))
		cancel()
		switch {
		case err == nil, errors.Is(err, txn.ErrNotVisible):
			fmt.Println(eventCommitted, id)
		case errors.Is(err, txn.ErrAborted):
			fmt.Println(eventAborted, id)
			time.Sleep(50 * time.Millisecond) // a server may be down
		case errors.Is(err, coterie.ErrUnknownOutcome) && cfg.Table != "":
			fmt.Println(eventUnknown, id)
		default:
			log.Fatal(err)
		}
	}
}

func addToBalance(account, amount int) string {
	return fmt.Sprintf("UPDATE accounts SET balance = balance + %d WHERE id = %d", amount, account)
}

func (cfg instanceConfig) moveMoney(ctx context.Context, tx map[string]*sql.Tx) error {
	fmt.Println(eventBegun, sqltxn.ID(ctx))
	account := cfg.FirstAccount + rand.IntN(cfg.Accounts)
	amount := rand.IntN(21) - 10
	if _, err := tx["east"].ExecContext(ctx, addToBalance(account, -amount)); err != nil {
		return err
	}
	return second(tx["west"].ExecContext(ctx, addToBalance(account, amount)))
}

// instance is a process of runInstance.
type instance struct {
	instanceConfig
	cmd     *exec.Cmd
	reading sync.WaitGroup

	mu     sync.Mutex
	events map[string][]string // the IDs of all its starts, by event
}

func (i *instance) start(w *world) {
	config, err := json.Marshal(i.instanceConfig)
	require.NoError(w, err)
	source := func(name string) string { return fmt.Sprintf(w.sourcePattern(name), servers[name].Address()) }
	i.cmd = exec.Command(cmp.Or(i.Program, os.Args[0]), "instance", string(config), source("east"), source("west"))
	i.cmd.Stderr = os.Stderr
	output, err := i.cmd.StdoutPipe()
	require.NoError(w, err)
	require.NoError(w, second(i.cmd.StdinPipe()))
	require.NoError(w, i.cmd.Start())
	i.reading.Go(func() {
		for lines := bufio.NewScanner(output); lines.Scan(); {
			event, id, _ := strings.Cut(lines.Text(), " ")
			i.mu.Lock()
			i.events[event] = append(i.events[event], id)
			i.mu.Unlock()
		}
	})
}

func (i *instance) kill() {
	i.cmd.Process.Kill()
	i.reading.Wait()
	i.cmd.Wait()
}

func (i *instance) ids(event string) []string {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.events[event]
}

// ownsAny reports whether an instance with a table has begun one of these branches or decisions.
func (i *instance) ownsAny(names []string) bool {
	found := map[string]bool{}
	for _, name := range names {
		id, _, _ := strings.Cut(name, ".")
		found[id] = true
	}
	return slices.ContainsFunc(i.ids(eventBegun), func(id string) bool { return found[id] })
}

// fleet is a world with running instances.
type fleet struct {
	*world
	instances        []*instance
	kills, stranding int           // the calls of replace, and the calls that left a prepared branch
	longestLock      time.Duration // from a kill until its rows were free
}

func startFleet(w *world, configs ...instanceConfig) *fleet {
	f := &fleet{world: w}
	for _, cfg := range configs {
		i := &instance{instanceConfig: cfg, events: map[string][]string{}}
		i.start(w)
		w.Cleanup(i.kill)
		f.instances = append(f.instances, i)
	}
	f.awaitProgress()
	return f
}

func (f *fleet) awaitProgress() {
	targets := map[*instance]int{}
	for _, i := range f.instances {
		targets[i] = len(i.ids(eventCommitted)) + 20
	}
	for i, target := range targets {
		f.await("further commits", func() bool { return len(i.ids(eventCommitted)) >= target })
	}
}

// replace kills an instance with a table. Its successor starts only when the rows are free, because Open would free them too.
func (f *fleet) replace(victim *instance) {
	killed := time.Now()
	victim.kill()
	polls := 0
	f.await("the end of a killed instance's branches", func() bool {
		polls++
		return !victim.ownsAny(f.prepared())
	})
	var writes []string
	for account := range victim.Accounts {
		writes = append(writes, addToBalance(victim.FirstAccount+account, 0))
	}
	for _, name := range both {
		f.exec(name, writes...)
	}
	f.longestLock = max(f.longestLock, time.Since(killed))
	f.kills++
	if polls > 2 { // the first poll can show a branch whose commit is in progress
		f.stranding++
	}
	victim.start(f.world)
}

// pause stops an instance, which keeps its connections, while another instance tries to end its transactions.
func (f *fleet) pause(victim *instance) {
	require.NoError(f, victim.cmd.Process.Signal(syscall.SIGSTOP))
	f.visit(f.direct)
	require.NoError(f, victim.cmd.Process.Signal(syscall.SIGCONT))
}

// pauseForAnHour wakes an instance after its connections, branches and decisions are gone.
// The running instances lose their connections too.
func (f *fleet) pauseForAnHour(victim *instance) {
	require.NoError(f, victim.cmd.Process.Signal(syscall.SIGSTOP))
	f.exec("east", "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '"+ordinaryRole+"'")
	for _, id := range f.column("west", "SELECT id FROM information_schema.processlist WHERE user = '"+ordinaryRole+"'") {
		f.direct["west"].Exec("KILL " + id) // the connection may have closed
	}
	for _, name := range both {
		f.passAnHour(name)
	}
	f.await("the cleanup of a paused instance's decisions", func() bool {
		f.visit(f.direct)
		return !victim.ownsAny(slices.Concat(f.prepared(), f.decisions("east"), f.decisions("west")))
	})
	require.NoError(f, victim.cmd.Process.Signal(syscall.SIGCONT))
}

// judge replaces the instances by idle Coordinators, and compares the databases with the reported outcomes.
func (f *fleet) judge() {
	for _, i := range f.instances {
		i.kill()
	}
	for _, i := range f.instances {
		f.openConfig(sqltxn.Config{Dir: i.Dir, Table: i.Table, Databases: f.direct})
	}
	f.awaitIdle()

	stored := f.transfers("east")
	require.True(f, slices.Equal(stored, f.transfers("west")), "the databases have different transfers")
	counts := map[string]int{}
	for _, i := range f.instances {
		for _, event := range []string{eventCommitted, eventAborted} {
			for _, id := range i.ids(event) {
				_, found := slices.BinarySearch(stored, id)
				require.Equal(f, event == eventCommitted, found, "transfer %s was reported as %s", id, event)
				counts[event]++
			}
		}
		counts[eventUnknown] += len(i.ids(eventUnknown))
		require.Empty(f, i.ids(eventError))
	}
	total := 0
	for _, name := range both {
		sum, _ := strconv.Atoi(f.column(name, "SELECT sum(balance) FROM accounts")[0])
		total += sum
	}
	require.Equal(f, 2*accounts*firstBalance, total)
	f.Log(len(stored), "transfers are stored; reported:", counts)
}

func TestTransfersSurviveKills(t *testing.T) {
	kills := 8
	if os.Getenv("COTERIE_SOAK") != "" {
		kills = 200
	}
	f := startFleet(newWorld(t), instanceConfig{Dir: t.TempDir(), Accounts: accounts}, instanceConfig{Dir: t.TempDir(), Accounts: accounts})
	for kill := range kills {
		if victim := kill % 4; victim < len(f.instances) {
			f.instances[victim].kill()
			f.instances[victim].start(f.world)
		} else {
			f.restart(both[victim-len(f.instances)])
		}
		f.awaitProgress()
	}
	f.judge()
}

// buildRelease7 returns this test binary as of release 7, which had these tests in examples/databases.
func buildRelease7(t *testing.T) (program string) {
	dir := t.TempDir()
	build := exec.Command("sh", "-c", `git -C ../../.. archive aca6d41 | tar -x -C "$0" && go test -C "$0/examples/databases" -c -o "$0/instance"`, dir)
	output, err := build.CombinedOutput()
	require.NoError(t, err, "%s", output)
	return filepath.Join(dir, "instance")
}

func TestTransfersSurviveFaultsWithoutDirectories(t *testing.T) {
	// The instances with a table share their accounts, so the survivor's pools fill with callers that wait for the victim.
	const shared = accounts - 2
	configs := []instanceConfig{
		{Table: decisionTable, Accounts: shared, Audit: true},
		{Table: decisionTable, Accounts: shared, Audit: true, Pgxpool: true},
		{Dir: t.TempDir(), FirstAccount: shared, Accounts: accounts - shared},
	}
	count := 6
	soak := os.Getenv("COTERIE_SOAK") != ""
	if soak {
		count = 200
		// No fault kills these two instances, so one audit remembers its commits through all faults.
		configs = append(configs, configs[0], instanceConfig{Table: decisionTable, Accounts: shared, Program: buildRelease7(t)})
	}
	f := startFleet(newTableWorld(t), configs...)
	faults := []func(victim *instance){ // an odd number, so that each fault meets both victims
		f.replace,
		f.pause,
		func(*instance) { f.restart("east") },
		f.pauseForAnHour,
		func(*instance) { f.restart("west") },
		f.pause,
		f.replace,
	}
	for n := range count {
		faults[n%len(faults)](f.instances[n%2])
		f.awaitProgress()
	}
	for ; f.stranding == 0; count++ { // about one kill in three leaves no prepared branch
		require.Less(t, f.kills, 50, "no kill has needed the recovery")
		f.replace(f.instances[count%2])
		f.awaitProgress()
	}
	t.Logf("%d faults; %d of %d kills left prepared branches; rows were free within %v", count, f.stranding, f.kills, f.longestLock)
	f.judge()
	if soak {
		require.Less(t, f.longestLock, 10*time.Second, "the rows of a killed instance stayed locked")
		drained := func() bool { return len(f.decisions("east"))+len(f.decisions("west")) == 0 }
		require.Eventually(t, drained, time.Minute, time.Second, "the tables keep old decisions")
	}
}
