package main

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/tcp"
)

func saveCertificate(t *testing.T, ca *transport.ThrowawayCA, name coterie.NodeID, dir string) {
	cert, key, roots, err := ca.PEM(name)
	require.NoError(t, err)
	for file, content := range map[string][]byte{"tls.crt": cert, "tls.key": key, "ca.crt": roots} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, file), content, 0o600))
	}
}

func TestPodRejectsRootsThatHaveNotSignedItsCertificate(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir()}
	for _, dir := range dirs {
		ca, err := transport.NewThrowawayCA()
		require.NoError(t, err)
		saveCertificate(t, ca, certificateName, dir)
	}
	require.NoError(t, os.Rename(filepath.Join(dirs[1], "ca.crt"), filepath.Join(dirs[0], "ca.crt")))
	require.ErrorAs(t, useTLS(t.Context(), &tcp.Config{Listen: "127.0.0.1:0"}, dirs[0]), new(x509.UnknownAuthorityError))
}

func TestPodsShareOneCertificate(t *testing.T) {
	ca, err := transport.NewThrowawayCA()
	require.NoError(t, err)
	dir := t.TempDir()
	saveCertificate(t, ca, "orders", dir)
	require.ErrorIs(t, useTLS(t.Context(), new(tcp.Config), dir), transport.ErrIdentity)
	saveCertificate(t, ca, certificateName, dir)

	var seeds []coterie.NodeID
	var last string
	for visits, name := range []coterie.NodeID{"a", "b"} {
		cfg := tcp.Config{ID: name, Listen: "127.0.0.1:0", AcceptUnknown: true}
		require.NoError(t, useTLS(t.Context(), &cfg, dir))
		link, err := tcp.Start(cfg)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, link.Close()) })
		last = link.Addr().String()
		p, err := start(t.Context(), link, swim.Config{ID: name, Group: "visits", Address: last, Seeds: seeds})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, p.Close()) })
		count, err := p.count(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, visits, count)
		require.NoError(t, p.visit(t.Context()))
		seeds = append(seeds, transport.At(last))
	}

	stranger, err := ca.Identity("orders")
	require.NoError(t, err)
	presented := func() string {
		conn, err := tls.Dial("tcp", last, stranger.ClientTLS(certificateName))
		require.NoError(t, err)
		defer conn.Close()
		_, err = conn.Read(make([]byte, 1))
		require.ErrorContains(t, err, "bad certificate")
		return string(conn.ConnectionState().PeerCertificates[0].Raw)
	}
	first := presented()
	saveCertificate(t, ca, certificateName, dir)
	require.Eventually(t, func() bool { return presented() != first }, time.Minute, 200*time.Millisecond, "the renewal")
}
