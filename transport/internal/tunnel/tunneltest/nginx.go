package tunneltest

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/transport/tcp"
)

// Beside its paths and TLS and the lines under test, nginx keeps its defaults.
const nginxConfig = `daemon off; master_process off; pid pid; error_log stderr; events {}
http {
	access_log off; client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;
	server {
		listen %s ssl %s;
		ssl_certificate server.pem; ssl_certificate_key server.pem;
		%s
	}
}`

// Nginx describes nginx in front of each server. It ends the TLS, and has the lines from the file doc.go of the package under test.
type Nginx struct {
	Certificate tls.Certificate

	Listen string // the parameters of the directive listen, behind the address
	Needed string // a directive of the location that nginx needs
	Remedy string // the text in the dialling node's log if that directive is missing
}

// RunBehindNginx runs the tests with nginx, if COTERIE_TOOLS names it. The Dialer of the Kind must use TLS, and its server must not.
func RunBehindNginx(t *testing.T, kind Kind, nginx Nginx) {
	if !slices.Contains(strings.Fields(os.Getenv("COTERIE_TOOLS")), "nginx") {
		t.Skip("COTERIE_TOOLS does not name nginx; see the step proxy of .ci/run")
	}
	overview, err := os.ReadFile("doc.go")
	require.NoError(t, err)
	location := regexp.MustCompile(`(?s)(\t[^\n]*;\n)*\tlocation = .*?}`).FindString(strings.ReplaceAll(string(overview), "\n//", "\n"))
	require.Contains(t, location, nginx.Needed)
	pair := func(t *testing.T, location string) (a, b *Member) {
		socket := Socket(t)
		b = kind.startAt(t, tcp.Config{ID: "b"}, socket, nginx.start(t, location, socket))
		return kind.Start(t, tcp.Config{ID: "a", Peers: b.asPeers()}), b
	}
	t.Run("OneTunnelCarriesMegabytes", func(t *testing.T) {
		a, b := pair(t, location)
		for range 4 {
			a.Deliver(t, b, make([]byte, 8<<20))
		}
		require.Equal(t, uint64(1), a.Metrics().Dials)
	})
	t.Run("WindowIsLarge", func(t *testing.T) {
		_, b := pair(t, location)
		kind.RequireLargeWindow(t, b)
	})
	t.Run("GracefulStopFailsNoWrite", func(t *testing.T) {
		kind.stopLeaderUnderLoad(t, func(socket net.Listener) string { return nginx.start(t, location, socket) })
	})
	t.Run("ClosedPeerIsReported", func(t *testing.T) {
		a, b := pair(t, location)
		requireCloseIsReported(t, a, b)
	})
	t.Run("MissingDirectiveIsNamed", func(t *testing.T) {
		a, _ := pair(t, strings.Replace(location, nginx.Needed, "", 1))
		require.NoError(t, a.Send("b", make([]byte, 2<<20)))
		a.AwaitLog(t, nginx.Remedy)
	})
}

// start runs nginx in front of a server until the test ends, and returns the address of nginx.
func (n Nginx) start(t *testing.T, location string, server net.Listener) string {
	free := Socket(t)
	address := free.Addr().String()
	location = regexp.MustCompile(`127\.0\.0\.1:\d+`).ReplaceAllString(location, server.Addr().String())
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "nginx.conf"), fmt.Appendf(nil, nginxConfig, address, n.Listen, location), 0o600))
	key, err := x509.MarshalPKCS8PrivateKey(n.Certificate.PrivateKey)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "server.pem"), slices.Concat(
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: n.Certificate.Certificate[0]}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}),
	), 0o600))
	require.NoError(t, free.Close())

	var log journal
	cmd := exec.CommandContext(t.Context(), "nginx", "-p", dir, "-c", "nginx.conf", "-e", "stderr")
	cmd.Stderr = &log
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	require.Eventually(t, func() bool {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	}, timeout, time.Millisecond, "nginx does not listen: %s", &log)
	return address
}
