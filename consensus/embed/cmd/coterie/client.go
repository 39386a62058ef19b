package main

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/coterie-go/coterie/consensus/internal/httpgate"
	"github.com/coterie-go/coterie/replication/backup"
	"github.com/coterie-go/coterie/transport"
)

// client is a run that talks to a cluster.
type client struct {
	*run
	http    *http.Client
	urls    []string // the first one is tried first
	picked  bool     // see pick
	cluster string   // see chooseCluster; empty for any
	json    bool
	timeout time.Duration

	insecure bool // permits plain HTTP beyond the loopback
}

// connect adds the flags of a client, and parses all flags.
func (r *run) connect() (*client, error) {
	c := &client{run: r}
	urls := r.flags.String("url", os.Getenv("COTERIE_URL"), "the `URLs` of nodes, with commas between them; default $COTERIE_URL, or "+defaultHTTP)
	cert := r.flags.String("cert-file", os.Getenv("COTERIE_CERT_FILE"), "the PEM `file` of a client certificate; default $COTERIE_CERT_FILE")
	key := r.flags.String("key-file", os.Getenv("COTERIE_KEY_FILE"), "the PEM `file` of its key; default $COTERIE_KEY_FILE")
	roots := r.flags.String("roots-file", os.Getenv("COTERIE_ROOTS_FILE"), "the PEM `file` of the authorities; default $COTERIE_ROOTS_FILE")
	insecure, _ := strconv.ParseBool(strings.TrimSpace(os.Getenv("COTERIE_INSECURE"))) // any other value keeps the safe default
	r.flags.BoolVar(&c.insecure, "insecure", insecure, "permit plain HTTP beyond the loopback; default $COTERIE_INSECURE")
	r.flags.BoolVar(&c.json, "json", false, "print JSON, for scripts")
	r.flags.DurationVar(&c.timeout, "timeout", 10*time.Second, "how long a node may try a short request")
	if err := r.parse(); err != nil {
		return nil, err
	}
	link, scheme := &http.Transport{DialContext: (&net.Dialer{Timeout: 3 * time.Second}).DialContext, TLSHandshakeTimeout: 5 * time.Second}, "http://"
	link.DisableKeepAlives = true // a write on a connection that the node has just closed would have an unknown outcome
	if *cert+*key+*roots != "" {
		identity, err := clientIdentity(*cert, *key, *roots)
		if err != nil {
			return nil, r.usage(fmt.Errorf("%w; give all of -cert-file, -key-file and -roots-file, or only -roots-file", err))
		}
		scheme = "https://"
		link.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: identity.Roots}
		if *cert != "" {
			link.TLSClientConfig.Certificates = []tls.Certificate{identity.Certificate}
		}
		link.TLSClientConfig.VerifyConnection = identity.ServerTLS().VerifyConnection // it checks the revocation lists
	}
	c.http = &http.Client{Transport: link, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	for u := range strings.SplitSeq(cmp.Or(*urls, defaultHTTP), ",") {
		if u = strings.Trim(u, " /"); !strings.Contains(u, "://") {
			u = scheme + u
		}
		if !c.insecure {
			if err := httpgate.CheckURL(r.ctx, u, net.DefaultResolver.LookupNetIP); err != nil {
				return nil, r.usage(err)
			}
		}
		c.urls = append(c.urls, u)
	}
	return c, nil
}

// clientIdentity also loads the roots alone. Only an Identity checks their revocation lists, so it gets a certificate that nobody sees.
func clientIdentity(certFile, keyFile, rootsFile string) (*transport.Identity, error) {
	if certFile+keyFile != "" {
		return transport.LoadIdentity(certFile, keyFile, rootsFile)
	}
	roots, err := os.ReadFile(rootsFile)
	if err != nil {
		return nil, err
	}
	public, private, _ := ed25519.GenerateKey(nil) // ParseIdentity would report a failure of these calls
	key, _ := x509.MarshalPKCS8PrivateKey(private)
	cert, _ := x509.CreateCertificate(rand.Reader, new(x509.Certificate), new(x509.Certificate), public, private)
	encode := func(kind string, der []byte) []byte { return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}) }
	return transport.ParseIdentity(encode("CERTIFICATE", cert), encode("PRIVATE KEY", key), roots)
}

// obeysKey reports whether a route obeys an Idempotency-Key. The path still has its {}.
func obeysKey(method, path string) bool {
	ignores := strings.HasPrefix(path, "/v1/admin/") || strings.HasSuffix(path, "/take") || strings.HasSuffix(path, "/redrive")
	return method != http.MethodGet && !ignores
}

type fault struct{ Error, Code string }

// rejection reads an error. The fault has no code unless a node has sent it.
func rejection(response *http.Response, body io.Reader) (f fault, _ error) {
	text, _ := io.ReadAll(io.LimitReader(body, 64<<10))
	if json.Unmarshal(text, &f) != nil || f.Error == "" {
		f = fault{Error: fmt.Sprintf("%s answers %s: %.200q; check -url and the certificates, and the version of the node", response.Request.URL.Host, response.Status, bytes.TrimSpace(text))}
	}
	if f.Code == "conflict" {
		return f, conflictError{errors.New(f.Error + afterConflict[response.Request.URL.Path])}
	}
	return f, f.err()
}

// conflictError is a rejection that has changed nothing. It tells a backup.Set that no restore has happened.
type conflictError struct{ error }

func (conflictError) Is(target error) bool { return target == backup.ErrNotEmpty }

// afterConflict has the next step for the routes whose error names none.
var afterConflict = map[string]string{
	"/v1/admin/restore": "; restore into a new cluster with empty directories",
	"/v1/admin/recover": "; check by coterie status whether the majority is really lost",
}

func (f fault) err() error {
	switch f.Code {
	case "not_found":
		return exitError{exitMissing, errors.New(f.Error)}
	case "forbidden":
		return errors.New(f.Error + "; with a policy, the log of the node names the caller and the missing right")
	case "unauthenticated":
		return errors.New(f.Error + "; put a valid token into COTERIE_TOKEN")
	}
	return errors.New(f.Error)
}

// fetch makes a short request, and returns its whole response.
func (c *client) fetch(r request) (response []byte, err error) {
	wait, _ := time.ParseDuration(r.query.Get("wait"))
	waited, err := c.pick(r.path != statusPath)
	if err != nil {
		return nil, err
	}
	r.query.Set("timeout", (c.timeout - waited).String())
	r.silence = c.timeout + wait + slack
	r.whole = &response
	_, err = c.do(r)
	return response, err
}

// read makes a GET, and decodes its response.
func (c *client) read(path string, query url.Values, v any) (raw []byte, err error) {
	if raw, err = c.fetch(request{method: http.MethodGet, path: path, query: query}); err == nil {
		if err = json.Unmarshal(raw, v); err != nil {
			err = fmt.Errorf("the response is not from coterie: %w; check -url", err)
		}
	}
	return raw, err
}

// plain makes the command for one route, such as "PUT /v1/kv/{} {}". Each {} takes an argument: in the path, in the query, and
// as the body. The params become flags.
func plain(route string, params ...string) func(*run) error {
	return func(r *run) error {
		query := url.Values{}
		for _, name := range params {
			r.flags.Func(name, "the parameter of that name; see docs/http.md", func(s string) error { query.Set(name, s); return nil })
		}
		c, err := r.connect()
		if err != nil {
			return err
		}
		return c.request(route, query)
	}
}

func (c *client) request(route string, query url.Values) (err error) {
	parts, words := strings.Fields(route), c.words
	path, param, _ := strings.Cut(parts[1], "?")
	for ; strings.Contains(path, "{}"); words = words[1:] {
		path = strings.Replace(path, "{}", strings.ReplaceAll(url.PathEscape(words[0]), ".", "%2E"), 1)
	}
	var body []byte
	switch {
	case param != "":
		query.Set(strings.TrimSuffix(param, "={}"), words[0])
	case len(parts) == 3 && words[0] == "-":
		body, err = io.ReadAll(io.LimitReader(c.in, 8<<20)) // the node rejects half of that
	case len(parts) == 3:
		body = []byte(words[0])
	}
	if err == nil {
		body, err = c.fetch(request{method: parts[0], path: path, query: query, body: body, once: obeysKey(parts[0], parts[1])})
	}
	if err != nil {
		return err
	}
	return c.show(body)
}
