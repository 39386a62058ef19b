package main

import (
	"crypto/tls"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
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

func TestProcedureUpgradeAndRestorePods(t *testing.T) {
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

func TestProcedureRecoverPodsWithAPolicy(t *testing.T) {
	t.Parallel()
	pods, policy := newPods(t), filepath.Join(t.TempDir(), "policy.txt")
	saveText(t, policy, "coterie-0 all\ncoterie-1 all\ncoterie-2 all\n")
	for _, pod := range pods {
		pod.flags = append(pod.flags, "-policy-file", policy)
	}
	foundPods(t, pods)
	pods[0].retry("put", "k", "v")
	pods[0].retry("get", "k") // this pod has the write
	pods[1].wipe()
	pods[2].wipe()
	pods[0].says("no leader is known")
	for _, pod := range pods[1:] { // Kubernetes starts them before the operator comes
		pod.logsAfter("coterie: serving", func() { pod.start(pods) })
	}
	pods[0].retry("recover", "-unsafe", "coterie-0")
	for _, pod := range pods[1:] {
		pod.wipe()
		pod.start(pods)
		pods[0].retry("member", "add", pod.id, pod.peer)
	}
	settled(t, pods...)
	require.Equal(t, "v", pods[2].retry("get", "k"))
}
