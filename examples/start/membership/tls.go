package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"

	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/tcp"
)

// certificateName is the DNS name in the one certificate of all pods. Each holder of such a certificate can pose as any pod.
const certificateName = "visits-peers"

// useTLS protects all traffic between the pods, the counter too. It loads renewed files until ctx is done.
// Pods with and without TLS cannot reach each other, so use it from the first deploy on.
func useTLS(ctx context.Context, cfg *tcp.Config, dir string) error {
	files := transport.WatchConfig{
		CertFile: filepath.Join(dir, "tls.crt"), KeyFile: filepath.Join(dir, "tls.key"), RootsFile: filepath.Join(dir, "ca.crt"), Log: cfg.Log,
	}
	identity, err := transport.LoadIdentity(files.CertFile, files.KeyFile, files.RootsFile)
	if err != nil {
		return err
	}
	if err := checkIdentity(identity); err != nil {
		return err
	}
	current := func(*tls.ClientHelloInfo) (*tls.Config, error) { return serverTLS(identity), nil }
	if cfg.Listener, err = tls.Listen("tcp", cfg.Listen, &tls.Config{GetConfigForClient: current}); err != nil {
		return err
	}
	cfg.Listen = ""
	cfg.InsecureSkipNameCheck = true // the certificate names no single pod
	cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		dialer := tls.Dialer{Config: identity.ClientTLS(certificateName)}
		return dialer.DialContext(ctx, "tcp", address)
	}
	go func() { _ = transport.WatchIdentity(ctx, identity, files) }() // returns the error of ctx
	return nil
}

// checkIdentity checks this pod's certificate as the other pods will. Otherwise each pod of a first deploy would serve alone.
func checkIdentity(identity *transport.Identity) error {
	err := errors.Join(identity.Check(certificateName), identity.CheckUsage(x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth))
	if err != nil {
		return err
	}
	chain, err := x509.ParseCertificates(slices.Concat(identity.Certificate.Certificate...))
	if err != nil {
		return err
	}
	options := x509.VerifyOptions{Roots: identity.Roots, Intermediates: x509.NewCertPool()}
	for _, certificate := range chain[1:] {
		options.Intermediates.AddCert(certificate)
	}
	if _, err := chain[0].Verify(options); err != nil {
		return fmt.Errorf("verify tls.crt with ca.crt: %w", err)
	}
	return nil
}

// serverTLS also checks the client's name, because the CA may issue certificates to other services.
func serverTLS(identity *transport.Identity) *tls.Config {
	cfg := identity.ServerTLS()
	checkRevocation := cfg.VerifyConnection
	cfg.VerifyConnection = func(state tls.ConnectionState) error {
		return errors.Join(checkRevocation(state), transport.CheckPeer(state, certificateName))
	}
	return cfg
}
