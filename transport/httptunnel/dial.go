package httptunnel

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/coterie-go/coterie/internal/exposure"
)

const (
	maxResponseBytes = 64 << 10 // the header of a response, and the part of its body that is read
	maxReasonBytes   = 200      // the part of a response that an error quotes
)

var errPlain = fmt.Errorf("the peer is beyond the loopback, so %w; "+
	"give Dialer a tls.Config, or the option httptunnel.Insecure() if only trusted hosts can reach it", exposure.ErrExposed)

// Dialer returns the function for tcp.Config.Dial. The path, such as "/cluster", leads to the [Listener] on each peer's server.
// Dialer returns an error if the path does not begin with a slash.
//
// With secure, the function uses HTTPS. It verifies the host of the peer's address, unless secure.ServerName is set.
// With nil it uses plain HTTP, and dials only the loopback, unless it gets the option [Insecure].
//
// The function prepare adds credentials to the request of each new connection, and is called concurrently. It may change the
// path and the headers, and its error fails the dial. It may be nil, for example if secure has a client certificate.
//
// Connections go straight to the peer's address: HTTP_PROXY and redirects are not followed.
func Dialer(
	path string, secure *tls.Config, prepare func(*http.Request) error, options ...DialOption,
) (func(context.Context, string) (net.Conn, error), error) {
	target, err := url.ParseRequestURI(path)
	if err != nil || !strings.HasPrefix(path, "/") {
		return nil, fmt.Errorf(`httptunnel: path is %q; give a path such as "/cluster", without a scheme or a host`, path)
	}
	d := &dialer{target: *target, prepare: prepare, connect: new(net.Dialer).DialContext}
	for _, option := range options {
		option(d)
	}
	d.target.Scheme = "http"
	if secure != nil {
		secure = secure.Clone()
		secure.NextProtos = []string{"http/1.1"} // HTTP/2 has no Upgrade
		d.target.Scheme = "https"
		d.connect = (&tls.Dialer{Config: secure}).DialContext
	}
	return d.dial, nil
}

// DialOption is an option of [Dialer].
type DialOption func(*dialer)

// Insecure permits plain HTTP beyond the loopback. The credentials then travel unencrypted, and the peer's server is not verified.
// Use it on a private network, or behind a service mesh that adds TLS.
func Insecure() DialOption { return func(d *dialer) { d.insecure = true } }

type dialer struct {
	target   url.URL // has no host
	insecure bool
	prepare  func(*http.Request) error
	connect  func(ctx context.Context, network, address string) (net.Conn, error)
}

func (d *dialer) dial(ctx context.Context, address string) (net.Conn, error) {
	opened, err := d.open(ctx, address)
	if err != nil {
		return nil, fmt.Errorf("httptunnel: dial %s: %w", address, err)
	}
	return opened, nil
}

func (d *dialer) open(ctx context.Context, address string) (net.Conn, error) {
	request, err := d.request(ctx, address)
	if err != nil {
		return nil, err
	}
	raw, err := d.connect(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	if !d.insecure && exposure.CheckConn(raw) != nil {
		_ = raw.Close()
		return nil, errPlain
	}
	opened := conn{raw}
	stop := context.AfterFunc(ctx, func() { _ = opened.Close() })
	err = requestUpgrade(opened, request)
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		_ = opened.Close()
		return nil, err
	}
	return opened, nil
}

func (d *dialer) request(ctx context.Context, address string) (*http.Request, error) {
	target := d.target
	target.Host = address
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, target.String(), nil)
	if err != nil {
		return nil, err
	}
	if d.prepare != nil {
		if err := d.prepare(request); err != nil {
			return nil, fmt.Errorf("prepare: %w", err)
		}
	}
	request.Header.Set("Connection", "Upgrade")
	request.Header.Set("Upgrade", protocol)
	return request, nil
}

// requestUpgrade returns nil if the server has switched to the tunnel.
func requestUpgrade(c net.Conn, request *http.Request) error {
	if err := request.Write(c); err != nil {
		return noResponse(err)
	}
	// The buffer takes no byte of the tunnel, because package tcp is silent until it has the hello of the dialling node.
	response, err := http.ReadResponse(bufio.NewReader(io.LimitReader(c, maxResponseBytes)), request)
	if err != nil {
		return noResponse(err)
	}
	if response.StatusCode == http.StatusSwitchingProtocols && strings.EqualFold(response.Header.Get("Upgrade"), protocol) {
		return nil
	}
	// The body is not closed, because that would wait for its end. The caller closes the connection.
	reason, _ := io.ReadAll(io.LimitReader(response.Body, maxReasonBytes))
	return fmt.Errorf("no upgrade at %s: status %d, %q", request.URL.Path, response.StatusCode, strings.TrimSpace(string(reason)))
}

func noResponse(err error) error {
	if alert, ok := errors.AsType[*net.OpError](err); ok && alert.Op == "remote error" {
		return err // the server's TLS has named the cause
	}
	// The text of the error may quote the whole response.
	return fmt.Errorf("no response in HTTP/1.1; is this the port of another service, or of a server with only HTTP/2? %.*s", maxReasonBytes, err)
}
