package sqltxn

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/sqlconn"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/replication/wal"
)

// Config describes a Coordinator. It needs Databases, and Table or Dir.
type Config struct {
	// Dir is the directory of a journal. Each instance needs its own directory, on a disk that outlives the
	// process. Beside Table, the journal serves only the Participants and the transactions of earlier starts.
	Dir string
	// Databases has the pools by name. A name has up to 24 letters, digits, '-' and '_'. The Coordinator
	// closes no pool.
	Databases map[string]*sql.DB
	// Isolation applies in each database by itself; default the level of the connection.
	Isolation sql.IsolationLevel
	Log       *slog.Logger // default slog.Default from Warn up
	// Table names the decision table in each database, as "name" or "schema.name". [Schema] creates it.
	Table string
	// Audit reports each commit of Run that a database loses afterwards, as in a failover to an asynchronous
	// replica. It needs Table, and reports to Log and Metrics.LostBranches. See "Lost commits" in the package
	// comment.
	Audit bool
}

func (cfg Config) validate() error {
	v := valid.New("sqltxn: Config.")
	v.Require(cfg.Dir != "" || cfg.Table != "", "Dir is required unless Table is set")
	v.Require(cfg.Table == "" || tableName.MatchString(cfg.Table), "Table is %q: use an unquoted name or schema.name", cfg.Table)
	v.Refuse(cfg.Audit && cfg.Table == "", "Audit needs Table")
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
	journal   *journal // nil without Config.Dir
	members   map[string]*member

	lifetime context.Context // ends at Close
	stop     context.CancelFunc
	closing  sync.Mutex // orders enter and Close
	running  sync.WaitGroup

	committed, aborted, failures, lost atomic.Uint64
}

// member is the state of a Coordinator about one database.
type member struct {
	*database
	participant *Participant
	settled     atomic.Uint64 // the database has no branch of Run below this number
}

// Open checks the servers, which must be up, and opens the tables or the journal. It ends the transactions that a crash has left.
// If a server rejects that for now, the Coordinator goes on trying.
//
// For a missing table, the error has its DDL. The error is wal.ErrLocked if another process has the directory.
func Open(ctx context.Context, cfg Config) (*Coordinator, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	cfg.Log = notice.Log(cfg.Log)
	c := &Coordinator{isolation: cfg.Isolation, log: cfg.Log, members: map[string]*member{}}
	for name, pool := range cfg.Databases {
		d := &database{name: name, pool: pool, spare: newSpare(pool), audited: cfg.Audit}
		if err := c.add(ctx, d, cfg); err != nil {
			return nil, fmt.Errorf("sqltxn: %w", d.wrap(err))
		}
	}
	if cfg.Dir != "" {
		if err := c.openDir(cfg.Dir); err != nil {
			return nil, err
		}
	}
	c.lifetime, c.stop = context.WithCancel(context.Background())
	for _, m := range c.members {
		m.handles = openHandles()
		c.sweepAndWait(ctx, m)
		c.running.Go(func() { c.watch(m) })
		if m.table != nil {
			c.startTable(ctx, m)
		}
	}
	return c, nil
}

func (c *Coordinator) add(ctx context.Context, d *database, cfg Config) error {
	if err := sqlconn.RetryBadConn(d.pool, func() error { return d.open(ctx, cfg) }); err != nil {
		return err
	}
	// Suppose that a new shard is a copy of an old shard. The recovery could look for a commit in the wrong one.
	if d.table != nil {
		if twin := c.withTable(d.table.identity()); twin != nil {
			return fmt.Errorf("it is the database %q, or a copy: correct the address, or empty %s in the copy", twin.name, d.table.name)
		}
	}
	c.members[d.name] = &member{database: d, participant: newParticipant(c, d)}
	return nil
}

func (c *Coordinator) openDir(dir string) (err error) {
	if c.files, err = wal.Open(wal.Config{Dir: dir, Owner: "sqltxn", SegmentSize: 4 << 20, Log: c.log}); err != nil {
		return fmt.Errorf("sqltxn: %w", err)
	}
	if c.journal, err = openJournal(c.files); err != nil {
		return errors.Join(fmt.Errorf("sqltxn: journal in %s: %w", dir, err), c.files.Close())
	}
	c.log.Info("sqltxn: started", "dir", dir, "journal", identityName(c.journal.identity))
	return nil
}

func (c *Coordinator) startTable(ctx context.Context, m *member) {
	c.log.Info("sqltxn: started", "database", m.name, "table", m.table.name, "journal", identityName(m.table.identity()))
	c.report(ctx, "the recovery has no reserved connection", m, m.spare.reserve(ctx))
	c.clean(ctx, m, "") // a process may live for less than an epoch
	c.running.Go(func() { c.keepClean(m) })
	if m.audited {
		a := &auditor{c: c, m: m}
		c.running.Go(func() { a.run(c.lifetime) })
	}
}

// withTable returns the database that has a table, or nil.
func (c *Coordinator) withTable(identity uint64) *member {
	for _, m := range c.members {
		if m.hasTable(identity) {
			return m
		}
	}
	return nil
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

// Close aborts the undecided calls of Run, and waits for their work. With healthy servers it leaves no branch of Run prepared.
// Each remaining step gets one attempt of up to 10 s. Close logs a warning if branches may be left. Any other instance
// ends those with Config.Table, and the next Open with Config.Dir. With Config.Audit, Close audits once more.
//
// Close the Nodes of the Participants first, and the pools afterwards. Closing twice is harmless.
func (c *Coordinator) Close() error {
	c.closing.Lock()
	c.stop()
	c.closing.Unlock()
	c.running.Wait()
	var sweeps sync.WaitGroup
	for _, m := range c.members {
		m.participant.close()
		if m.lostBranch.Swap(false) {
			sweeps.Go(func() { c.lastSweep(m) })
		}
	}
	sweeps.Wait()
	for _, m := range c.members {
		m.spare.close()
		_ = m.handles.Close() // it has no connection
	}
	if c.files == nil {
		return nil
	}
	return c.files.Close()
}

func (c *Coordinator) lastSweep(m *member) {
	ctx, cancel := context.WithTimeout(context.Background(), responseTimeout)
	defer cancel()
	before := m.listed.load().branches
	c.sweepAndWait(ctx, m)
	left, err := m.list(ctx)
	if err != nil || slices.ContainsFunc(left, func(x xid) bool { return c.ends(x) && slices.Contains(before, x) }) {
		c.log.Warn("sqltxn: prepared transactions may keep their locks after Close", "database", m.name, "err", err)
	}
}
