package main

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestTheServiceHasAtMost70Lines(t *testing.T) {
	source, err := os.ReadFile("main.go")
	require.NoError(t, err)
	_, afterImports, found := strings.Cut(string(source), "\n)")
	require.True(t, found)
	code := regexp.MustCompile(`(?m)^\t*[^\s/]`).FindAllString(afterImports, -1)
	assert.LessOrEqual(t, 1+len(code), 70, "with the package clause")
}
