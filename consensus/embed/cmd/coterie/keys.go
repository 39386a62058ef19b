package main

import (
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"

	"github.com/coterie-go/coterie/replication/sealed"
)

// loadKeys reads the file of -seal-file.
func loadKeys(path string) (*sealed.Keys, error) {
	file := &sealFile{keys: new(sealed.Keys)}
	if _, err := readInto(path, file.load); err != nil {
		return nil, err
	}
	return file.keys, nil
}

// sealFile holds the keys that a file has had since the start. Each line of the file has a number and a key.
type sealFile struct {
	keys    *sealed.Keys
	secrets map[uint32]secret        // the content of keys, which does not show it
	inUse   func() ([]uint32, error) // the keys that the directory needs; nil until the node runs
}

type secret = [sealed.KeySize]byte

// load adds all keys of the content, or none.
func (f *sealFile) load(content []byte) error {
	secrets, err := f.parse(content)
	if err != nil {
		return err
	}
	if err := f.checkComplete(secrets); err != nil {
		return err
	}
	if f.secrets == nil {
		f.secrets = map[uint32]secret{}
	}
	for number, key := range secrets {
		f.secrets[number] = key
		err = errors.Join(err, f.keys.Add(number, key[:]))
	}
	return err
}

func (f *sealFile) parse(content []byte) (map[uint32]secret, error) {
	secrets := map[uint32]secret{}
	err := eachLine(content, func(words []word) error {
		number, key, err := parseKey(words)
		if err != nil {
			return err
		}
		for _, known := range []map[uint32]secret{secrets, f.secrets} {
			if previous, ok := known[number]; ok && previous != key {
				return fmt.Errorf("key %d has other bytes already; keep that key, and give the new key a higher number", number)
			}
		}
		secrets[number] = key
		return nil
	})
	if err == nil && len(secrets) == 0 {
		err = fmt.Errorf("the file has no key; %w", errKeyLine)
	}
	return secrets, err
}

// checkComplete tells of a missing key now, while the operator may still have it. The next start would be too late.
func (f *sealFile) checkComplete(secrets map[uint32]secret) error {
	if f.inUse == nil {
		return nil
	}
	needed, err := f.inUse()
	for _, number := range needed {
		if _, ok := secrets[number]; !ok {
			return fmt.Errorf("the directory still needs key %d; put its line back", number)
		}
	}
	return err
}

var errKeyLine = errors.New(`want a number from 1, and 32 random bytes in hex or base64, as from: echo "1 $(openssl rand -hex 32)"`)

func parseKey(words []word) (uint32, secret, error) {
	number, err := strconv.ParseUint(words[0].text, 10, 32)
	if err != nil || number == 0 || len(words) != 2 {
		return 0, secret{}, errKeyLine
	}
	key, err := hex.DecodeString(words[1].text)
	if err != nil {
		key, err = base64.StdEncoding.DecodeString(words[1].text)
	}
	if err != nil || len(key) != sealed.KeySize || secret(key) == (secret{}) {
		return 0, secret{}, errKeyLine
	}
	return uint32(number), secret(key), nil
}

// adviseKeys adds the next step to the error of a directory that has other keys, or none.
func adviseKeys(err error) error {
	if sealed.Mismatch(err) {
		return fmt.Errorf("%w; a sealed directory needs its keys in -seal-file, and a plain directory needs no -seal-file", err)
	}
	return err
}
