package main

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSparkAgreesWithTheLocalCount(t *testing.T) {
	prefix := os.Getenv("COTERIE_SPARK")
	if prefix == "" {
		t.Skip("set COTERIE_SPARK to a directory made by: micromamba create -p FOLDER -c conda-forge pyspark openjdk=21")
	}
	homes := glob(prefix, "lib", "python*", "site-packages", "pyspark")
	require.NotEmpty(t, homes, "COTERIE_SPARK has no pyspark")
	cfg := prepare(t, "count", string(generate(50_000))+"größer 語 😀\ta\x01 a\r\n\nlast")
	runChecked(t, cfg)

	// Executors write below SPARK_HOME, so the test uses a directory of links.
	home, events, target := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "counts")
	for _, name := range []string{"bin", "jars", "python"} {
		require.NoError(t, os.Symlink(filepath.Join(homes[0], name), filepath.Join(home, name)))
	}
	args := []string{"--master", "local-cluster[2,1,1024]"}
	for _, setting := range []string{
		"ui.enabled=false", "driver.host=127.0.0.1", "driver.bindAddress=127.0.0.1", "local.dir=" + home,
		"cores.max=2", "scheduler.minRegisteredResourcesRatio=1", "scheduler.maxRegisteredResourcesWaitingTime=5min",
		"eventLog.enabled=true", "eventLog.dir=" + events, "eventLog.compress=false", "eventLog.rolling.enabled=false",
	} {
		args = append(args, "--conf", "spark."+setting)
	}
	args = append(args, "spark.py", program(t).Path, cfg.In, target)
	cmd := exec.CommandContext(t.Context(), filepath.Join(home, "bin", "spark-submit"), args...)
	cmd.Env = append(os.Environ(), "SPARK_HOME="+home, "TMPDIR="+home, "SPARK_SCALA_VERSION=2.13",
		"SPARK_LOCAL_IP=127.0.0.1", "SPARK_LOCAL_HOSTNAME=127.0.0.1",
		"JAVA_HOME="+filepath.Join(prefix, "lib", "jvm"), "PYSPARK_PYTHON="+filepath.Join(prefix, "bin", "python"))
	output, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", output)

	var counts strings.Builder
	for _, part := range glob(target, "part-*") {
		counts.WriteString(read(t, part))
	}
	require.Equal(t, read(t, cfg.Out), oracle("sort", counts.String()))
	tasks := tasksByExecutor(t, events)
	require.Len(t, tasks, 2)
	t.Logf("%d distinct words; tasks by executor: %v", strings.Count(counts.String(), "\n"), tasks)
}

// tasksByExecutor counts the successful tasks in the event log of Spark.
func tasksByExecutor(t *testing.T, dir string) map[string]int {
	t.Helper()
	logs, tasks := glob(dir, "app-*"), map[string]int{}
	require.Len(t, logs, 1)
	for line := range strings.Lines(read(t, logs[0])) {
		var event struct {
			End  struct{ Reason string } `json:"Task End Reason"`
			Task struct {
				Executor string `json:"Executor ID"`
			} `json:"Task Info"`
		}
		require.NoError(t, json.Unmarshal([]byte(line), &event))
		if event.End.Reason == "Success" {
			tasks[event.Task.Executor]++
		}
	}
	return tasks
}
