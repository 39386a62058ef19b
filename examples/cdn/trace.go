package main

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie/replication/cache"
)

const maxRequests = 10_000_000

func comparePolicies(file string) error {
	trace, err := readTrace(file)
	if err != nil {
		return fmt.Errorf("-trace %q: %w", file, err)
	}
	keys := len(slices.Compact(slices.Sorted(slices.Values(trace))))
	fmt.Printf("%d requests for %d keys; hit ratio in %%\n\n", len(trace), keys)
	text := []byte("size")
	for _, policy := range cache.Policies() {
		text = fmt.Appendf(text, "\t%s", policy)
	}
	for _, size := range slices.Compact([]int{keys/100 + 1, keys*3/100 + 1, keys/10 + 1, keys*3/10 + 1}) {
		text = fmt.Appendf(text, "\n%d", size)
		for _, policy := range cache.Policies() {
			ratio, err := cache.Simulate(policy, size, slices.Values(trace))
			if err != nil {
				return err
			}
			text = fmt.Appendf(text, "\t%.1f", 100*ratio)
		}
	}
	return printTable(string(text))
}

// readTrace returns the hash of each line that is not blank.
func readTrace(file string) (trace []uint64, err error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	var text io.Reader = f
	if strings.HasSuffix(file, ".gz") {
		if text, err = gzip.NewReader(f); err != nil {
			return nil, err
		}
	}
	lines, number := bufio.NewScanner(text), 1
	for ; lines.Scan(); number++ {
		key := bytes.TrimSpace(bytes.TrimPrefix(lines.Bytes(), []byte("\uFEFF")))
		switch {
		case len(key) == 0:
			continue
		case bytes.ContainsAny(key, "\x00\r"):
			return nil, fmt.Errorf("line %d is not plain text; save the file as UTF-8, with one key a line", number)
		}
		if len(trace) == maxRequests {
			return nil, fmt.Errorf("the file has more than %d requests", maxRequests)
		}
		trace = append(trace, xxhash.Sum64(key))
	}
	if err := lines.Err(); err != nil {
		return nil, fmt.Errorf("line %d: %w", number, err)
	}
	if len(trace) == 0 {
		return nil, errors.New("the file has no requests")
	}
	return trace, nil
}
