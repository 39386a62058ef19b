package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A run measures families, and stores each one when it has ended.
type run struct {
	plan
	data     *store
	progress io.Writer
	files    string  // the result of filesInMemory
	failures []error // the errors after which the run went on
}

// measureAll measures the families in only, or all families if only is empty. It leaves out the families in except.
func (r *run) measureAll(ctx context.Context, only, except []string) error {
	for _, name := range slices.Concat(only, except) {
		if !slices.ContainsFunc(r.directories, func(directory string) bool { return declares(r.path(directory), name) }) {
			return fmt.Errorf("there is no family %s in %s", name, strings.Join(r.directories, ", "))
		}
	}
	scratch, err := os.MkdirTemp("", "coterie-report")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)
	if r.files = filesInMemory(ctx, scratch); r.files != "" {
		fmt.Fprintf(r.progress, "warning: the files are %s; set TMPDIR to a directory on a disk\n", r.files)
	}
	binaries, err := r.buildAll(ctx, only, scratch)
	if err != nil {
		return err
	}
	if len(only) == 0 {
		r.dropRemoved(binaries)
	}
	if err := r.keep(); err != nil {
		return err
	}
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(binaries)), func(name string) bool {
		return slices.Contains(except, name) || len(only) > 0 && !slices.Contains(only, name)
	})
	if i := slices.Index(names, sustained); i >= 0 {
		names = append(slices.Delete(names, i, i+1), sustained)
	}
	installed, begun := programs(ctx), time.Now()
	for i, name := range names {
		fmt.Fprintf(r.progress, "%d/%d %s: ", i+1, len(names), shortName(name))
		if err := r.measureOne(ctx, binaries[name], name, installed); err != nil {
			return err
		}
	}
	fmt.Fprintf(r.progress, "measured for %v\n", time.Since(begun).Round(time.Second))
	return nil
}

// buildAll returns the binary of each family. It builds only the directories that the run needs.
func (r *run) buildAll(ctx context.Context, only []string, scratch string) (map[string]*binary, error) {
	binaries := map[string]*binary{}
	for _, directory := range r.directories {
		wanted := slices.DeleteFunc(slices.Clone(only), func(name string) bool { return !declares(r.path(directory), name) })
		if len(only) > 0 && len(wanted) == 0 {
			continue
		}
		fmt.Fprintf(r.progress, "building %s\n", directory)
		b, err := build(ctx, r.plan, directory, scratch)
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if err != nil {
			r.fail(directory, "does not build", err)
			continue
		}
		delete(r.data.problems, directory)
		for _, name := range b.families {
			if other := binaries[name]; other != nil {
				return nil, fmt.Errorf("%s and %s both have %s; rename one function", other.directory, directory, name)
			}
			binaries[name] = b
		}
		for _, name := range wanted {
			if binaries[name] == nil {
				return nil, fmt.Errorf("a build constraint excludes %s from %s", name, directory)
			}
		}
	}
	return binaries, nil
}

// dropRemoved drops the families that no longer exist. A directory that does not build keeps its families.
func (r *run) dropRemoved(binaries map[string]*binary) {
	maps.DeleteFunc(r.data.problems, func(subject, _ string) bool {
		return binaries[subject] == nil && !slices.Contains(r.directories, subject)
	})
	for _, f := range r.data.sorted() {
		if _, broken := r.data.problems[f.setup["folder"]]; binaries[f.name] == nil && !broken {
			fmt.Fprintf(r.progress, "dropped %s, which no longer exists\n", f.name)
			delete(r.data.families, f.name)
		}
	}
}

// measureOne returns an error only if the run cannot go on.
func (r *run) measureOne(ctx context.Context, b *binary, name, installed string) error {
	begun := time.Now()
	f := &family{name: name, setup: map[string]string{
		"folder": b.directory, "date": begun.UTC().Format(time.DateOnly), "cores": strconv.Itoa(runtime.GOMAXPROCS(0)),
		"files": r.files, "go": b.compiler, "modules": b.modules, "programs": installed,
	}}
	err := measurement{r.plan, b, f, r.progress}.take(ctx)
	fmt.Fprintf(r.progress, "%.1f s\n", time.Since(begun).Seconds())
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err != nil {
		r.fail(name, "failed", err)
		return r.keep()
	}
	for _, s := range f.skips {
		fmt.Fprintf(r.progress, "  skipped %s: %s\n", s.name, s.reason)
	}
	// The whole family is replaced, so no ratio mixes two runs.
	r.data.families[name] = f
	delete(r.data.problems, name)
	return r.keep()
}

// testifyTrace matches the list of callers before a message of testify. It alone would fill the stored part of an error.
var testifyTrace = regexp.MustCompile(`(?s)Error Trace:.*?\sError:`)

// fail prints the whole error, and stores its beginning.
func (r *run) fail(subject, verdict string, err error) {
	fmt.Fprintf(r.progress, "  %s %s: %v\n", subject, verdict, err)
	r.data.problems[subject] = fmt.Sprintf("%s: %.200s", verdict, oneLine(testifyTrace.ReplaceAllString(err.Error(), "")))
	r.failures = append(r.failures, fmt.Errorf("%s %s, and keeps its old rows", subject, verdict))
}

// keep also draws, so that the documents agree with the data after an interrupted run.
func (r *run) keep() error {
	if err := r.data.save(r.path(dataFile)); err != nil {
		return err
	}
	return draw(r.plan, r.data)
}
