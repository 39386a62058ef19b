package sqltxn

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/replication/wal"
)

// Config describes a Coordinator. Dir and Databases are required.
type Config struct {
	// Dir is the directory of the journal. Each instance needs its own directory, on a disk that outlives the process.
	Dir string
	// Databases has the pools by name. A name has up to 24 letters, digits, '-' and '_'. The Coordinator closes no pool.
	Databases map[string]*sql.DB
	// Isolation applies in each database by itself; default the level of the connection.
	Isolation sql.IsolationLevel
	Log       *slog.Logger // nil is silent
}

func (cfg Config) validate() error {
	v := valid.New("sqltxn: Config.")
	v.Require(cfg.Dir != "", "Dir is required")
	v.Require(len(cfg.Databases) > 0, "Databases is required")
	names := map[*sql.DB]string{}
	for name, pool := range cfg.Databases {
		v.Require(databaseName.MatchString(name), "Databases has the name %q: use 1 to 24 letters, digits, '-' and '_'", name)
		v.Require(pool != nil, "Databases[%q] is nil", name)
		v.Require(names[pool] == "", "Databases has one pool as %q and %q: a transaction could wait for itself", name, names[pool])
		names[pool] = name
	}
	levels := []sql.IsolationLevel{
		sql.LevelDefault, sql.LevelReadUncommitted, sql.LevelReadCommitted, sql.LevelRepeatableRead, sql.LevelSerializable,
	}
	v.Require(slices.Contains(levels, cfg.Isolation), "Isolation is %v: use one of %v", cfg.Isolation, levels)
	return v.Err()
}

// Coordinator runs transactions over the databases of one process. It is safe for concurrent use.
type Coordinator struct {
	isolation sql.IsolationLevel
	log       *slog.Logger
	notices   notice.Limiter
	files     *wal.Log
	journal   *journal
	members   map[string]*member

	lifetime context.Context // ends at Close
	stop     context.CancelFunc
	closing  sync.Mutex // orders enter and Close
	running  sync.WaitGroup

	committed, aborted, failures atomic.Uint64
}

// member is the state of a Coordinator about one database.
type member struct {
	*database
	participant *Participant
	listed      atomic.Pointer[listing] // by the last sweep that got a list
	settled     atomic.Uint64           // the database has no branch of Run below this number
}

type listing struct {
	branches []xid
	at       time.Time
}

// Open opens the journal, and checks the servers, which must be up. It ends the transactions that an earlier start has left.
// If a server rejects that for now, the Coordinator goes on trying. The error is wal.ErrLocked if another process has the directory.
func Open(ctx context.Context, cfg Config) (_ *Coordinator, err error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	c := &Coordinator{isolation: cfg.Isolation, log: cmp.Or(cfg.Log, slog.New(slog.DiscardHandler)), members: map[string]*member{}}
	for name, pool := range cfg.Databases {
		d := &database{name: name, pool: pool, spare: semaphore.NewWeighted(1)}
		c.members[name] = &member{database: d, participant: newParticipant(c, d)}
		if err := d.check(ctx); err != nil {
			return nil, fmt.Errorf("sqltxn: %w", err)
		}
	}
	if c.files, err = wal.Open(wal.Config{Dir: cfg.Dir, Owner: "sqltxn", SegmentSize: 4 << 20, Log: cfg.Log}); err != nil {
		return nil, fmt.Errorf("sqltxn: %w", err)
	}
	if c.journal, err = openJournal(c.files); err != nil {
		return nil, errors.Join(fmt.Errorf("sqltxn: journal in %s: %w", cfg.Dir, err), c.files.Close())
	}
	c.log.Info("sqltxn: started", "dir", cfg.Dir, "journal", journalName(c.journal.identity))
	c.lifetime, c.stop = context.WithCancel(context.Background())
	for _, m := range c.members {
		m.handles = openHandles()
		m.listed.Store(&listing{at: time.Now()})
		c.sweep(ctx, m)
		c.running.Go(func() { c.watch(m) })
	}
	return c, nil
}

// enter counts a call in running, unless the Coordinator is closed.
func (c *Coordinator) enter() error {
	c.closing.Lock()
	defer c.closing.Unlock()
	if c.lifetime.Err() != nil {
		return fmt.Errorf("sqltxn: %w", coterie.ErrClosed)
	}
	c.running.Add(1)
	return nil
}

func (c *Coordinator) member(name string) (*member, error) {
	if m := c.members[name]; m != nil {
		return m, nil
	}
	return nil, fmt.Errorf("sqltxn: Config.Databases has no %q", name)
}

// Close aborts the undecided calls of Run, and waits for their work. A decided transaction gets one attempt of up to 10 s, and the
// next Open ends the rest. Close the Nodes of the Participants first, and the pools afterwards. Closing twice is harmless.
func (c *Coordinator) Close() error {
	c.closing.Lock()
	c.stop()
	c.closing.Unlock()
	c.running.Wait()
	for _, m := range c.members {
		m.participant.close()
		_ = m.handles.Close() // it has no connection
	}
	return c.files.Close()
}
