// Command cap cuts three nodes into {a} and {b, c}. The same two clients, one on each side, write and read through five
// kinds of replication. It shows how many requests each side gets answered, the cost of the cut, and the consistency of
// the history that the clients saw.
//
// A system that must answer every request cannot be linearizable during a cut (Gilbert and Lynch, "Brewer's conjecture
// and the feasibility of consistent, available, partition-tolerant web services", 2002). PACELC also asks for the
// choice without a cut: latency or consistency (Abadi, "Consistency Tradeoffs in Modern Distributed Database System
// Design", 2012).
//
// It ends by itself, with status 1 if a result is not as expected. With -serve it runs until interrupted.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/consistency"
)

const about = "Cuts three nodes into two sides and shows which side each of five kinds of replication still serves, and which consistency is left."

func main() {
	serve := flag.Bool("serve", false, "go on until interrupted")
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	for {
		if err := run(ctx, printer{os.Stdout}); err != nil && ctx.Err() == nil {
			fmt.Fprintln(os.Stderr, "cap:", err)
			os.Exit(1)
		}
		if !*serve || ctx.Err() != nil {
			return
		}
	}
}

// printer is the output. It ignores write errors.
type printer struct{ io.Writer }

func (p printer) printf(format string, args ...any) { _, _ = fmt.Fprintf(p, format, args...) }

const (
	left, right = 0, 1 // the clients: of the side {a}, and of {b, c}

	patience = 15 * time.Second        // for requests that must be answered
	despair  = 1500 * time.Millisecond // for requests that the cut may make impossible
)

type (
	access = consistency.Access[string]
	answer = consistency.Answer[string]
)

// system is one kind of replication of the keys x and y on the nodes a, b and c.
type system interface {
	// The methods write and read ask the nodes that a client can reach: a for the left client, b and c for the right
	// one.
	write(ctx context.Context, client int, key, value string) error
	read(ctx context.Context, client int, key string) (string, error)
	// cut separates a from b and c. It also does the work of an operator who sees only b and c.
	cut(ctx context.Context) error
	// heal joins the two sides. It returns when all nodes are equal, if the system makes them equal by itself.
	heal(ctx context.Context) error
	close() error
}

// served counts the requests of a client during the cut, and the answered ones.
type served struct{ writes, writesAsked, reads, readsAsked int }

// report is a row of the tables.
type report struct {
	name, choice string
	served       [2]served
	lost         int // acknowledged writes that are gone after the cut
	verdicts     [3]consistency.Verdict
	why          string
	history      consistency.History[access, answer]
	err          error
}

var models = [...]string{"linearizable", "sequential", "causal"}

func run(ctx context.Context, out printer) error {
	rows := []struct {
		name, choice string
		start        func() (system, error)
	}{
		{"primary-backup, sync", "PC/EC", startSync},
		{"the same, local reads", "PC/EL", startSyncLocal},
		{"primary-backup, async, local reads", "PA/EL", startAsyncLocal},
		{"quorum registers (ABD)", "PC/EC", startQuorum},
		{"Raft", "PC/EC", startRaft},
	}
	reports := make([]report, len(rows))
	var wg sync.WaitGroup
	for i, row := range rows {
		wg.Go(func() {
			reports[i] = report{name: row.name, choice: row.choice}
			reports[i].err = reports[i].play(ctx, row.start)
		})
	}
	wg.Wait()
	var errs []error
	for i := range reports {
		if r := &reports[i]; r.err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", r.name, r.err))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	show(out, reports)
	for _, r := range reports {
		switch {
		case r.choice == "PC/EC" && r.verdicts[0] != consistency.Holds:
			errs = append(errs, fmt.Errorf("%s: %s", r.name, r.why))
		case r.choice != "PA/EL" && r.lost > 0:
			errs = append(errs, fmt.Errorf("%s lost %d acknowledged writes", r.name, r.lost))
		}
	}
	return errors.Join(errs...)
}

// play runs the script: before, during and after the cut.
func (r *report) play(ctx context.Context, start func() (system, error)) error {
	s, err := start()
	if err != nil {
		return err
	}
	p := &player{system: s, report: r}
	if err := errors.Join(p.script(ctx), s.close()); err != nil {
		return err
	}
	r.history = p.recorder.History()
	return r.judge(ctx)
}

// player makes the requests and records the history of each client.
type player struct {
	system
	report   *report
	recorder consistency.Recorder[access, answer]
	acked    map[string]string // the last acknowledged value of each key
	isCut    bool
}

func (p *player) script(ctx context.Context) error {
	p.acked = map[string]string{}
	steps := []func() error{
		func() error { return p.ask(ctx, left, write("x", "1")) },
		func() error { return p.ask(ctx, right, write("y", "2")) },
		func() error { return p.heal(ctx) }, // nothing is cut yet, but local reads want equal nodes
		func() error { return p.ask(ctx, right, read("x")) },
		func() error { return p.ask(ctx, left, read("y")) },
		func() error { p.isCut = true; return p.cut(ctx) },
		func() error { return p.ask(ctx, left, write("x", "3")) },
		func() error { return p.ask(ctx, right, read("x")) },
		func() error { return p.ask(ctx, right, write("y", "4")) },
		func() error { return p.ask(ctx, left, read("y")) },
		func() error { return p.ask(ctx, left, read("x")) },
		func() error { return p.ask(ctx, right, read("y")) },
		func() error { p.isCut = false; return p.heal(ctx) },
		func() error { return p.ask(ctx, left, read("x")) },
		func() error { return p.ask(ctx, right, read("x")) },
		func() error { return p.ask(ctx, left, read("y")) },
		func() error { return p.ask(ctx, right, read("y")) },
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func write(key, value string) access {
	return access{Kind: consistency.Write, Key: key, Value: value}
}

func read(key string) access { return access{Kind: consistency.Read, Key: key} }

// ask makes one call. Requests of the left side during the cut may stay without an answer; all others must be answered.
func (p *player) ask(ctx context.Context, client int, in access) error {
	limit := patience
	if p.isCut && client == left {
		limit = despair
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	op := p.recorder.Invoke(client, in)
	value, err := p.call(ctx, client, in)
	switch {
	case err == nil:
		p.recorder.Return(op, answer{Value: value})
	case in.Kind == consistency.Write && errors.Is(err, coterie.ErrUnknownOutcome):
		p.recorder.Unknown(op)
	default:
		p.recorder.Fail(op)
	}
	if err != nil && limit == patience {
		return fmt.Errorf("%v on the side of client %d: %w", in.Kind, client, err)
	}
	p.note(client, in, value, err == nil)
	return nil
}

func (p *player) call(ctx context.Context, client int, in access) (string, error) {
	if in.Kind == consistency.Write {
		return "", p.write(ctx, client, in.Key, in.Value)
	}
	return p.read(ctx, client, in.Key)
}

// note counts the answered requests, and the acknowledged writes that are missing at the end.
func (p *player) note(client int, in access, value string, ok bool) {
	s := &p.report.served[client]
	switch n := map[bool]int{true: 1}[ok]; {
	case p.isCut && in.Kind == consistency.Write:
		s.writes, s.writesAsked = s.writes+n, s.writesAsked+1
	case p.isCut:
		s.reads, s.readsAsked = s.reads+n, s.readsAsked+1
	case in.Kind == consistency.Read && client == right && ok && p.acked[in.Key] != value:
		p.report.lost++
	}
	if in.Kind == consistency.Write && ok {
		p.acked[in.Key] = in.Value
	}
}

// judge runs the consistency checkers on the history.
func (r *report) judge(ctx context.Context) error {
	model := consistency.Register("")
	linearizable, err := consistency.Shrink(ctx, r.history, model)
	if err != nil {
		return err
	}
	sequential, err := consistency.Sequential(ctx, r.history, model)
	if err != nil {
		return err
	}
	causal, err := consistency.Causal(ctx, r.history, "")
	if err != nil {
		return err
	}
	for i, result := range []consistency.Result{linearizable, sequential, causal} {
		r.verdicts[i] = result.Verdict
		if result.Verdict == consistency.Violated {
			r.why = fmt.Sprintf("not %s: %s", models[i], result.Reason)
		}
	}
	return nil
}

// show prints the histories and the tables.
func show(out printer, reports []report) {
	model := consistency.Register("")
	for _, r := range reports {
		all := make([]int, len(r.history))
		for i := range all {
			all[i] = i
		}
		out.printf("%s\n%s", r.name, consistency.Lines(r.history, all, model))
		if r.why != "" {
			out.printf("  %s\n", r.why)
		}
		out.printf("\n")
	}
	out.printf("writes and reads answered, of those asked while {a} was cut off from {b, c}; and what became of them\n\n")
	out.printf("%-35s %-15s %-15s %-6s", "", "{a}: w r", "{b, c}: w r", "lost")
	for _, m := range models {
		out.printf(" %-13s", m)
	}
	out.printf(" PACELC\n")
	for _, r := range reports {
		out.printf("%-35s %-15s %-15s %-6d", r.name, r.served[left], r.served[right], r.lost)
		for _, v := range r.verdicts {
			out.printf(" %-13s", map[consistency.Verdict]string{consistency.Holds: "yes", consistency.Violated: "no"}[v])
		}
		out.printf(" %s\n", r.choice)
	}
}

// String returns the counts in the form "0/1 2/2".
func (s served) String() string {
	return fmt.Sprintf("%d/%d %d/%d", s.writes, s.writesAsked, s.reads, s.readsAsked)
}
