package transport

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"time"

	"github.com/coterie-go/coterie/internal/catch"
)

// ErrRevoked is the error with which a connection is rejected or closed if the peer's certificate is on a revocation
// list.
var ErrRevoked = errors.New("transport: certificate is revoked")

// authority is a root with the content of its revocation lists. It does not change after ParseIdentity.
type authority struct {
	cert       *x509.Certificate
	number     *big.Int        // the highest number of its lists; nil without a list
	nextUpdate time.Time       // the next update of that list
	serials    map[string]bool // the certificates of all its lists
	revoked    bool            // it is an intermediate that another root has revoked
}

type authorities []*authority

// signed reports whether the authority has signed a text. It ignores the key usage of a root, so that an authority that
// was made without cRLSign can revoke too.
func (a *authority) signed(issuer []byte, algorithm x509.SignatureAlgorithm, text, signature []byte) bool {
	return bytes.Equal(a.cert.RawSubject, issuer) && a.cert.CheckSignature(algorithm, text, signature) == nil
}

// addList gives a list to each root that has signed it. A root that was issued again appears twice.
func (all authorities) addList(der []byte) error {
	list, err := parseList(der)
	if err != nil {
		return fmt.Errorf("it is damaged; copy it again: %w", err)
	}
	for _, e := range list.Extensions {
		if e.Id.Equal(asn1.ObjectIdentifier{2, 5, 29, 27}) {
			return errors.New("it is a delta list; give the complete list")
		}
	}
	if len(list.RevokedCertificateEntries) > 0 { // its issuer may be an intermediate, whose revoked peers would get in
		err = fmt.Errorf("no root has signed it; add the certificate of %q to the roots", list.Issuer)
	}
	for _, a := range all {
		if !a.signed(list.RawIssuer, list.SignatureAlgorithm, list.RawTBSRevocationList, list.Signature) {
			continue
		}
		if err = nil; a.number == nil || a.number.Cmp(list.Number) < 0 {
			a.number, a.nextUpdate = list.Number, list.NextUpdate
		}
		for _, entry := range list.RevokedCertificateEntries {
			a.serials[entry.SerialNumber.Text(16)] = true
		}
	}
	return err
}

// parseList parses a revocation list, and gives it the number 0 if it has none.
//
// Without a file of numbers, openssl ca writes a list of version 1, which crypto/x509 rejects. It differs from version 2 only
// by the missing field for the version. So parseList adds the field, and keeps the original bytes for the signature.
func parseList(der []byte) (*x509.RevocationList, error) {
	var outer struct{ Signed, Algorithm, Signature asn1.RawValue }
	if _, err := asn1.Unmarshal(der, &outer); err != nil {
		return nil, err
	}
	signed := outer.Signed.FullBytes
	if version2 := []byte{asn1.TagInteger, 1, 1}; !bytes.HasPrefix(outer.Signed.Bytes, version2) {
		outer.Signed = asn1.RawValue{Tag: asn1.TagSequence, IsCompound: true, Bytes: slices.Concat(version2, outer.Signed.Bytes)}
		der, _ = asn1.Marshal(outer) // raw values always encode
	}
	list, err := x509.ParseRevocationList(der)
	if err != nil {
		return nil, err
	}
	list.RawTBSRevocationList = signed
	list.Number = cmp.Or(list.Number, new(big.Int))
	return list, nil
}

// markRevoked finds the revoked roots. A peer need not show an intermediate that is among the roots.
func (all authorities) markRevoked() {
	for _, a := range all {
		if !a.revoked && all.check(a.cert) != nil {
			a.revoked = true
			all.markRevoked()
		}
	}
}

// check returns ErrRevoked if one of the certificates is revoked.
func (all authorities) check(chain ...*x509.Certificate) error {
	for _, c := range chain {
		serial := c.SerialNumber.Text(16)
		for _, a := range all {
			if (a.revoked || a.serials[serial]) && a.signed(c.RawIssuer, c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) {
				return fmt.Errorf("%w: serial number %s of %q", ErrRevoked, serial, c.Issuer)
			}
		}
	}
	return nil
}

// checkSuccessor returns an error if an older file would let revoked nodes in again.
func (all authorities) checkSuccessor(next *Identity) error {
	for _, a := range all {
		if a.number == nil {
			continue
		}
		at := slices.IndexFunc(next.authorities, func(b *authority) bool {
			return bytes.Equal(a.cert.RawSubject, b.cert.RawSubject) && bytes.Equal(a.cert.RawSubjectPublicKeyInfo, b.cert.RawSubjectPublicKeyInfo)
		})
		switch {
		case at < 0 && (next.verify(x509.ExtKeyUsageAny, a.cert) != nil || next.authorities.check(a.cert) != nil): // it is no longer trusted
		case at < 0 || next.authorities[at].number == nil:
			return fmt.Errorf("the roots trust %q, but lack its revocation list; add list %v or a newer one", a.cert.Subject, a.number)
		case next.authorities[at].number.Cmp(a.number) < 0:
			return fmt.Errorf("revocation list %v of %q is older than the current list %v", next.authorities[at].number, a.cert.Subject, a.number)
		case next.authorities[at].number.Cmp(a.number) == 0:
			for serial := range a.serials {
				if !next.authorities[at].serials[serial] {
					return fmt.Errorf("revocation list %v of %q has lost the serial number %s; revoke it again", a.number, a.cert.Subject, serial)
				}
			}
		}
	}
	return nil
}

// NextUpdate returns the earliest NextUpdate time of the revocation lists, or the zero time. A list still applies after
// that time.
func (i *Identity) NextUpdate() (earliest time.Time) {
	for _, a := range i.latest().authorities {
		if !a.nextUpdate.IsZero() && (earliest.IsZero() || a.nextUpdate.Before(earliest)) {
			earliest = a.nextUpdate
		}
	}
	return earliest
}

// connection is an open connection that a revocation ends.
type connection struct {
	chain []*x509.Certificate
	end   func(error)
}

// AfterRevoked calls end with ErrRevoked when Renew revokes the peer of a connection, or at once if the peer is revoked. It is
// for servers of your own; tcp and rpc call it themselves. The function end must not block. Call stop when the connection has ended.
func (i *Identity) AfterRevoked(state tls.ConnectionState, end func(error)) (stop func()) {
	c := &connection{state.PeerCertificates, end}
	i.mu.Lock()
	if i.connections == nil {
		i.connections = map[*connection]struct{}{}
	}
	i.connections[c] = struct{}{}
	i.mu.Unlock()
	i.endIfRevoked(c) // a Renew may have come since the handshake
	return func() { i.remove(c) }
}

// remove reports whether the connection was still open.
func (i *Identity) remove(c *connection) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	_, open := i.connections[c]
	delete(i.connections, c)
	return open
}

// endRevoked ends the connections of all revoked peers.
func (i *Identity) endRevoked() {
	i.mu.Lock()
	open := slices.Collect(maps.Keys(i.connections))
	i.mu.Unlock()
	catch.Each(open, i.endIfRevoked) // the panic of one function must not leave the other connections open
}

func (i *Identity) endIfRevoked(c *connection) {
	if err := i.latest().authorities.check(c.chain...); err != nil && i.remove(c) {
		c.end(err)
	}
}
