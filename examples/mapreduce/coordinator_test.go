package main

import (
	"context"
	"net"
	"os"
	"testing"
	"time"

	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/examples/trial"
	"github.com/stretchr/testify/require"
)

func runChecked(t *testing.T, cfg config) report {
	t.Helper()
	r, err := run(t.Context(), cfg)
	require.NoError(t, err)
	require.Equal(t, oracle(cfg.Job, read(t, cfg.In)), read(t, cfg.Out))
	return r
}

func TestCombinerAndFlateShrinkTheShuffle(t *testing.T) {
	cfg := prepare(t, "count", string(generate(1000)))
	plain := runChecked(t, cfg)
	cfg.Combine = true
	combined := runChecked(t, cfg)
	cfg.Compress = true
	require.Less(t, combined.shuffledBytes, plain.shuffledBytes)
	require.Less(t, runChecked(t, cfg).shuffledBytes, combined.shuffledBytes)
}

func TestSampledSplittersBalanceTheParts(t *testing.T) {
	input := generate(2000)
	cfg, limit := prepare(t, "sort", string(input)), int64(len(input)/partCount*3/2)
	require.Less(t, runChecked(t, cfg).largestBytes, limit)
	cfg.ByDigits = true
	require.Greater(t, runChecked(t, cfg).largestBytes, limit)
}

func TestBackupOvertakesASlowWorker(t *testing.T) {
	cfg := prepare(t, "count", string(generate(100)))
	cfg.Slow, cfg.Backups = time.Hour, true
	require.Positive(t, runChecked(t, cfg).backups)
}

func TestAttemptsShareNoFile(t *testing.T) {
	tasks, err := split(prepare(t, "sort", "a\n"))
	require.NoError(t, err)
	dir := t.TempDir()
	for range 2 {
		_, err := tasks[0].runMap(dir)
		require.NoError(t, err)
	}
	require.Len(t, glob(dir, "*"), 2*partCount)
}

func TestFirstResultCounts(t *testing.T) {
	cfg := prepare(t, "sort", "")
	require.NoError(t, withCluster(t.Context(), cfg, func(ctx context.Context, broker mq.Broker) error {
		require.NoError(t, mq.Publish(ctx, broker,
			message("result", "map task 0", result{Bytes: 1}),
			message("result", "reduce task 0", result{Bytes: 2}),
			message("result", "reduce task 0", result{Bytes: 3}),
			message("result", "reduce task 1", result{Bytes: 4})))
		results, err := runPhase(ctx, broker, "reduce", []task{{config: cfg}, {config: cfg}}, new(report))
		require.Equal(t, []result{{Bytes: 2}, {Bytes: 4}}, results)
		return err
	}))
}

func TestFailedTaskIsAnError(t *testing.T) {
	cfg := prepare(t, "sort", "not packed")
	cfg.Compress = true
	err := withCluster(t.Context(), cfg, func(ctx context.Context, broker mq.Broker) error {
		_, err := runPhase(ctx, broker, "reduce", []task{{config: cfg, Runs: []string{cfg.In}}}, new(report))
		return err
	})
	require.ErrorContains(t, err, "reduce task 0: flate")
}

func TestDeadWorkersAreAnError(t *testing.T) {
	t.Setenv("MAPREDUCE_TEST_CRASH", "1")
	cfg := prepare(t, "sort", "a\n")
	_, err := run(t.Context(), cfg)
	require.ErrorContains(t, err, "all workers have ended")
	require.NoFileExists(t, cfg.Out)
}

func TestDamagedPartKeepsTheOldOutput(t *testing.T) {
	cfg := prepare(t, "sort", "old")
	for _, file := range []string{cfg.In, cfg.Out} { // too short, and missing
		require.Error(t, replace(cfg.In, []result{{Files: []string{file}, Bytes: 4}, {Files: []string{cfg.In}, Bytes: 1}}))
		require.Equal(t, "old", read(t, cfg.In))
	}
}

func TestOrphanedWorkerCleansUp(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer silent.Close()
	dir := t.TempDir()
	worker, err := trial.Start(t.Context(), os.Stderr, func(string) {}, "-broker", silent.Addr().String(), "-dir", dir)
	require.NoError(t, err)
	worker.Input.Close() // the death of the parent has this effect
	<-worker.Done
	require.NoDirExists(t, dir)
}

func TestCompareNoticesADifferentOutput(t *testing.T) {
	rows := []config{experiments[0], experiments[1], {name: "other job", Job: "sort", Workers: 2}}
	require.ErrorContains(t, compare(t.Context(), rows, generate(10)), "other job: the output differs")
}

func TestShrunkInputIsAnError(t *testing.T) {
	_, err := task{config: prepare(t, "sort", "a\n"), To: 4}.runMap(t.TempDir())
	require.ErrorContains(t, err, "shrunk")
}

func TestByteOrderMarkIsNoPartOfAWord(t *testing.T) {
	require.Equal(t, "a\t1\n", string(appendWords(nil, []byte("\uFEFFa"))))
}
