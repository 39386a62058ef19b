package httpgate

import (
	"context"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"sync/atomic"

	"github.com/coterie-go/coterie/internal/exposure"
)

const useHTTPS = "use https"

// CheckURL is [exposure.CheckServer] for a URL with the scheme http. Any other URL passes. Each request needs [Do].
func CheckURL(ctx context.Context, address string, lookup exposure.Lookup) error {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "http" {
		return nil //nolint:nilerr // the request reports a malformed URL
	}
	port := u.Port()
	if port == "" {
		port = "80"
	}
	if err := exposure.CheckServer(ctx, net.JoinHostPort(u.Hostname(), port), lookup); err != nil {
		return exposure.RemedyError{Cause: err, Remedy: useHTTPS}
	}
	return nil
}

// Do is client.Do. Unless insecure is set, it gives each connection for an http URL to [exposure.CheckConn] before it sends the request.
// It judges the connection and not the URL, because the user's client may lead to a Unix socket or a tunnel.
func Do(client *http.Client, r *http.Request, insecure bool) (*http.Response, error) {
	if insecure || r.URL.Scheme != "http" {
		return client.Do(r)
	}
	var exposed atomic.Pointer[exposure.RemedyError]
	trace := &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) {
		if err := exposure.CheckConn(got.Conn); err != nil {
			exposed.Store(&exposure.RemedyError{Cause: err, Remedy: useHTTPS})
			_ = got.Conn.Close() // the request then fails before its first byte
		}
	}}
	response, err := client.Do(r.WithContext(httptrace.WithClientTrace(r.Context(), trace)))
	if cause := exposed.Load(); err != nil && cause != nil {
		return nil, *cause
	}
	return response, err
}
