package transport

import (
	"cmp"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
)

// ThrowawayCA is a certificate authority for tests, demonstrations and clusters that live in one process. Its key exists
// only in memory and is lost with the process. A production cluster needs a real CA. A ThrowawayCA is safe for concurrent
// use.
type ThrowawayCA struct {
	cert *x509.Certificate
	key  ed25519.PrivateKey

	mu      sync.Mutex // guards the fields below
	revoked []x509.RevocationListEntry
	list    []byte // the newest revocation list in PEM; nil before the first Revoke
}

// throwawayValidity is how long the certificates of a ThrowawayCA are valid. They are backdated by an hour for clock
// skew. The validity is longer than the period in which nodes warn of an expiry.
const throwawayValidity = 90 * 24 * time.Hour

// NewThrowawayCA returns a CA with a new key.
func NewThrowawayCA() (*ThrowawayCA, error) {
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: "coterie throwaway authority"},
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("transport: throwaway authority: %w", err)
	}
	ca := &ThrowawayCA{cert: template, key: key}
	der, err := ca.sign(template, key.Public())
	if err != nil {
		return nil, err
	}
	if ca.cert, err = x509.ParseCertificate(der); err != nil {
		return nil, fmt.Errorf("transport: throwaway authority: %w", err)
	}
	return ca, nil
}

// Identity issues a key and a certificate for a node.
func (ca *ThrowawayCA) Identity(id coterie.NodeID) (*Identity, error) {
	cert, key, roots, err := ca.PEM(id)
	if err != nil {
		return nil, err
	}
	return ParseIdentity(cert, key, roots)
}

// PEM issues a node's key and certificate in the form that ParseIdentity and LoadIdentity take, for a node in another
// process.
func (ca *ThrowawayCA) PEM(id coterie.NodeID) (certPEM, keyPEM, rootsPEM []byte, err error) {
	public, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, nil, nil, fmt.Errorf("transport: throwaway certificate: %w", err)
	}
	der, err := ca.sign(&x509.Certificate{
		URIs:        []*url.URL{nodeURI(id)},
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, public)
	if err != nil {
		return nil, nil, nil, err
	}
	pkcs8, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, nil, nil, fmt.Errorf("transport: throwaway certificate: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: pkcs8}), ca.RootsPEM(), nil
}

// RootsPEM returns the contents of a roots file: the CA certificate and its newest revocation list.
func (ca *ThrowawayCA) RootsPEM() []byte {
	ca.mu.Lock()
	defer ca.mu.Unlock()
	return append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.cert.Raw}), ca.list...)
}

// Revoke puts the current certificate of an identity on a new revocation list, whose next update is in a week. All later
// results of Identity, PEM and RootsPEM have that list. Give it to the other nodes with [Identity.Renew].
func (ca *ThrowawayCA) Revoke(identity *Identity) error {
	leaf, err := identity.latest().leaf()
	if err != nil {
		return err
	}
	ca.mu.Lock()
	defer ca.mu.Unlock()
	now := time.Now()
	revoked := append(slices.Clip(ca.revoked), x509.RevocationListEntry{SerialNumber: leaf.SerialNumber, RevocationTime: now})
	der, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{
		Number: big.NewInt(int64(len(revoked))), RevokedCertificateEntries: revoked, ThisUpdate: now, NextUpdate: now.AddDate(0, 0, 7),
	}, ca.cert, ca.key)
	if err := cmp.Or(leaf.CheckSignatureFrom(ca.cert), err); err != nil {
		return fmt.Errorf("transport: revoke a certificate of this authority: %w", err)
	}
	ca.revoked, ca.list = revoked, pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: der})
	return nil
}

func (ca *ThrowawayCA) sign(template *x509.Certificate, public any) ([]byte, error) {
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 120))
	if err != nil {
		return nil, fmt.Errorf("transport: throwaway certificate: %w", err)
	}
	now := time.Now()
	template.SerialNumber = serial
	template.NotBefore, template.NotAfter = now.Add(-time.Hour), now.Add(throwawayValidity)
	der, err := x509.CreateCertificate(rand.Reader, template, ca.cert, public, ca.key)
	if err != nil {
		return nil, fmt.Errorf("transport: throwaway certificate: %w", err)
	}
	return der, nil
}
