package benchmarks

import (
	"bufio"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"net"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload/tcpload"
)

// BenchmarkTCPOneWay sends small messages to one peer over loopback and counts those that have arrived. raw is what a
// program without this library would write: one goroutine that frames messages, with length and CRC32C, through a
// bufio.Writer, and one that reads them through a bufio.Reader into a slice each.
func BenchmarkTCPOneWay(b *testing.B) {
	b.Run("size=64/impl=coterie", func(b *testing.B) { tcpload.OneWay(b, 64, tcpload.TCP) })
	b.Run("size=64/impl=raw", func(b *testing.B) { tcpload.OneWay(b, 64, tcpRaw) })
}

func tcpRaw(b *testing.B, arrived func([]byte)) (send func([]byte) error, flush func() error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- tcpRawReceive(listener, arrived) }()
	conn, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		_ = conn.Close()
		_ = listener.Close()
		if err := <-done; !errors.Is(err, io.EOF) {
			b.Error(err)
		}
	})
	w := bufio.NewWriterSize(conn, 64<<10)
	table := crc32.MakeTable(crc32.Castagnoli)
	header := make([]byte, 8)
	return func(p []byte) error {
		binary.BigEndian.PutUint32(header, uint32(len(p)))
		binary.BigEndian.PutUint32(header[4:], crc32.Checksum(p, table))
		if _, err := w.Write(header); err != nil {
			return err
		}
		_, err := w.Write(p)
		return err
	}, w.Flush
}

func tcpRawReceive(listener net.Listener, handle func([]byte)) error {
	conn, err := listener.Accept()
	if err != nil {
		return err
	}
	defer conn.Close()
	r := bufio.NewReaderSize(conn, 64<<10)
	table := crc32.MakeTable(crc32.Castagnoli)
	header := make([]byte, 8)
	for {
		if _, err := io.ReadFull(r, header); err != nil {
			return err
		}
		p := make([]byte, binary.BigEndian.Uint32(header))
		if _, err := io.ReadFull(r, p); err != nil {
			return err
		}
		if crc32.Checksum(p, table) != binary.BigEndian.Uint32(header[4:]) {
			return errors.New("wrong checksum")
		}
		handle(p)
	}
}
