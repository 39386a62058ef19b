package main

import (
	"crypto/tls"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// newPods has the certificates of docs/kubernetes.md, and the settings of its ConfigMap without COTERIE_FOUND.
func newPods(t *testing.T) []*node {
	t.Helper()
	hosts := regexp.MustCompile(`coterie-\$i=(.*);`).FindStringSubmatch(blockOf(t, "kubernetes.md", "Image and certificates"))[1]
	pods, dir := newNodes(t, "012", "-join", "-election-timeout", "200ms"), t.TempDir()
	for _, pod := range pods {
		pod.id = "coterie-" + pod.id
		call("", "certs", "-dir", dir, pod.id+"="+hosts+","+pod.http).ok(t)
		pod.client = certFlags(dir, pod.id)
		pod.flags = append(pod.flags, pod.client...)
	}
	return pods
}

func foundPods(t *testing.T, pods []*node) {
	t.Helper()
	for _, pod := range pods {
		usual := pod.flags
		pod.flags = append(slices.Clip(usual), "-found")
		pod.start(pods)
		pod.flags = usual
	}
	settled(t, pods...)
}

func TestAPodHasEachNameOfItsService(t *testing.T) {
	flags := newPods(t)[0].client
	cert, err := tls.LoadX509KeyPair(flags[1], flags[3])
	require.NoError(t, err)
	for _, name := range []string{"coterie", "coterie.default", "coterie.default.svc", "coterie.default.svc.cluster.local", "localhost"} {
		require.NoError(t, cert.Leaf.VerifyHostname(name))
	}
}

// fakeTools runs the test binary as coterie. Its kubectl keeps the Secret in the directory "secret".
const fakeTools = `
coterie() { ` + asCommand + `=1 GORACE=atexit_sleep_ms=0 "$SELF" "$@"; }
kubectl() {
	if [ "$*" = "replace -f -" ]; then
		read -r draft && rm -r secret && mv "$draft" secret
		return
	fi
	case "$*" in *--dry-run=client*) target=draft ;; *) target=secret ;; esac
	mkdir $target
	for word; do
		case $word in --from-file=*) cp $(find "${word#*=}" -type f) $target ;; esac
	done
	echo $target
}
`

func runWithFakeTools(t *testing.T, dir, commands string) {
	t.Helper()
	self, err := os.Executable()
	require.NoError(t, err)
	shell := exec.Command("sh", "-euc", fakeTools+commands)
	shell.Dir = dir
	shell.Env = append(os.Environ(), "SELF="+self)
	_, err = shell.StdinPipe() // the test binary exits at the end of its input
	require.NoError(t, err)
	out, err := shell.CombinedOutput()
	require.NoError(t, err, string(out))
}

func TestProcedureRenewPodCertificatesTwice(t *testing.T) {
	testsize.Long(t)
	t.Parallel()
	blocks := regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(kubernetesSection(t, "Image and certificates"), -1)
	require.Len(t, blocks, 2, "one block creates the certificates, and one renews them")
	certificates := []string{"admin.pem"}
	uploads := []string{"roots.pem"}
	for i := range 5 {
		pod := fmt.Sprint("coterie-", i)
		certificates = append(certificates, pod+".pem")
		uploads = append(uploads, pod+".pem", pod+"-key.pem")
	}
	dir := t.TempDir()
	seen := map[string]bool{}
	for round, commands := range []string{blocks[0][1], blocks[1][1], blocks[1][1]} {
		runWithFakeTools(t, dir, commands)
		for _, name := range certificates {
			current := textOf(t, dir, "certs", name)
			require.False(t, seen[current], "renewal %d omits %s", round, name)
			seen[current] = true
		}
		for _, name := range uploads {
			require.Equal(t, textOf(t, dir, "certs", name), textOf(t, dir, "secret", name), "%s after %d renewals", name, round)
		}
		secret, err := os.ReadDir(filepath.Join(dir, "secret"))
		require.NoError(t, err)
		require.Len(t, secret, len(uploads), "admin, the authority's key and previous certificates must stay outside")
	}
}

func TestProcedureUpgradeAndRestorePods(t *testing.T) {
	testsize.Long(t)
	t.Parallel()
	pods, backups := newPods(t), t.TempDir()
	foundPods(t, pods)
	pods[0].retry("put", "k", "v")
	for _, pod := range slices.Backward(pods) {
		pod.stop()
		pod.start(pods)
		require.Equal(t, "v", pod.retry("get", "k"))
	}
	pods[0].retry("backup", backups)
	for _, pod := range pods {
		pod.wipe()
		pod.flags = append(pod.flags, "-election-timeout", "1s") // a restore must keep its leader
	}
	foundPods(t, pods)
	pods[0].call("restore", backups).ok(t)
	require.Equal(t, "v", pods[2].retry("get", "k"))
}

// kubernetesSection returns the text between a heading of docs/kubernetes.md and the next heading.
func kubernetesSection(t *testing.T, heading string) string {
	t.Helper()
	_, text, found := strings.Cut(textOf(t, "../../../../docs/kubernetes.md"), "# "+heading+"\n")
	require.True(t, found, heading)
	text, _, _ = strings.Cut(text, "\n##")
	return text
}

// lostMajority is a cluster in which only coterie-0 runs with its data.
type lostMajority struct {
	t      *testing.T
	policy bool
	pods   []*node
	empty  []*node // the pods that have restarted on empty volumes
	stale  []*node // the pods that return after the recovery, on their old volumes
}

func loseMajority(t *testing.T, policy bool, stale int) lostMajority {
	t.Helper()
	pods := newPods(t)
	if policy {
		file := filepath.Join(t.TempDir(), "policy.txt")
		saveText(t, file, "coterie-0 all\ncoterie-1 all\ncoterie-2 all\n")
		for _, pod := range pods {
			pod.flags = append(pod.flags, "-policy-file", file)
		}
	}
	foundPods(t, pods)
	pods[0].retry("put", "k", "v")
	pods[0].retry("get", "k") // this pod has the write
	pods[1].kill()
	pods[2].kill()
	pods[0].says("no leader is known")
	c := lostMajority{t: t, policy: policy, pods: pods, empty: pods[1 : 3-stale], stale: pods[3-stale:]}
	c.replaceVolumes(c.empty) // Kubernetes starts them before the operator comes
	return c
}

func (c lostMajority) replaceVolumes(pods []*node) {
	for _, pod := range pods {
		pod.wipe()
	}
	for _, pod := range pods {
		pod.logsAfter("coterie: serving", func() { pod.start(c.pods) })
	}
}

// recoverInOrder follows the steps of the page, and expects three voters with the data.
func (c lostMajority) recoverInOrder() {
	actions := regexp.MustCompile(`(recover -unsafe|delete pvc|member add|missing from the list) ?([\w -]*)`)
	for _, action := range actions.FindAllStringSubmatch(kubernetesSection(c.t, "Recover from a lost majority"), -1) {
		switch verb, object := action[1], action[2]; {
		case verb == "recover -unsafe":
			c.pods[0].retry("recover", "-unsafe", object)
			if !c.policy { // the empty pods are faster than an operator
				settled(c.t, slices.Concat(c.pods[:1], c.empty)...)
			}
			for _, pod := range c.stale {
				pod.logsAfter("coterie: serving", func() { pod.start(c.pods) })
			}
		case verb == "delete pvc":
			c.replaceVolumes(slices.DeleteFunc(slices.Clone(c.pods), func(pod *node) bool { return !strings.Contains(object, pod.id) }))
		case verb == "missing from the list":
			list := c.pods[0].retry("member", "list")
			c.replaceVolumes(slices.DeleteFunc(slices.Clone(c.pods), func(pod *node) bool { return strings.Contains(list, pod.id) }))
		case verb == "member add" && c.policy:
			for _, pod := range c.pods[1:] {
				c.pods[0].retry("member", "add", pod.id, pod.peer)
			}
		}
	}
	settled(c.t, c.pods...)
	require.Equal(c.t, "v", c.pods[2].retry("get", "k"))
}

func TestProcedureRecoverPodsThatJoin(t *testing.T) {
	testsize.Long(t)
	t.Parallel()
	loseMajority(t, false, 0).recoverInOrder()
}

func TestProcedureRecoverPodsWithAStaleVolume(t *testing.T) {
	testsize.Long(t)
	t.Parallel()
	loseMajority(t, false, 1).recoverInOrder()
}

func TestProcedureRecoverPodsWithAPolicy(t *testing.T) {
	testsize.Long(t)
	t.Parallel()
	loseMajority(t, true, 1).recoverInOrder()
}
