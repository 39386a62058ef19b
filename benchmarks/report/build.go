package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// orphanDelay bounds the wait for the output of a process whose children outlive it.
const orphanDelay = 5 * time.Second

// A binary is the built test program of one directory.
type binary struct {
	directory string // relative to the repository
	dir       string // the working directory of its processes
	scratch   string // holds the files of its processes, and goes when the run ends
	file      string
	families  []string
	modules   string // the direct requirements of its module, with their versions
	compiler  string // the version of Go
}

// declares reports whether a test file in dir has the function. It needs no build, so a wrong name is rejected at once.
func declares(dir, family string) bool {
	files, _ := filepath.Glob(filepath.Join(dir, "*_test.go")) // only a malformed pattern is an error
	for _, file := range files {
		if source, err := os.ReadFile(file); err == nil && bytes.Contains(source, []byte("\nfunc "+family+"(")) {
			return true
		}
	}
	return false
}

func build(ctx context.Context, p plan, directory, scratch string) (*binary, error) {
	file := filepath.Join(scratch, strings.ReplaceAll(directory, "/", "-")+".test")
	b := &binary{directory: directory, dir: p.path(directory), scratch: scratch, file: file}
	if _, err := output(ctx, b.dir, "go", "test", "-c", "-vet=off", "-o", b.file, "."); err != nil {
		return nil, err
	}
	list, err := b.output(ctx, "-test.list=^Benchmark")
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(list) {
		if strings.HasPrefix(line, "Benchmark") {
			b.families = append(b.families, strings.TrimSpace(line))
		}
	}
	platform, err := output(ctx, b.dir, "go", "env", "GOVERSION", "GOOS", "GOARCH")
	if err != nil {
		return nil, err
	}
	b.compiler = oneLine(platform)
	b.modules, err = requirements(ctx, b.dir)
	return b, err
}

// output runs the binary. It sets GOTMPDIR too, because package testing prefers that variable to TMPDIR.
func (b *binary) output(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, b.file, args...)
	cmd.Env = append(os.Environ(), "TMPDIR="+b.scratch, "GOTMPDIR="+b.scratch)
	return outputOf(cmd, b.dir)
}

// requirements leaves out the modules that come from this repository.
func requirements(ctx context.Context, dir string) (string, error) {
	text, err := output(ctx, dir, "go", "mod", "edit", "-json")
	if err != nil {
		return "", err
	}
	var file struct {
		Require []struct {
			Path, Version string
			Indirect      bool
		}
	}
	if err := json.Unmarshal([]byte(text), &file); err != nil {
		return "", err
	}
	var modules []string
	for _, m := range file.Require {
		if !m.Indirect && !strings.HasPrefix(m.Path, "github.com/coterie-go/") {
			modules = append(modules, m.Path+"@"+m.Version)
		}
	}
	return strings.Join(modules, " "), nil
}

var versionNumber = regexp.MustCompile(`\d+(\.\d+)+`)

// programs returns the versions of the installed peers that are no Go modules.
func programs(ctx context.Context) string {
	var found []string
	for _, args := range [][]string{
		{"curl", "--version"}, {"node", "--version"}, {"postgres", "--version"}, {"redis-server", "--version"}, {"sort", "--version"}, {"spin", "-V"},
	} {
		if text, err := output(ctx, "", args[0], args[1]); err == nil {
			found = append(found, args[0]+"@"+versionNumber.FindString(text))
		}
	}
	for _, name := range []string{"ot-text-unicode", "yjs"} {
		var manifest struct{ Version string }
		text, err := os.ReadFile(filepath.Join(os.Getenv("COTERIE_YJS"), "node_modules", name, "package.json"))
		if err == nil && json.Unmarshal(text, &manifest) == nil {
			found = append(found, name+"@"+manifest.Version)
		}
	}
	return strings.Join(found, " ")
}

// filesInMemory returns a remark if dir is on a tmpfs, and otherwise "". It needs the program stat of Linux.
func filesInMemory(ctx context.Context, dir string) string {
	if kind, err := output(ctx, dir, "stat", "-f", "-c", "%T", "."); err != nil || oneLine(kind) != "tmpfs" {
		return ""
	}
	return "on a tmpfs, where a sync costs nothing"
}

func output(ctx context.Context, dir, program string, args ...string) (string, error) {
	return outputOf(exec.CommandContext(ctx, program, args...), dir)
}

// outputOf runs a program in dir, and returns its standard output. The error has the program's standard error.
func outputOf(cmd *exec.Cmd, dir string) (string, error) {
	var stdout, stderr strings.Builder
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, &stdout, &stderr
	cmd.WaitDelay = orphanDelay
	if err := cmd.Run(); err != nil {
		return stdout.String(), fmt.Errorf("%w\n%s", err, stderr.String())
	}
	return stdout.String(), nil
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }
