package main

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/coterie-go/coterie/replication/backup"
	"github.com/coterie-go/coterie/transport"
)

// client is a run that talks to a cluster.
type client struct {
	*run
	http    *http.Client
	urls    []string // the first one is tried first
	json    bool
	timeout time.Duration
}

// connect adds the flags of a client, and parses all flags.
func (r *run) connect() (*client, error) {
	c := &client{run: r}
	urls := r.flags.String("url", os.Getenv("COTERIE_URL"), "the `URLs` of nodes, with commas between them; default $COTERIE_URL, or "+defaultHTTP)
	cert := r.flags.String("cert-file", os.Getenv("COTERIE_CERT_FILE"), "the PEM `file` of a client certificate; default $COTERIE_CERT_FILE")
	key := r.flags.String("key-file", os.Getenv("COTERIE_KEY_FILE"), "the PEM `file` of its key; default $COTERIE_KEY_FILE")
	roots := r.flags.String("roots-file", os.Getenv("COTERIE_ROOTS_FILE"), "the PEM `file` of the authorities; default $COTERIE_ROOTS_FILE")
	r.flags.BoolVar(&c.json, "json", false, "print JSON, for scripts")
	r.flags.DurationVar(&c.timeout, "timeout", 10*time.Second, "how long a node may try a short request")
	if err := r.parse(); err != nil {
		return nil, err
	}
	link, scheme := &http.Transport{DialContext: (&net.Dialer{Timeout: 3 * time.Second}).DialContext, TLSHandshakeTimeout: 5 * time.Second}, "http://"
	if *cert+*key+*roots != "" {
		identity, err := transport.LoadIdentity(*cert, *key, *roots)
		if err != nil {
			return nil, r.usage(fmt.Errorf("%w; give all of -cert-file, -key-file and -roots-file", err))
		}
		scheme = "https://"
		link.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{identity.Certificate}, RootCAs: identity.Roots}
		link.TLSClientConfig.VerifyConnection = identity.ServerTLS().VerifyConnection // it checks the revocation lists
	}
	c.http = &http.Client{Transport: link, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	for u := range strings.SplitSeq(cmp.Or(*urls, defaultHTTP), ",") {
		if u = strings.Trim(u, " /"); !strings.Contains(u, "://") {
			u = scheme + u
		}
		c.urls = append(c.urls, u)
	}
	return c, nil
}

// patience sets how long the client waits for the head of an answer. 0 is for ever.
func (c *client) patience(d time.Duration) {
	c.http.Transport.(*http.Transport).ResponseHeaderTimeout = d
}

// open makes a request. It goes on to the next node as long as it is sure that the request has had no effect.
func (c *client) open(method, path string, query url.Values, body func() io.Reader) (_ io.ReadCloser, err error) {
	for range c.urls {
		request, failure := http.NewRequestWithContext(c.ctx, method, c.urls[0]+path+"?"+query.Encode(), body())
		if failure != nil {
			return nil, c.usage(failure)
		}
		if token := strings.TrimSpace(os.Getenv("COTERIE_TOKEN")); token != "" { // a flag would show in the list of processes
			request.Header.Set("Authorization", "Bearer "+token)
		}
		response, failure := c.http.Do(request)
		if failure == nil && response.StatusCode == http.StatusOK {
			return response.Body, nil
		}
		if failure == nil {
			if err = errors.Join(err, refusal(response)); response.StatusCode != http.StatusServiceUnavailable {
				return nil, err
			}
		} else if method != http.MethodGet && !unsent(failure) {
			return nil, fault{failure.Error(), "unknown_outcome"}.err()
		} else {
			err = errors.Join(err, fmt.Errorf("%w; check that the node runs, and -url and the certificates", failure))
		}
		c.urls = append(c.urls[1:], c.urls[0])
	}
	return nil, err
}

// unsent reports whether a request has failed before a node could read it.
func unsent(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	_, distrusted := errors.AsType[*tls.CertificateVerificationError](err)
	return ok && (op.Op == "dial" || op.Op == "remote error") || distrusted || errors.Is(err, transport.ErrRevoked) || errors.Is(err, http.ErrSchemeMismatch)
}

type fault struct{ Error, Code string }

func refusal(response *http.Response) error {
	defer func() { _ = response.Body.Close() }()
	text, _ := io.ReadAll(io.LimitReader(response.Body, 64<<10))
	var f fault
	if json.Unmarshal(text, &f) != nil || f.Error == "" {
		f.Error = fmt.Sprintf("%s answers %s: %.200q; check -url and the certificates", response.Request.URL.Host, response.Status, bytes.TrimSpace(text))
		if response.StatusCode >= http.StatusInternalServerError && response.StatusCode != http.StatusServiceUnavailable {
			f.Code = "unknown_outcome" // a proxy has lost the answer
		}
	} else if f.Code == "conflict" {
		return conflictError{errors.New(f.Error + afterConflict[response.Request.URL.Path])}
	}
	return f.err()
}

// conflictError is a refusal that has changed nothing. It tells a backup.Set that no restore has happened.
type conflictError struct{ error }

func (conflictError) Is(target error) bool { return target == backup.ErrNotEmpty }

// afterConflict has the next step for the routes whose error names none.
var afterConflict = map[string]string{
	"/v1/admin/restore": "; restore into a new cluster with empty folders",
	"/v1/admin/recover": "; check by coterie status whether the majority is really lost",
}

func (f fault) err() error {
	switch f.Code {
	case "not_found":
		return exitError{exitMissing, errors.New(f.Error)}
	case "unknown_outcome":
		return exitError{exitUnknown, errors.New(f.Error + "; the change may have happened, so check coterie status and read the state before you repeat it")}
	case "unauthenticated":
		return errors.New(f.Error + "; put a valid token into COTERIE_TOKEN")
	case "unavailable":
		return errors.New(f.Error + "; nothing was changed; check coterie status")
	}
	return errors.New(f.Error)
}

// fetch makes a short request, and returns its whole answer.
func (c *client) fetch(method, path string, query url.Values, body []byte) ([]byte, error) {
	wait, _ := time.ParseDuration(query.Get("wait"))
	query.Set("timeout", c.timeout.String())
	c.patience(c.timeout + wait + 3*time.Second)
	answer, err := c.open(method, path, query, func() io.Reader { return bytes.NewReader(body) })
	if err != nil {
		return nil, err
	}
	defer func() { _ = answer.Close() }()
	if body, err = io.ReadAll(answer); err != nil && method != http.MethodGet {
		err = fault{err.Error(), "unknown_outcome"}.err()
	}
	return body, err
}

// read makes a GET, and decodes its answer.
func (c *client) read(path string, query url.Values, v any) (raw []byte, err error) {
	if raw, err = c.fetch(http.MethodGet, path, query, nil); err == nil {
		if err = json.Unmarshal(raw, v); err != nil {
			err = fmt.Errorf("the answer is not from coterie: %w; check -url", err)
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
		body, err = io.ReadAll(io.LimitReader(c.in, 8<<20)) // the node refuses half of that
	case len(parts) == 3:
		body = []byte(words[0])
	}
	if err == nil {
		body, err = c.fetch(parts[0], path, query, body)
	}
	if err != nil {
		return err
	}
	return c.show(body)
}
