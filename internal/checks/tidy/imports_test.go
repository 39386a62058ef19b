package tidy

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// linked returns all direct and indirect imports of each package. The packages of this module have their paths below it.
func linked(t *testing.T) map[string][]string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "go", "list", "-f", `{{.ImportPath}} {{join .Deps " "}}`, module+"/...").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	imports := map[string][]string{}
	for line := range strings.Lines(strings.ReplaceAll(string(out), module+"/", "")) {
		paths := strings.Fields(line)
		imports[paths[0]] = paths[1:]
	}
	return imports
}

// Together, net/http and crypto/tls add about 2.5 MB to a program.
func TestImporterPaysOnlyForWhatItUses(t *testing.T) {
	packages, imports := load(t), linked(t)

	light := []string{"replication/wal", "replication/merkle", "transport/host", "consensus/agreement", "consensus/blockchain"}
	for _, path := range light {
		if len(imports[path]) == 0 {
			t.Errorf("%s: no such package", path)
		}
		for _, heavy := range []string{"net/http", "crypto/tls"} {
			if slices.Contains(imports[path], heavy) {
				t.Errorf("%s links %s; go list -deps shows its imports", path, heavy)
			}
		}
	}

	// These packages serve or call HTTP in their API. So does consensus, and the API of its importers needs its types.
	speakHTTP := []string{"consensus", "membership/registry", "transport/httptunnel", "transport/metrics"}
	for _, p := range packages {
		forUsers := !p.isTest() && !strings.HasPrefix(p.path, "examples/") && !strings.Contains("/"+p.path, "/internal/")
		needsHTTP := slices.Contains(speakHTTP, p.path) || slices.Contains(imports[p.path], "consensus")
		if forUsers && !needsHTTP && slices.Contains(imports[p.path], "net/http") {
			t.Errorf("%s links net/http, but neither serves nor calls HTTP; for a Histogram, import internal/histogram", p.path)
		}
	}
}
