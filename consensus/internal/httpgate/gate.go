// Package httpgate applies the rule of package exposure to HTTP handlers and clients. It is apart, because it links net/http.
package httpgate

import (
	"cmp"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/coterie-go/coterie/internal/exposure"
	"github.com/coterie-go/coterie/internal/notice"
)

// Gate decides which requests reach an HTTP handler. Set its fields before the first Check. Check is safe for concurrent use.
type Gate struct {
	Open  bool         // callers need no certificate, because the handler has a guard, or the user has set Insecure
	Hosts []string     // the names under which plain HTTP may reach the loopback
	Log   *slog.Logger // gets a rare warning about rejected requests; default slog.Default from Warn up

	// The errors name the user's settings by these texts.
	HowToOpen string // as in "or set Config.Insecure"
	HostsName string // as in "Config.Hosts"

	notices notice.Limiter
}

// Check returns the reason why a request must get the status 403, or nil.
func (g *Gate) Check(r *http.Request) error {
	return g.report(r, cmp.Or(g.checkCaller(r), checkOrigin(r), g.checkHost(r)))
}

// CheckProbe is Check for a health probe, which may come from any machine. A kubelet has no certificate.
func (g *Gate) CheckProbe(r *http.Request) error {
	return g.report(r, cmp.Or(checkOrigin(r), g.checkHost(r)))
}

func (g *Gate) report(r *http.Request, err error) error {
	if err != nil && g.notices.Due("rejected") {
		notice.Log(g.Log).Warn("coterie: HTTP request rejected", "from", r.RemoteAddr, "error", err)
	}
	return err
}

func (g *Gate) checkCaller(r *http.Request) error {
	verified := r.TLS != nil && len(r.TLS.VerifiedChains) > 0
	if g.Open || verified || !fromBeyond(r) {
		return nil
	}
	return fmt.Errorf("a caller beyond the loopback needs a verified client certificate; serve HTTPS with client certificates, "+
		"%s if your own authentication or network protects the handler", g.HowToOpen)
}

// testCaller is the RemoteAddr of httptest.NewRequest. No network routes this address.
const testCaller = "192.0.2.1:1234"

// fromBeyond reports whether a request has come over a socket beyond the loopback.
func fromBeyond(r *http.Request) bool {
	switch local := r.Context().Value(http.LocalAddrContextKey).(type) {
	// RemoteAddr alone proves nothing: some middleware copies it from a header that the caller has chosen.
	case *net.TCPAddr, *net.UDPAddr:
		return exposure.Beyond(local.(net.Addr)) || isForeign(r.RemoteAddr)
	// The call comes from this process, or some middleware has replaced the context of a real request.
	case nil:
		return isForeign(r.RemoteAddr)
	}
	return false // a Unix socket, a pipe or a tunnel
}

// isForeign reports whether a RemoteAddr is an IP address beyond the loopback. It may lack its port.
func isForeign(address string) bool {
	if address == testCaller {
		return false
	}
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	ip, err := netip.ParseAddr(address)
	return err == nil && !ip.IsLoopback()
}

// checkOrigin rejects the requests that a foreign web page makes a browser send. Only a link to the front page passes.
func checkOrigin(r *http.Request) error {
	if r.URL.Path == "/" && r.Header.Get("Sec-Fetch-Dest") == "document" {
		return nil
	}
	unsafe := http.Request{Method: http.MethodPost, Header: r.Header, Host: r.Host, URL: r.URL} // Check lets every GET pass
	return new(http.CrossOriginProtection).Check(&unsafe)
}

// checkHost rejects DNS rebinding: a web page points its own name at the loopback, and so passes checkOrigin.
func (g *Gate) checkHost(r *http.Request) error {
	local, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if local == nil || exposure.Beyond(local) || r.TLS != nil {
		return nil
	}
	host := (&url.URL{Host: r.Host}).Hostname()
	is := func(name string) bool { return strings.EqualFold(name, host) }
	if net.ParseIP(host) != nil || is("") || is("localhost") || slices.ContainsFunc(g.Hosts, is) {
		return nil
	}
	return fmt.Errorf("the name %.255q leads to the loopback; use the address, or add the name to %s", host, g.HostsName)
}
