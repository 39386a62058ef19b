package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/consensus/internal/connlimit"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/exposure"
	"github.com/coterie-go/coterie/transport"
)

const defaultHTTP = "127.0.0.1:8080"

func serve(r *run) error {
	address := r.flags.String("http", defaultHTTP, "the `address` for HTTP; with -cert-file it is HTTPS, and demands client certificates")
	dev := r.flags.Bool("dev", false, "run a single node that writes no file; its data ends with the process")
	var files protection
	r.flags.StringVar(&files.policyPath, "policy-file", "", "the `file` with the rights of the callers; default each certificate may do everything")
	r.flags.StringVar(&files.sealPath, "seal-file", "", "the `file` with the keys that encrypt the directory; default no encryption")
	cfg, err := embed.LoadConfig(r.flags, r.words)
	switch {
	case err != nil:
	case r.flags.NArg() > 0:
		err = fmt.Errorf("%q is not a flag; write a switch as -found or -found=false", r.flags.Arg(0))
	case *dev && (cfg.Dir != "" || len(cfg.Peers) > 0 || cfg.Listen != ""):
		err = errors.New("-dev keeps no data and has no peers; leave out -dev, or -dir, -peers and -listen")
	case !*dev && cfg.Dir == "":
		err = errors.New("give a directory by -dir, or try -dev")
	case files.policyPath != "" && cfg.CertFile == "":
		err = errors.New("-policy-file knows callers by their certificates; give -cert-file, -key-file and -roots-file, which coterie certs makes")
	case cfg.CertFile == "" && !cfg.Insecure && cmp.Or(exposure.CheckListen(*address), exposure.CheckNode(cfg.ID, cfg.Listen, cfg.Peers)) != nil:
		err = errors.New("an address beyond the loopback needs -cert-file, -key-file and -roots-file, which coterie certs makes, or -insecure")
	}
	if err != nil {
		return r.usage(err)
	}
	if *dev {
		cfg.Raft = func(c *raft.Config) { c.Journal, c.Snapshots, c.Driver.SnapshotBytes = nowhere{}, nowhere{}, -1 }
	}
	cfg.Log = slog.New(slog.NewTextHandler(r.log, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if err, ok := a.Value.Any().(error); ok {
			return slog.String(a.Key, asFlags.Replace(err.Error()))
		}
		return a
	}}))
	if err := files.configure(&cfg); err != nil {
		return r.usage(err)
	}
	listener, err := new(net.ListenConfig).Listen(r.ctx, "tcp", *address)
	if err != nil {
		return fmt.Errorf("%w; choose another address by -http", err)
	}
	defer func() { _ = listener.Close() }()
	node, err := embed.Start(cfg)
	if err != nil {
		return adviseKeys(err)
	}
	defer files.follow(r.ctx, node, cfg.Log)()
	go paceCollector(heapFloor(), node.Done())
	return serveNode(r.ctx, node, files.handler(node), listener, cfg.Log)
}

func serveNode(ctx context.Context, node *embed.Node, handler http.Handler, listener net.Listener, log *slog.Logger) (err error) {
	server := &http.Server{
		Handler: handler, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 64 << 10,
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}
	scheme, identity := "http://", node.TLS()
	if identity != nil {
		server.Handler = demandCertificate(identity, server.Handler)
	}
	listener = connlimit.Process().Limit(server, listener, log)
	if identity != nil {
		scheme, listener = "https://", tls.NewListener(listener, serverTLS(identity))
	}
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(listener) }()
	log.Info("coterie: serving", "url", scheme+listener.Addr().String())
	select {
	case <-ctx.Done():
	case <-node.Done():
	case err = <-failed:
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 15*time.Second)
	defer cancel()
	err = errors.Join(err, node.Shutdown(ctx))
	last, cancel := context.WithTimeout(ctx, 200*time.Millisecond) // for the responses that are being written
	defer cancel()
	_ = server.Shutdown(last)
	return errors.Join(err, server.Close())
}

// serverTLS follows the renewals of the identity. It lets a caller without a certificate in, for the probes.
func serverTLS(identity *transport.Identity) *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		cfg := identity.ServerTLS()
		cfg.ClientAuth = tls.VerifyClientCertIfGiven
		return cfg, nil
	}}
}

// demandCertificate guards all routes but the probes, because a kubelet has no certificate.
func demandCertificate(identity *transport.Identity, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, revoke := context.WithCancelCause(r.Context())
		defer revoke(nil)
		defer identity.AfterRevoked(*r.TLS, revoke)() // a connection and a watch outlive their handshake
		valid := ctx.Err() == nil && len(r.TLS.VerifiedChains) > 0 && time.Now().Before(r.TLS.PeerCertificates[0].NotAfter)
		if !valid && r.URL.Path != "/healthz" && r.URL.Path != "/readyz" {
			w.Header().Set("Connection", "close")
			http.Error(w, "show a client certificate of the cluster's authority; coterie certs makes one", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r.WithContext(ctx))
	})
}

// nowhere is the journal and the snapshots of a node that never restarts and has no follower. Such a node reads neither.
type nowhere struct{}

func (nowhere) Replay(func([]byte) error) error       { return nil }
func (nowhere) Append(...[]byte) error                { return nil }
func (nowhere) Keep(int) error                        { return nil }
func (nowhere) Close() error                          { return nil }
func (nowhere) Write(b []byte) (int, error)           { return len(b), nil }
func (nowhere) Create(string) (io.WriteCloser, error) { return nowhere{}, nil }
func (nowhere) Open(string) (io.ReadCloser, error)    { return nil, fs.ErrNotExist }
func (nowhere) Remove(string) error                   { return nil }
func (nowhere) Names() ([]string, error)              { return nil, nil }
