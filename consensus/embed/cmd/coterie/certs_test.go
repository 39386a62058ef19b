package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func textOf(t *testing.T, path ...string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(path...))
	require.NoError(t, err)
	return string(content)
}

func saveText(t *testing.T, path, text string) {
	t.Helper()
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
}

// blockOf returns the first fenced block below a heading of a page in docs.
func blockOf(t *testing.T, page, heading string) string {
	t.Helper()
	found := regexp.MustCompile("(?s)\n## " + heading + "\n.*?```\\w+\n(.*?)```").FindStringSubmatch(textOf(t, "../../../../docs", page))
	require.NotNil(t, found, heading)
	return found[1]
}

// runRecipe runs commands that need openssl.
func runRecipe(t *testing.T, dir, commands string) {
	t.Helper()
	if _, err := exec.LookPath("openssl"); err != nil {
		t.Skip("needs openssl")
	}
	shell := exec.Command("sh", "-euc", commands)
	shell.Dir = dir
	out, err := shell.CombinedOutput()
	require.NoError(t, err, string(out))
}

// logsAfter makes a change, and waits until the log has a text once more.
func (n *node) logsAfter(text string, change func()) {
	n.t.Helper()
	before := strings.Count(n.log.String(), text)
	change()
	await(n.t, func() (bool, any) { return strings.Count(n.log.String(), text) > before, text })
}

// Python's ssl.VERIFY_X509_STRICT is the flag -x509_strict of openssl. Browsers know the curve P-256, but not Ed25519.
func TestCertificatesSuitStrictClients(t *testing.T) {
	t.Parallel()
	recipe, command := t.TempDir(), t.TempDir()
	runRecipe(t, recipe, blockOf(t, "operations.md", "Make certificates"))
	call("", "certs", "-dir", command, "a", "admin").ok(t)
	for _, dir := range []string{recipe, command} {
		runRecipe(t, dir, `
			openssl verify -x509_strict -CAfile roots.pem -purpose sslserver -verify_ip 127.0.0.1 a.pem
			openssl verify -x509_strict -CAfile roots.pem -purpose sslclient admin.pem
			for name in roots a admin; do openssl x509 -in $name.pem -noout -text | grep P-256; done`)
	}
}

func TestProcedureChangeTheAuthority(t *testing.T) {
	testsize.Long(t)
	t.Parallel()
	nodes, previous, next := newNodes(t, "ab", quick...), t.TempDir(), t.TempDir()
	for _, dir := range []string{previous, next} {
		call("", "certs", "-dir", dir, "a="+nodes[0].http, "b="+nodes[1].http, "admin").ok(t)
	}
	homes := map[string]string{"a": t.TempDir(), "b": t.TempDir(), "admin": t.TempDir()}
	install := func(name, from, roots string) {
		saveText(t, filepath.Join(homes[name], "roots.pem"), roots)
		for _, file := range []string{name + ".pem", name + "-key.pem"} {
			saveText(t, filepath.Join(homes[name], file), textOf(t, from, file))
		}
	}
	for name := range homes {
		install(name, previous, textOf(t, previous, "roots.pem"))
	}
	for _, n := range nodes {
		n.flags = append(n.flags, certFlags(homes[n.id], n.id)...)
		n.client = certFlags(homes["admin"], "admin")
		n.logsAfter("identity loaded", func() { n.start(nodes) })
	}
	step := func(from, roots string) {
		for _, n := range nodes {
			n.logsAfter("identity loaded", func() { install(n.id, from, roots) })
			n.retry("put", "k", "the client is a step behind")
		}
		install("admin", from, roots)
		settled(t, nodes...)
	}
	both := textOf(t, next, "roots.pem") + textOf(t, previous, "roots.pem")
	step(previous, both)
	step(next, both)
	step(next, textOf(t, next, "roots.pem"))

	nodes[1].stop() // the nodes connect again, under the new authority alone
	nodes[1].start(nodes)
	settled(t, nodes...)
	install("admin", previous, both)
	nodes[0].call("get", "k").fails(t, exitFailed, "certificate")
}
