package live

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime/debug"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/sim"
)

// ErrUnhealthy is returned by Run when Config.Healthy fails. The error also wraps the error of Healthy.
var ErrUnhealthy = errors.New("live: unhealthy")

// Report describes a run.
type Report struct {
	Start  time.Time
	Played sim.Schedule     // the faults that began, with their real times from Start on
	Down   []coterie.NodeID // nodes that need a restart: Config.Restart failed, or it is nil and their Journal failed
}

// Run plays a schedule in real time. It returns after the last fault, when the context is done, or at the first error of a callback.
// In each case Run first ends all faults, and then restarts the nodes that it crashed. If a callback panics, Run heals and panics.
//
// Run injects nothing if the schedule is rejected or the system is unhealthy at the start. A second Run at the same time is an error.
func (f *Faults) Run(ctx context.Context, schedule sim.Schedule) (Report, error) {
	if !f.running.CompareAndSwap(false, true) {
		return Report{}, errors.New("live: another Run is in progress")
	}
	defer f.running.Store(false)
	changes, err := f.prepare(schedule)
	if err != nil {
		return Report{}, err
	}
	r := &run{Faults: f, checks: time.NewTicker(f.cfg.CheckInterval)}
	defer r.checks.Stop()
	err = r.play(ctx, changes)
	err = errors.Join(err, r.heal(ctx))
	if panicked, ok := errors.AsType[*panicError](err); ok {
		panic(panicked)
	}
	return r.report, err
}

// run is the state of one Run. Only the goroutine of Run uses it.
type run struct {
	*Faults
	report Report
	active []*fault
	down   []coterie.NodeID // Crash was called, and Restart has not returned

	checks     *time.Ticker
	checking   <-chan error   // delivers the result of the running Healthy; else nil
	calling    <-chan error   // delivers the result of the running Crash or Restart; else nil
	restarting coterie.NodeID // the node of the running Restart
}

func (r *run) play(ctx context.Context, changes []change) error {
	if err := r.checkNow(ctx); err != nil {
		return err
	}
	r.report.Start = time.Now()
	for i, c := range changes {
		var err error
		if wait := c.at - time.Since(r.report.Start); wait > 0 {
			err = r.await(ctx, time.After(wait))
		}
		if err == nil && i == 0 && c.at > 0 {
			err = r.checkNow(ctx)
		}
		if err != nil {
			return err
		}
		if c.phase == begins {
			r.begin(c.fault)
		} else {
			r.end(c.fault)
		}
		// Consecutive faults of the same nodes leave no gap.
		if i+1 < len(changes) && c.isContinuedBy(changes[i+1]) {
			continue
		}
		r.publish(r.active, r.down)
		if err := r.supervise(ctx, c.fault.touched); err != nil {
			return err
		}
	}
	return nil
}

func (c change) isContinuedBy(next change) bool {
	return c.phase == ends && next.at == c.at && slices.Equal(c.fault.touched, next.fault.touched)
}

func (r *run) begin(f *fault) {
	f.began, f.played = time.Now(), len(r.report.Played)
	r.report.Played = append(r.report.Played, f.Fault)
	r.report.Played[f.played].At = f.began.Sub(r.report.Start)
	r.active = append(r.active, f)
	r.begun.Add(1)
}

func (r *run) end(f *fault) {
	r.report.Played[f.played].Duration = time.Since(f.began)
	r.active = slices.DeleteFunc(r.active, func(other *fault) bool { return other == f })
}

// heal ends the faults before it waits for anything.
func (r *run) heal(ctx context.Context) error {
	r.publish(nil, nil)
	for len(r.active) > 0 {
		r.end(r.active[0])
	}
	r.checks.Stop()
	r.checking = nil
	ctx = context.WithoutCancel(ctx)
	var errs []error
	if r.calling != nil {
		errs = append(errs, r.await(ctx, nil))
	}
	for _, node := range r.cfg.Targets {
		errs = append(errs, r.crashIfDue(ctx, node), r.restartIfDue(ctx, node))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.report.Down = distinct(slices.AppendSeq(r.report.Down, maps.Keys(r.failed)))
	return errors.Join(errs...)
}

// supervise crashes and restarts nodes as the active faults demand.
func (r *run) supervise(ctx context.Context, nodes []coterie.NodeID) error {
	for _, node := range outside(nodes, r.cfg.Remote) {
		if err := r.crashIfDue(ctx, node); err != nil {
			return err
		}
		if err := r.restartIfDue(ctx, node); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (r *run) suffers(node coterie.NodeID, kind sim.FaultKind) bool {
	return slices.ContainsFunc(r.active, func(f *fault) bool { return f.Kind == kind && slices.Contains(f.touched, node) })
}

func (r *run) crashIfDue(ctx context.Context, node coterie.NodeID) error {
	r.mu.Lock()
	due := r.suffers(node, sim.FaultCrash) || r.failed[node] && !r.suffers(node, sim.FaultFull)
	r.mu.Unlock()
	if !due || r.cfg.Crash == nil || slices.Contains(r.down, node) {
		return nil
	}
	r.down = append(r.down, node)
	r.publish(r.active, r.down)
	r.restarting = ""
	r.calling = r.start(ctx, "Config.Crash of "+string(node), func(ctx context.Context) error { return r.cfg.Crash(ctx, node) })
	return r.await(ctx, nil)
}

func (r *run) restartIfDue(ctx context.Context, node coterie.NodeID) error {
	if !slices.Contains(r.down, node) || r.suffers(node, sim.FaultCrash) {
		return nil
	}
	r.mu.Lock()
	delete(r.failed, node)
	r.mu.Unlock()
	r.restarting = node
	r.calling = r.start(ctx, "Config.Restart of "+string(node), func(ctx context.Context) error { return r.cfg.Restart(ctx, node) })
	return r.await(ctx, nil)
}

// await checks the health until the timer fires, or until the running Crash or Restart returns.
func (r *run) await(ctx context.Context, timer <-chan time.Time) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-timer:
			return nil
		case err := <-r.calling:
			return r.called(err)
		case <-r.checks.C:
			r.startCheck(ctx)
		case err := <-r.checking:
			if err := r.checked(err); err != nil {
				return err
			}
		}
	}
}

func (r *run) called(err error) error {
	r.calling = nil
	if r.restarting != "" {
		// A failed Restart is not repeated, because it may still be running.
		if err != nil {
			r.report.Down = append(r.report.Down, r.restarting)
		}
		r.down = outside(r.down, []coterie.NodeID{r.restarting})
		r.publish(r.active, r.down)
	}
	if err != nil {
		return fmt.Errorf("live: %w", err)
	}
	return nil
}

func (r *run) startCheck(ctx context.Context) {
	if r.checking == nil && r.cfg.Healthy != nil {
		r.checking = r.start(ctx, "Config.Healthy", func(context.Context) error { return r.cfg.Healthy() })
	}
}

func (r *run) checked(err error) error {
	r.checking = nil
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnhealthy, err)
	}
	return nil
}

func (r *run) checkNow(ctx context.Context) error {
	if r.cfg.Healthy == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	r.startCheck(ctx)
	select {
	case err := <-r.checking:
		return r.checked(err)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// panicError carries the panic of a callback to the goroutine of Run.
type panicError struct {
	value any
	stack []byte
}

func (e *panicError) Error() string {
	return fmt.Sprintf("live: a callback panicked: %v\n%s", e.value, e.stack)
}

// start runs a callback on its own goroutine, so that it cannot prevent the healing. A result comes within CallbackTimeout.
func (r *run) start(ctx context.Context, name string, callback func(context.Context) error) <-chan error {
	result := make(chan error, 2)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.cfg.CallbackTimeout)
	stop := context.AfterFunc(ctx, func() {
		result <- fmt.Errorf("%s took over Config.CallbackTimeout, %v: %w", name, r.cfg.CallbackTimeout, ctx.Err())
	})
	go func() {
		err := errors.New("it ended its goroutine") // as t.Fatal does
		defer func() {
			stop()
			cancel()
			if value := recover(); value != nil {
				err = &panicError{value, debug.Stack()}
			}
			if err != nil {
				err = fmt.Errorf("%s: %w", name, err)
			}
			result <- err
		}()
		err = callback(ctx)
	}()
	return result
}
