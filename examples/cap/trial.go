package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/consistency"
)

const (
	left, right = 0, 1 // the clients: of the side {a}, and of {b, c}

	timeout = 15 * time.Second        // for requests that must be answered
	despair = 1500 * time.Millisecond // for requests that the cut may make impossible

	causalName = "causal store on broadcast"
)

// served counts the requests of a client during the cut, and the answered ones.
type served struct{ writes, writesAsked, reads, readsAsked int }

// report is a row of the tables.
type report struct {
	name, choice string
	served       [2]served
	lost         int // acknowledged writes that are gone after the cut
	verdicts     [3]consistency.Verdict
	why          string
	history      consistency.History[access, response]
	err          error

	writeTime, readTime time.Duration // the median latencies without a cut
}

var models = [...]string{"linearizable", "sequential", "causal"}

// play runs the script: before, during and after the cut.
func (r *report) play(ctx context.Context, start func(wires) (system, error)) error {
	s, err := start(newWires(0))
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
	recorder consistency.Recorder[access, response]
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

// ask makes one call. Requests of the left side during the cut may stay without a response; all others must be answered.
func (p *player) ask(ctx context.Context, client int, in access) error {
	limit := timeout
	if p.isCut && client == left {
		limit = despair
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	op := p.recorder.Invoke(client, in)
	value, err := p.call(ctx, client, in)
	switch {
	case err == nil:
		p.recorder.Return(op, response{Value: value})
	case in.Kind == consistency.Write && errors.Is(err, coterie.ErrUnknownOutcome):
		p.recorder.Unknown(op)
	default:
		p.recorder.Fail(op)
	}
	if err != nil && limit == timeout {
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

// check returns an error if a system has broken the promise of its choice.
func check(reports []report) error {
	var errs []error
	for _, r := range reports {
		switch s := r.served[left]; { // ask has checked the right side
		case r.choice == "PA/EL" && (s.writes < s.writesAsked || s.reads < s.readsAsked):
			errs = append(errs, fmt.Errorf("%s answered only %v writes and reads at a during the cut", r.name, s))
		case r.choice == "PC/EC" && r.verdicts[0] != consistency.Holds, r.name == causalName && r.verdicts[2] != consistency.Holds:
			errs = append(errs, fmt.Errorf("%s: %s", r.name, r.why))
		case (r.choice != "PA/EL" || r.name == causalName) && r.lost > 0:
			errs = append(errs, fmt.Errorf("%s lost %d acknowledged writes", r.name, r.lost))
		}
	}
	return errors.Join(errs...)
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
	showLatency(out, reports)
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
