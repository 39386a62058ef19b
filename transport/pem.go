package transport

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/coterie-go/coterie/internal/plaintext"
)

// Files that were joined have a mark in the middle, or no line break between two blocks.
var pemRepairs = strings.NewReplacer("\uFEFF", "\n", "\r", "\n", "----------BEGIN ", "-----\n-----BEGIN ")

// cleanPEM returns the blocks of a file in a form that encoding/pem reads whole. That package skips, without an error, each block
// that it cannot read.
func cleanPEM(file []byte) (clean []byte, err error) {
	text, err := plaintext.Decode(bytes.NewReader(file))
	if err != nil {
		return nil, err
	}
	if file, err = io.ReadAll(text); err != nil {
		return nil, err
	}
	var open []byte // the lines since the last BEGIN
	number := 1
	for line := range strings.Lines(pemRepairs.Replace(string(file))) {
		line = strings.TrimSpace(line)
		begins, ends := strings.HasPrefix(line, "-----B"), strings.HasPrefix(line, "-----E")
		if begins && open != nil {
			break
		}
		if line != "" && (begins || ends || open != nil) {
			open = append(append(open, line...), '\n')
		}
		if ends {
			if block, _ := pem.Decode(open); block == nil {
				break
			}
			clean, open, number = append(clean, open...), nil, number+1
		}
	}
	if open != nil {
		return nil, fmt.Errorf("PEM block %d is cut or damaged; copy it again", number)
	}
	return clean, nil
}

// parseRoots returns the certificates among the blocks. Other blocks, such as keys, are left out.
func parseRoots(rest []byte) (*x509.CertPool, error) {
	roots, empty := x509.NewCertPool(), true
	for number := 1; len(rest) > 0; number++ {
		var block *pem.Block
		block, rest = pem.Decode(rest)
		if !strings.HasSuffix(block.Type, "CERTIFICATE") {
			continue
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err == nil && (block.Type != "CERTIFICATE" || len(block.Headers) > 0) {
			err = fmt.Errorf("it is a %.40q or has headers; convert it by openssl x509", block.Type)
		}
		if err != nil {
			return nil, fmt.Errorf("PEM block %d of the roots cannot be used: %w", number, err)
		}
		roots.AddCert(cert)
		empty = false
	}
	if empty {
		return nil, errors.New("no certificate among the roots")
	}
	return roots, nil
}
