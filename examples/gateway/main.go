// Gateway puts HTTPS before three rpc services. It verifies JWTs, limits each caller, sheds load and caches answers.
// Without flags it tries its own servers with a flood, an overload and a revoked certificate.
//
//	cd examples/gateway && go run .
//	go run . -serve          # prints curl commands
//	go run . -serve -drop    # also closes the connections of a blocked address, before TLS
package main

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/membership/registry"
	"github.com/coterie-go/coterie/transport"
)

const about = "An HTTPS gateway before three rpc services, with tokens, rights and limits. Without -serve it tests itself on the loopback."

func main() {
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	keep := flag.Bool("serve", false, "run until Ctrl-C, and print curl commands")
	port := flag.Int("port", 8443, "with -serve: the port for HTTPS on the loopback")
	from := flag.String("tcp", "", "with -serve: forward plain TCP from this `address`, without any check")
	to := flag.String("to", "", "with -tcp: the `addresses` to forward to, as a:1,b:2; default the gateway")
	l := usual
	flag.BoolVar(&l.drop, "drop", false, "with -serve: if an address floods without a valid token, close its connections before TLS;\n"+
		"this shuts out all users behind that address, or behind -tcp")
	flag.Parse()
	if flag.NArg() > 0 || flag.NFlag() > 0 && !*keep || *to != "" && *from == "" {
		flag.Usage()
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	var err error
	if *keep {
		err = serve(ctx, os.Stdout, *port, l, *from, *to)
	} else {
		err = trial(ctx, os.Stdout)
	}
	if stop(); err != nil {
		fmt.Fprintln(os.Stderr, "gateway:", err)
		os.Exit(1)
	}
}

// must is for calls that fail only by a mistake in this program.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// system is the whole example in one process.
type system struct {
	issuer   issuer
	ca       *transport.ThrowawayCA // a real system has an authority such as step-ca
	services []*service
	identity *transport.Identity // the gateway shows it to the services
	gateway  *gateway
	https    *http.Server
	addr     string
	cert     *x509.Certificate // the certificate for HTTPS
}

func start(port int, l limits, log io.Writer) (*system, error) {
	listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
	if err != nil {
		return nil, fmt.Errorf("%w; choose another -port", err)
	}
	s := &system{issuer: newIssuer(), ca: must(transport.NewThrowawayCA()), addr: listener.Addr().String()}
	logger := slog.New(traced{slog.NewTextHandler(log, nil)})
	var instances []registry.Instance
	for _, id := range []coterie.NodeID{"a", "b", "c"} {
		at := must(net.Listen("tcp", "127.0.0.1:0"))
		s.services = append(s.services, startService(id, at, must(s.ca.Identity(id)), newGuard(s.issuer.public, logger), logger))
		instances = append(instances, registry.Instance{Service: "shop", ID: string(id), Addr: at.Addr().String()})
	}
	s.identity = must(s.ca.Identity("gateway"))
	s.gateway = newGateway(must(registry.NewFixed(instances...)), s.identity, newGuard(s.issuer.public, logger), l, logger)
	if l.drop {
		listener = dropper{listener, s.gateway}
	}
	cert := selfSigned()
	s.cert, s.https = cert.Leaf, &http.Server{
		Handler: s.gateway.routes(), TLSConfig: &tls.Config{Certificates: []tls.Certificate{cert}}, MaxHeaderBytes: 16 << 10,
		ReadTimeout: 10 * time.Second, WriteTimeout: 2 * callTimeout, IdleTimeout: time.Minute, ErrorLog: slog.NewLogLogger(logger.Handler(), slog.LevelDebug),
	}
	go func() { _ = s.https.ServeTLS(listener, "", "") }() // until close
	return s, nil
}

func (s *system) close() {
	_ = s.https.Close() // nothing is stored, so no error matters
	s.gateway.close()
	for _, each := range s.services {
		_ = each.server.Close()
	}
}

func selfSigned() tls.Certificate {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "gateway"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotBefore: time.Now(), NotAfter: time.Now().AddDate(0, 1, 0),
	}
	der := must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: must(x509.ParseCertificate(der))}
}

const commands = `# Paste these lines into another shell. The tokens last a day.
ann=%[3]s
bob=%[4]s
ask() { curl -s --cacert '%[2]s' -w ' %%{http_code}\n' "$@"; }
ask -H "Authorization: Bearer $ann" -X POST https://%[1]s/orders/7/pay       # 200
ask https://%[1]s/orders/7                                                   # 401: no token
ask -H "Authorization: Bearer $bob" -X POST https://%[1]s/orders/7/pay       # 403: bob may only read
ask -H "Authorization: Bearer $bob" 'https://%[1]s/offers/[1-200]' | tail -1 # 429: over the limit
# ann may also read /metrics.
`

func serve(ctx context.Context, out io.Writer, port int, l limits, from, to string) error {
	s, err := start(port, l, os.Stderr)
	if err != nil {
		return err
	}
	defer s.close()
	if from != "" {
		listener, err := startForwarding(from, strings.Split(cmp.Or(to, s.addr), ","))
		if err != nil {
			return err
		}
		defer listener.Close()
	}
	file, err := os.CreateTemp("", "gateway-*.pem")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	if err := errors.Join(pem.Encode(file, &pem.Block{Type: "CERTIFICATE", Bytes: s.cert.Raw}), file.Close()); err != nil {
		return err
	}
	fmt.Fprintf(out, commands, s.addr, strings.ReplaceAll(file.Name(), "'", `'\''`), s.issuer.issue("ann", "customer", "operator"), s.issuer.issue("bob", "reader"))
	<-ctx.Done()
	return nil
}
