package main

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

// BenchmarkSort sorts random lines of 100 bytes. Both rows include the start of their processes. Only coterie syncs its output.
func BenchmarkSort(b *testing.B) {
	megabytes := 200
	if testing.Short() {
		megabytes = 2
	}
	input, random := make([]byte, megabytes*1e6), rand.New(rand.NewPCG(1, 2))
	for i := range input {
		input[i] = byte('!' + random.IntN(94))
		if i%100 == 99 {
			input[i] = '\n'
		}
	}
	cfg, want := prepare(b, "sort", string(input)), oracle("sort", string(input))
	cfg.Combine, cfg.Backups = true, true // as on the command line
	measure := func(impl string, sort func() error) {
		b.Run(fmt.Sprintf("MB=%d/workers=2/impl=%s", megabytes, impl), func(b *testing.B) {
			if impl == "sort" && exec.Command("sort", "--parallel=2").Run() != nil {
				b.Skip("no sort with --parallel is installed")
			}
			b.SetBytes(int64(len(input)))
			for b.Loop() {
				require.NoError(b, sort())
				b.StopTimer()
				require.True(b, read(b, cfg.Out) == want, "the output differs from the oracle")
				require.NoError(b, os.Remove(cfg.Out))
				b.StartTimer()
			}
		})
	}
	measure("coterie", func() error {
		_, err := run(b.Context(), cfg)
		return err
	})
	b.Setenv("LC_ALL", "C")
	measure("sort", func() error { return exec.Command("sort", "--parallel=2", "-o", cfg.Out, cfg.In).Run() })
}
