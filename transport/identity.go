package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/certwatch"
	"github.com/coterie-go/coterie/internal/notice"
)

// ErrIdentity is returned by CheckCertificate and by the TLS configurations of an Identity when a certificate, valid or
// not, does not name the node. Give the node a certificate with its id as a DNS name or as the URI coterie:<id>.
var ErrIdentity = errors.New("transport: certificate does not name the node")

// uriScheme is the scheme of the URI in a certificate that names a node.
const uriScheme = "coterie"

// Identity holds the certificates with which a node and its peers authenticate each other by mutual TLS 1.3. Older TLS
// versions are rejected.
//
// A certificate names a node if one of its DNS names is equal to the node's id, byte for byte and without wildcards. It
// also names the node if one of its URIs is coterie:<id>, percent-encoded where a URI requires it. The common name is
// ignored (RFC 6125, section 6.4.4). The certificate must be valid for both client and server authentication.
//
// [Identity.Renew] replaces the certificate and the roots while nodes use the Identity. The fields keep their original
// values, and must not be changed. Do not copy an Identity that is in use.
type Identity struct {
	Certificate tls.Certificate // this node's certificate, with its private key
	Roots       *x509.CertPool  // the CAs that issue the peers' certificates

	authorities authorities // the Roots with their revocation lists; empty unless ParseIdentity has made the Identity

	mu          sync.Mutex               // guards the fields below
	nodes       []coterie.NodeID         // the nodes that use the Identity, as Check was told
	renewed     *Identity                // the identity from the last Renew; nil before the first
	connections map[*connection]struct{} // the connections of AfterRevoked

	expiry certwatch.Watcher
}

// LoadIdentity reads an Identity from three PEM files. They hold the node's certificate with any intermediates after it,
// its private key, and the CA certificates for its peers.
//
// The roots file may also hold X.509 certificate revocation lists (CRLs). Each list that revokes a certificate must be
// signed by a CA in that file. To use an intermediate's list, add the intermediate to the roots. All lists of one CA
// apply. A list without a CRL number has the number 0.
//
// A file may have byte-order marks, indented lines, and text between its blocks. A truncated or damaged block is an
// error. An intact CA certificate that crypto/x509 cannot use is not trusted. That is an error only if no other CA is
// left.
func LoadIdentity(certFile, keyFile, rootsFile string) (*Identity, error) {
	files, err := readFiles(certFile, keyFile, rootsFile)
	if err != nil {
		return nil, err
	}
	return ParseIdentity(files[0], files[1], files[2])
}

func readFiles(names ...string) (files [][]byte, _ error) {
	for _, name := range names {
		data, err := os.ReadFile(name)
		if err != nil {
			return nil, fmt.Errorf("transport: load identity: %w", err)
		}
		files = append(files, data)
	}
	return files, nil
}

// ParseIdentity is like [LoadIdentity], but takes the contents of the files.
func ParseIdentity(certPEM, keyPEM, rootsPEM []byte) (*Identity, error) {
	files := [...][]byte{certPEM, keyPEM, rootsPEM}
	for i, name := range [...]string{"certificate", "key", "roots"} {
		var err error
		if files[i], err = cleanPEM(files[i]); err != nil {
			return nil, fmt.Errorf("transport: identity: %s file: %w", name, err)
		}
	}
	cert, err := tls.X509KeyPair(files[0], files[1])
	if err != nil {
		return nil, fmt.Errorf("transport: identity: %w", err)
	}
	roots, all, err := parseRoots(files[2])
	if err != nil {
		return nil, fmt.Errorf("transport: identity: %w", err)
	}
	return &Identity{Certificate: cert, Roots: roots, authorities: all}, nil
}

// Check returns an error if the Identity is incomplete or if its certificate has expired or does not name the node.
func (i *Identity) Check(id coterie.NodeID) error {
	leaf, err := i.latest().usable()
	if err != nil {
		return err
	}
	if err := CheckCertificate(leaf, id); err != nil {
		return err
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if !slices.Contains(i.nodes, id) {
		i.nodes = append(i.nodes, id)
	}
	return nil
}

// usable returns the node's own certificate, or an error if no peer can accept it.
func (i *Identity) usable() (*x509.Certificate, error) {
	if i.Roots == nil {
		return nil, errors.New("transport: Identity.Roots is required")
	}
	leaf, err := i.leaf()
	if err != nil {
		return nil, err
	}
	if now := time.Now(); now.After(leaf.NotAfter) {
		return nil, fmt.Errorf("transport: Identity.Certificate expired at %s, and the current time is %s; renew the certificate",
			leaf.NotAfter.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	}
	return leaf, nil
}

// CheckUsage returns an error if the certificate lacks one of the extended key usages. A node needs
// x509.ExtKeyUsageClientAuth to connect to others and x509.ExtKeyUsageServerAuth to accept connections.
func (i *Identity) CheckUsage(usages ...x509.ExtKeyUsage) error {
	leaf, err := i.latest().leaf()
	if err != nil {
		return err
	}
	for _, usage := range usages {
		if !hasUsage(leaf, usage) {
			return fmt.Errorf("transport: Identity.Certificate lacks the extended key usage %q", usageNames[usage])
		}
	}
	return nil
}

var usageNames = map[x509.ExtKeyUsage]string{
	x509.ExtKeyUsageClientAuth: "client authentication",
	x509.ExtKeyUsageServerAuth: "server authentication",
}

func hasUsage(cert *x509.Certificate, usage x509.ExtKeyUsage) bool {
	return len(cert.ExtKeyUsage)+len(cert.UnknownExtKeyUsage) == 0 ||
		slices.Contains(cert.ExtKeyUsage, usage) || slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageAny)
}

// Renew replaces the certificate, the roots and the revocation lists, for every later handshake of the nodes that use the Identity.
// It closes the connections of revoked peers at once. Other connections stay open until their certificate expires, or until
// package tcp or rpc has replaced them. Load the renewed files with [LoadIdentity], and do not change newer afterwards.
// Renew is safe during handshakes. [WatchIdentity] calls it when files change.
//
// Renew returns an error and changes nothing in these cases:
//   - The new Identity is incomplete, or its certificate has expired.
//   - The certificate does not name a node that uses the Identity, or lacks a key usage that the current certificate has.
//   - A revocation list has a lower number than the current list, or is missing although its CA is still trusted.
//   - A revocation list omits a revoked certificate without having a higher number.
func (i *Identity) Renew(newer *Identity) error {
	if newer == nil {
		return errors.New("transport: renew: the newer Identity is nil")
	}
	next := newer.latest()
	leaf, err := next.usable()
	if err != nil {
		return fmt.Errorf("transport: renew: %w", err)
	}
	current, err := i.latest().leaf()
	if err != nil {
		return err
	}
	for usage := range usageNames {
		if err := next.CheckUsage(usage); err != nil && hasUsage(current, usage) {
			return fmt.Errorf("transport: renew: %w", err)
		}
	}
	defer i.endRevoked() // after the Unlock
	i.mu.Lock()
	defer i.mu.Unlock()
	if err := cmp.Or(i.renewed, i).authorities.checkSuccessor(next); err != nil {
		return fmt.Errorf("transport: renew: %w", err)
	}
	for _, id := range i.nodes {
		if err := CheckCertificate(leaf, id); err != nil {
			return fmt.Errorf("transport: renew: %w", err)
		}
	}
	i.renewed = next
	return nil
}

// Expires returns the expiry time of the current certificate, or the zero time if there is no certificate.
func (i *Identity) Expires() time.Time {
	leaf, err := i.latest().leaf()
	if err != nil {
		return time.Time{}
	}
	return leaf.NotAfter
}

// latest returns the Identity that the last Renew set. Its certificate and roots do not change.
func (i *Identity) latest() *Identity {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.renewed != nil {
		return i.renewed
	}
	return i
}

// leaf returns the node's own certificate.
func (i *Identity) leaf() (*x509.Certificate, error) {
	if i.Certificate.Leaf != nil {
		return i.Certificate.Leaf, nil
	}
	if len(i.Certificate.Certificate) == 0 {
		return nil, errors.New("transport: Identity.Certificate is required")
	}
	leaf, err := x509.ParseCertificate(i.Certificate.Certificate[0])
	if err != nil {
		return nil, fmt.Errorf("transport: Identity.Certificate: %w", err)
	}
	return leaf, nil
}

// ServerTLS returns a configuration that requires a client certificate issued by Identity.Roots. The configuration does
// not know which node the client is: the client sends its id, and [CheckPeer] confirms it. Its VerifyConnection rejects
// revoked certificates, so a function that replaces it must call it.
//
// The configuration holds the certificate and the roots at the time of the call. To pick up renewals in your own server,
// call ServerTLS for each connection, from tls.Config.GetConfigForClient. See also [Identity.AfterRevoked].
func (i *Identity) ServerTLS() *tls.Config {
	latest := i.latest()
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Certificates:           []tls.Certificate{latest.Certificate},
		ClientAuth:             tls.RequireAndVerifyClientCert,
		ClientCAs:              latest.Roots,
		SessionTicketsDisabled: true, // a resumed session would outlive a change of Roots
		VerifyConnection:       func(state tls.ConnectionState) error { return latest.authorities.check(state.PeerCertificates...) },
	}
}

// ClientTLS returns a configuration for one connection to a node. It sends this node's certificate. It rejects a server
// whose certificate is not issued by Identity.Roots, is revoked, or names another node. The host name that was dialled
// does not matter.
func (i *Identity) ClientTLS(peer coterie.NodeID) *tls.Config {
	latest := i.latest()
	return &tls.Config{
		MinVersion:   tls.VersionTLS13,
		Certificates: []tls.Certificate{latest.Certificate},
		RootCAs:      latest.Roots,
		// The standard check knows DNS names and addresses only. VerifyConnection replaces it: it checks the same chain,
		// and the node's id instead of the name.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			chain := state.PeerCertificates
			return cmp.Or(latest.verify(x509.ExtKeyUsageServerAuth, chain...), latest.authorities.check(chain...), CheckPeer(state, peer))
		},
	}
}

// verify returns an error unless a chain leads to the Roots.
func (i *Identity) verify(usage x509.ExtKeyUsage, chain ...*x509.Certificate) error {
	if len(chain) == 0 {
		return fmt.Errorf("%w: the peer sent no certificate", ErrIdentity)
	}
	intermediates := x509.NewCertPool()
	for _, cert := range chain[1:] {
		intermediates.AddCert(cert)
	}
	_, err := chain[0].Verify(x509.VerifyOptions{Roots: i.Roots, Intermediates: intermediates, KeyUsages: []x509.ExtKeyUsage{usage}})
	return err
}

// CheckPeer returns an error unless the peer of a TLS connection is the given node. The handshake must be complete and
// must have verified the peer's certificate.
func CheckPeer(state tls.ConnectionState, id coterie.NodeID) error {
	if len(state.PeerCertificates) == 0 {
		return fmt.Errorf("%w: the peer sent no certificate", ErrIdentity)
	}
	return CheckCertificate(state.PeerCertificates[0], id)
}

// CheckCertificate returns [ErrIdentity] unless the certificate names the node. It does not verify the certificate.
func CheckCertificate(cert *x509.Certificate, id coterie.NodeID) error {
	if id == "" {
		return fmt.Errorf("%w: the id is empty", ErrIdentity)
	}
	if slices.Contains(cert.DNSNames, string(id)) {
		return nil
	}
	for _, u := range cert.URIs {
		if named, ok := nodeOfURI(u); ok && named == id {
			return nil
		}
	}
	return fmt.Errorf("%w: %q is neither among DNS names %q nor URIs %v", ErrIdentity, id, cert.DNSNames, cert.URIs)
}

// nodeURI returns the URI that names a node.
func nodeURI(id coterie.NodeID) *url.URL {
	return &url.URL{Scheme: uriScheme, Opaque: url.PathEscape(string(id))}
}

// nodeOfURI returns the node that a URI names. Only the decoded form counts: were the encoded one compared as well,
// the node "a%2Fb" could pass for "a/b".
func nodeOfURI(u *url.URL) (coterie.NodeID, bool) {
	if u.Scheme != uriScheme || u.Opaque == "" || u.RawQuery != "" || u.ForceQuery || u.Fragment != "" {
		return "", false
	}
	id, err := url.PathUnescape(u.Opaque)
	return coterie.NodeID(id), err == nil
}

// WatchExpiry blocks until ctx is done. Packages tcp and rpc call it, so only a transport of your own needs it. It warns if:
//   - The certificate ends within 30 days.
//   - One of its CAs ends within 30 days, and within a fifth of that CA's lifetime.
//   - A revocation list is past its next update.
//
// All calls with the same log and node together log each warning once a day. A nil log means [slog.Default].
func (i *Identity) WatchExpiry(ctx context.Context, log *slog.Logger, node coterie.NodeID) {
	i.expiry.Run(ctx, notice.Log(log), string(node), i)
}
