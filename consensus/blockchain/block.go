package blockchain

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

const (
	// MaxTransactionBytes is the size of the longest transaction.
	MaxTransactionBytes = 4 << 10
	// MaxTransactions is the most transactions in a block.
	MaxTransactions = 64

	maxNameBytes = 255
)

// Block is one link of a chain. Nobody may change the slices of a Block that a Core has returned.
type Block struct {
	Parent       Hash
	Height       uint64        // the genesis block has the height 0
	Time         time.Duration // since Config.Genesis; later than the parent's time
	Difficulty   uint64        // the block's work: the expected number of hashes, or 1 in a chain by stake
	Producer     coterie.NodeID
	Nonce        uint64
	Transactions [][]byte
	Signature    []byte // the Producer's signature of the Hash; empty with proof of work
}

// Hash identifies the block. It covers all fields but the Signature, and the transactions by their [MerkleRoot].
func (b Block) Hash() Hash { return sha256.Sum256(b.header()) }

// header returns the hashed bytes, which end with the nonce.
func (b Block) header() []byte {
	root := MerkleRoot(b.Transactions)
	return b.appendFields(root[:])
}

func (b Block) appendFields(p []byte) []byte {
	p = wire.AppendUvarint(wire.AppendUvarint(append(p, b.Parent[:]...), b.Height), uint64(b.Time))
	return wire.AppendUint64(wire.AppendString(wire.AppendUvarint(p, b.Difficulty), b.Producer), b.Nonce)
}

func (b Block) append(p []byte) []byte {
	return wire.AppendBytes(appendTransactions(b.appendFields(p), b.Transactions), b.Signature)
}

func readBlock(r *wire.Reader) Block {
	b := Block{
		Parent: readHash(r), Height: r.Uvarint(), Time: time.Duration(r.Uvarint()), Difficulty: r.Uvarint(),
		Producer: coterie.NodeID(r.String()), Nonce: r.Uint64(), Transactions: readTransactions(r), Signature: bytes.Clone(r.Bytes()),
	}
	if b.Time <= 0 || b.Difficulty == 0 || len(b.Producer) > maxNameBytes || len(b.Signature) > ed25519.SignatureSize {
		r.Fail("a field of block %d is out of range", b.Height)
	}
	return b
}

func readHash(r *wire.Reader) (h Hash) {
	copy(h[:], r.Fixed(len(h)))
	return h
}

func appendTransactions(p []byte, transactions [][]byte) []byte {
	p = append(p, byte(len(transactions)))
	for _, t := range transactions {
		p = wire.AppendBytes(p, t)
	}
	return p
}

func readTransactions(r *wire.Reader) (transactions [][]byte) {
	for range r.Int(MaxTransactions) {
		transactions = append(transactions, bytes.Clone(r.Fixed(r.Int(MaxTransactionBytes))))
	}
	return transactions
}

// format begins each message and record.
const format = 1

// decode checks the format byte, and calls read for the rest.
func decode(what string, data []byte, read func(*wire.Reader)) error {
	r := wire.NewReader(data)
	if _, err := r.Format(format, "blockchain", what); err != nil {
		return err
	}
	if read(&r); r.Done() != nil {
		return fmt.Errorf("blockchain: %s: %w", what, r.Err())
	}
	return nil
}
