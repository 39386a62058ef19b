package benchmarks

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload"
)

// inNode runs a script that needs an npm package. The script reads input as JSON, measures itself, and prints a JSON object
// of units and figures.
func inNode(b *testing.B, npmPackage, script string, input any) {
	b.Helper()
	dir := os.Getenv("COTERIE_YJS")
	if _, err := os.Stat(filepath.Join(dir, "node_modules", npmPackage)); dir == "" || err != nil {
		b.Skip("COTERIE_YJS names no directory with node_modules/" + npmPackage)
	}
	if _, err := exec.LookPath("node"); err != nil {
		b.Skip("node is not installed")
	}
	in, err := json.Marshal(input)
	workload.Check(b, err)
	var figures map[string]float64
	for b.Loop() {
		cmd := exec.Command("node", "-e", script)
		cmd.Dir, cmd.Stdin, cmd.Stderr = dir, bytes.NewReader(in), os.Stderr
		out, err := cmd.Output()
		workload.Check(b, err)
		workload.Check(b, json.Unmarshal(out, &figures))
	}
	for unit, n := range figures {
		b.ReportMetric(n, unit)
	}
}
